package demo

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/stream"
)

// keys is the number of different keys.
const keys = 1000

// mix is the generator's hash (SplitMix64, S. Vigna).
func mix(z uint64) uint64 {
	z += 0x9E3779B97F4A7C15
	z = (z ^ z>>30) * 0xBF58476D1CE4E5B9
	z = (z ^ z>>27) * 0x94D049BB133111EB
	return z ^ z>>31
}

// keyOf returns the key of record id. It is deterministic, so the auditor can recompute it.
func keyOf(id uint64) uint64 { return mix(id) % keys }

// event is an input record.
type event struct{ ID, Key uint64 }

// update means that record ID was the N-th one with this key.
type update struct{ Key, N, ID uint64 }

// JobMain is the main function of the demo's job.
func JobMain() { weir.Main(build) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("demo job", flag.ContinueOnError)
	n := fs.Int64("n", 0, "number of records")
	rate := fs.Float64("rate", 0, "records a second")
	out := fs.String("out", "", "folder of the sink")
	pauses := fs.String("pauses", "", "folder for the log of pauses")
	sabotage := fs.String("sabotage", "", "drop or double: fault in the 1,000th record, and then in every millionth")
	version := fs.Int("version", 0, "number of the program, which each upgrade raises")
	broken := fs.Bool("broken", false, "fail at the first record or checkpoint")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	env.SetName("demo")
	env.Set("execution.checkpointing.interval", "500 ms")
	env.Set("parallelism.default", "2")
	env.Set("restart-strategy.exponential-delay.initial-backoff", "100 ms")
	env.ClosingLine("demo emitted={emitted} counted={counted} ms={ms}")
	counted := env.From("events", generator.Range(*n, func(i uint64) event { return event{i, keyOf(i)} }, generator.Rate(*rate))).
		Process("emitted", newTally).
		KeyBy(func(e event) uint64 { return e.Key }).
		Process("count", func(s *weir.Setup) *counter { return newCounter(s, *pauses) },
			weir.Named(fmt.Sprint("count v", *version)))
	if *broken {
		counted = counted.Process("bug", func(*weir.Setup) *bug { return new(bug) })
	}
	if *sabotage != "" {
		counted = counted.FlatMap("sabotage", saboteur(*sabotage))
	}
	counted.To("out", wal.Sink(func(*weir.Setup) (wal.Target[update], error) { return results(*out), nil }))
	return nil
}

// results is a wal.Target that publishes each batch of updates as a file in this folder. The demo
// avoids the sink of connectors/file, which would link Parquet and Avro into the weir command.
type results string

func (r results) path(b wal.Batch) string { return filepath.Join(string(r), b.ID) }

// Committed implements wal.Target.
func (r results) Committed(_ context.Context, b wal.Batch) (bool, error) {
	_, err := os.Stat(r.path(b))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Write implements wal.Target. The file appears atomically, and a repeated write replaces it with
// an identical one.
func (r results) Write(_ context.Context, b wal.Batch, records iter.Seq2[update, error]) error {
	text := make([]byte, 0, b.Records*recordSize)
	for u, err := range records {
		if err != nil {
			return err
		}
		text = appendUpdate(text, u)
	}
	f, err := os.CreateTemp(string(r), ".unfinished")
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), r.path(b))
}

// resultEmitted is the name of the result with the number of emitted records.
const resultEmitted = "emitted"

// tally counts the records directly after the source, before any can be lost.
type tally struct{ emitted *weir.Sum }

func newTally(s *weir.Setup) *tally { return &tally{s.Sum(resultEmitted)} }

// Process counts a record and emits it.
func (t *tally) Process(e event, out *weir.Collector[event]) error {
	t.emitted.Add(1)
	out.Emit(e)
	return nil
}

type counter struct {
	n       *weir.Value[uint64]
	counted *weir.Sum
	pauses  pauses
}

func newCounter(s *weir.Setup, folder string) *counter {
	return &counter{
		n: s.Value[uint64]("n"), counted: s.Sum("counted"),
		pauses: pauses{path: filepath.Join(folder, fmt.Sprint(s.Subtask()))},
	}
}

// Process numbers the records of each key.
func (c *counter) Process(ctx *weir.Ctx[uint64], e event, out *weir.Collector[update]) error {
	if err := c.pauses.record(time.Now()); err != nil {
		return err
	}
	n, _ := c.n.Get()
	n++
	c.n.Set(n)
	c.counted.Add(1)
	out.Emit(update{e.Key, n, e.ID})
	return nil
}

// bug is an operator that always fails. It makes an upgrade roll back.
type bug struct{}

var errBug = errors.New("this version has a bug")

// Process fails.
func (*bug) Process(update, *weir.Collector[update]) error { return errBug }

// Snapshot fails too, because a checkpoint before the first record would complete the upgrade.
func (*bug) Snapshot(stream.CheckpointID) error { return errBug }

// --sabotage drops or duplicates the 1,000th record of each subtask, so that even a short run has a
// fault, and every millionth record.
const (
	sabotageFirst = 1000
	sabotageEvery = 1_000_000
)

// saboteur returns a function that drops or duplicates some records, to show that the auditor
// detects such faults.
func saboteur(kind string) func(update, *weir.Collector[update]) error {
	var seen uint64
	return func(u update, out *weir.Collector[update]) error {
		seen++
		hit := seen == sabotageFirst || seen%sabotageEvery == 0
		if hit && kind == "drop" {
			return nil
		}
		out.Emit(u)
		if hit && kind == "double" {
			out.Emit(u)
		}
		return nil
	}
}

// recordSize is the size of a record in the sink's files: key, number, id and checksum, each a
// little-endian uint64.
const recordSize = 32

// appendUpdate appends the encoding of u, including a checksum, to dst.
func appendUpdate(dst []byte, u update) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, u.Key)
	dst = binary.LittleEndian.AppendUint64(dst, u.N)
	dst = binary.LittleEndian.AppendUint64(dst, u.ID)
	return binary.LittleEndian.AppendUint64(dst, mix(u.Key^mix(u.N^mix(u.ID))))
}

// jobArgs returns the arguments of the job.
func jobArgs(n int64, rate float64, out, pauses, sabotage string) []string {
	args := []string{"--n", strconv.FormatInt(n, 10), "--rate", fmt.Sprint(rate), "--out", out, "--pauses", pauses}
	if sabotage != "" {
		args = append(args, "--sabotage", sabotage)
	}
	return args
}

// seconds formats a duration for messages.
func seconds(d time.Duration) string { return strconv.FormatFloat(d.Seconds(), 'f', 1, 64) + " s" }
