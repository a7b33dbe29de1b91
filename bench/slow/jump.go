package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

const (
	// factor is the height of a jump.
	factor = 1000
	// quietRate is the number of records a second before the input jumps.
	quietRate = 200
)

func (j job) consumerJump() *weir.Stream[string] {
	return j.metered(generator.Range(-1, weir.Self[uint64]), j.each)
}

func (j job) inputJump() *weir.Stream[string] {
	at := func(rate float64) operator.Source[uint64] {
		return generator.Range(-1, weir.Self[uint64], generator.Rate(rate))
	}
	return j.metered(jumpSource{at(quietRate * factor), at(quietRate), j.jumpAt}, 0)
}

func (j job) metered(source operator.Source[uint64], each time.Duration) *weir.Stream[string] {
	return shuffle(j.env.From("numbers", source)).
		Process("meter", func(*weir.Setup) *meter { return &meter{each: each, jumpAt: j.jumpAt} })
}

// meter needs the time each for a record, and a thousandth of it after the jump. For each tenth of a
// second it emits a line with that time and the number of records.
type meter struct {
	each    time.Duration
	jumpAt  time.Time
	owed    time.Duration // time to sleep; short sleeps are inexact, so they are added up
	tenth   int64
	records int
}

// Process implements weir.StreamProcessor.
func (m *meter) Process(_ uint64, out *weir.Collector[string]) error {
	now := time.Now()
	if tenth := now.UnixMilli() / 100; tenth != m.tenth {
		out.Emit(fmt.Sprint(m.tenth, m.records))
		m.tenth, m.records = tenth, 0
	}
	m.records++
	if now.Before(m.jumpAt) {
		m.owed += m.each
	} else {
		m.owed += m.each / factor
	}
	if m.owed >= time.Millisecond {
		time.Sleep(m.owed)
		m.owed -= time.Since(now)
	}
	return nil
}

// jumpSource reads quiet until the jump, and then Source. Only the position of the latter is in checkpoints.
type jumpSource struct {
	operator.Source[uint64]
	quiet  operator.Source[uint64]
	jumpAt time.Time
}

// NewReader implements operator.Source.
func (s jumpSource) NewReader(c *operator.SourceContext) (operator.Reader[uint64], error) {
	quiet, err := s.quiet.NewReader(c)
	if err != nil {
		return nil, err
	}
	busy, err := s.Source.NewReader(c)
	return jumpReader{busy, quiet, s.jumpAt}, err
}

type jumpReader struct {
	operator.Reader[uint64]
	quiet  operator.Reader[uint64]
	jumpAt time.Time
}

// Start implements operator.Reader.
func (r jumpReader) Start(splits [][]byte, notify func()) error {
	return errors.Join(r.quiet.Start(nil, notify), r.Reader.Start(splits, notify))
}

// Poll implements operator.Reader.
func (r jumpReader) Poll(b *stream.Batch[uint64]) (operator.Polled, error) {
	if time.Now().Before(r.jumpAt) {
		return r.quiet.Poll(b)
	}
	return r.Reader.Poll(b)
}
