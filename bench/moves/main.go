// Command moves is the job of bench/moves.py: large keyed state, an input that keeps arriving while
// the job pauses, and a file sink. bench/flink has the same job, and bench/moves_results.py checks
// the output of both.
//
// The records −keys … −1 load one key each, at full speed. Record n ≥ 0 arrives n/rate seconds after
// the time in the file --epoch. It reads a random key, and one record in ten also overwrites it. A
// value is computed from the number of the record that wrote it, and can't be compressed.
//
// Each result is a line of six fields:
//
//	record NUMBER WRITER SUBTASK OPENED PROCESSED
//	timer  TIME   WRITER SUBTASK OPENED PROCESSED
//
// WRITER is the record whose value was found, or "damaged". OPENED is when this attempt of the subtask
// began. Times are in ms since 1970. Of the load, only the last record of each partition has a result.
package main

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"strconv"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
)

const (
	valueBytes = 1024
	timerShare = 50      // one record of so many sets a timer that fires
	timerAfter = 1000    // ms of event time
	farFuture  = 1 << 42 // ms; in the year 2109
)

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	var in input
	flags := flag.NewFlagSet("moves", flag.ContinueOnError)
	flags.Int64Var(&in.keys, "keys", 40_000, "`number` of keys, a multiple of 40")
	flags.Int64Var(&in.rate, "rate", 400, "records a `second`")
	flags.StringVar(&in.epoch, "epoch", "", "`file` that will have the arrival of record 0, in ms since 1970")
	timers := flags.Bool("timers", false, "give each key a timer that never fires, and let some records set one that does")
	out := flags.String("out", "", "`folder` for the results")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	if in.keys < 1 || in.keys%partitions != 0 || in.rate < 1 {
		return fmt.Errorf("%w: --keys must be a positive multiple of %d, and --rate positive", weir.ErrUsage, partitions)
	}
	records := env.From("input", in)
	if *timers {
		records = records.Watermarks("arrival", func(r record) int64 { return r.Arrival }, weir.OutOfOrder[record](0))
	}
	records.KeyBy(in.key).
		Process("look-up", func(s *weir.Setup) *lookUp {
			return &lookUp{timers: *timers, opened: time.Now(), value: s.Value[[]byte]("value")}
		}).
		To("results", file.LineSink(*out))
	return nil
}

// mix is the hash of SplitMix64.
func mix(z uint64) uint64 {
	z += 0x9E3779B97F4A7C15
	z = (z ^ z>>30) * 0xBF58476D1CE4E5B9
	z = (z ^ z>>27) * 0x94D049BB133111EB
	return z ^ z>>31
}

type lookUp struct {
	timers  bool
	opened  time.Time
	value   *weir.Value[[]byte]
	scratch [valueBytes]byte
}

// Process implements weir.Processor.
func (l *lookUp) Process(c *weir.Ctx[uint64], r record, out *weir.Collector[string]) error {
	if r.N >= -partitions {
		out.Emit(l.result(c, "record", r.N))
	}
	if r.N < 0 || mix(uint64(r.N))>>32%10 == 0 {
		l.value.Set(l.valueOf(r.N))
	}
	if l.timers && r.N < 0 {
		c.TimerAtMillis(farFuture - r.N)
	} else if l.timers && r.N%timerShare == 0 {
		c.TimerAtMillis(r.Arrival + timerAfter)
	}
	return nil
}

// OnTimer emits the result of a timer.
func (l *lookUp) OnTimer(c *weir.Ctx[uint64], out *weir.Collector[string]) error {
	at, _ := c.Timer()
	out.Emit(l.result(c, "timer", at.UnixMilli()))
	return nil
}

// result reads the state of the current key, and returns the line of a result.
func (l *lookUp) result(c *weir.Ctx[uint64], kind string, id int64) string {
	writer := "damaged"
	if v, _ := l.value.Get(); len(v) == valueBytes {
		if n := int64(binary.BigEndian.Uint64(v)); bytes.Equal(v, l.valueOf(n)) {
			writer = strconv.FormatInt(n, 10)
		}
	}
	return fmt.Sprintf("%s %d %s %d %d %d", kind, id, writer, c.Subtask(), l.opened.UnixMilli(), time.Now().UnixMilli())
}

// valueOf returns the value that record n writes. It is valid until the next call.
func (l *lookUp) valueOf(n int64) []byte {
	v := l.scratch[:0]
	for word := uint64(n); len(v) < valueBytes; word = mix(word) {
		v = binary.BigEndian.AppendUint64(v, word)
	}
	return v
}
