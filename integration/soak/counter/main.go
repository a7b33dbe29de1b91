// Command counter is the job of the soak test. It numbers the records of a fixed set of keys, and
// posts them to the test through a write-ahead sink.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/connectors/wal"
)

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("counter", flag.ContinueOnError)
	keys := fs.Uint64("keys", 1, "number of keys")
	url := fs.String("url", "", "where batches are posted")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	env.From("ids", generator.Range(-1, func(id uint64) uint64 { return id }, generator.Rate(200)), weir.Parallelism(1)).
		KeyBy(func(id uint64) uint64 { return id % *keys }).
		Process("count", newCounter).
		To("out", wal.Sink(func(*weir.Setup) (wal.Target[update], error) { return target(*url), nil }))
	return nil
}

// update means that record ID had Before predecessors with its key.
type update struct {
	ID, Before uint64
	Padding    []byte
}

// One of largeEvery updates is so large that its batch needs a file.
const (
	largeEvery = 101
	largeBytes = 20 << 10
)

type counter struct {
	count   *weir.Value[uint64]
	recent  *weir.Value[uint64] // until the key's timer fires
	counted *weir.Sum
}

func newCounter(s *weir.Setup) *counter {
	return &counter{s.Value[uint64]("count"), s.Value[uint64]("recent"), s.Sum("counted")}
}

// Process numbers a record and sets a timer.
func (c *counter) Process(ctx *weir.Ctx[uint64], id uint64, out *weir.Collector[update]) error {
	before, _ := c.count.Get()
	c.count.Set(before + 1)
	c.counted.Add(1)
	c.recent.Set(id)
	ctx.ProcessingTimerAt(ctx.ProcessingTime().Add(100 * time.Millisecond))
	u := update{ID: id, Before: before}
	if id%largeEvery == 0 {
		u.Padding = make([]byte, largeBytes)
	}
	out.Emit(u)
	return nil
}

// OnTimer deletes state, so that checkpoints have tombstones.
func (c *counter) OnTimer(*weir.Ctx[uint64], *weir.Collector[update]) error {
	c.recent.Clear()
	return nil
}

// target is the URL of a server that takes each batch once.
type target string

// Committed implements wal.Target. The server knows a repeated batch by its id.
func (target) Committed(context.Context, wal.Batch) (bool, error) { return false, nil }

// Write implements wal.Target.
func (t target) Write(ctx context.Context, b wal.Batch, records iter.Seq2[update, error]) error {
	var body bytes.Buffer
	for u, err := range records {
		if err != nil {
			return err
		}
		fmt.Fprintln(&body, u.ID, u.Before)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, string(t)+"/"+b.ID, &body)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}
