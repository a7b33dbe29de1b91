// Command wide is a job whose parallelism, number of shuffles and state are flags: a source, keyed
// shuffles and a sink. It shows how costs grow with the size of a job.
//
// The package's tests, which have the tag cluster, run it on integration/harness: table_test.go
// prints the table of `make bench-wide`, and counts_test.go asserts the figures that do not depend
// on the machine. They steer and observe the job through files; see control.go.
package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/kafka"
)

func main() { weir.Main(build) }

type options struct {
	shuffles, consumers, pad  int
	keys                      uint64
	eventTime, timers, narrow bool
	dir, brokers, once        string
}

type record struct {
	Key, N uint64
	At     int64 // the wall clock at the source, in ms
}

const outOfOrder = time.Second

func build(env *weir.Env) error {
	var o options
	fs := flag.NewFlagSet("wide", flag.ContinueOnError)
	fs.IntVar(&o.shuffles, "shuffles", 1, "keyed shuffles, each followed by a stage that counts")
	fs.IntVar(&o.consumers, "consumers", 0, "parallelism of stages and sink; 0 is that of the job")
	fs.IntVar(&o.pad, "pad", 0, "bytes that the first stage reads and rewrites for each record")
	fs.Uint64Var(&o.keys, "keys", 100_000, "number of keys")
	fs.BoolVar(&o.eventTime, "event-time", false, "generate watermarks")
	fs.BoolVar(&o.timers, "timers", false, "with --pad, each key has a timer that is due in a day")
	fs.BoolVar(&o.narrow, "narrow", false, "the first stage passes on one record in a thousand")
	fs.StringVar(&o.once, "once", "", "store uuids, rows or documents once, and then only look them up; nine in ten uuids are new")
	fs.StringVar(&o.dir, "dir", "", "folder for control and reports; without it there are 100 records a second")
	fs.StringVar(&o.brokers, "brokers", "", "read the topic "+topic+" from these Kafka brokers")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	if err := connect(o.dir); err != nil {
		return err
	}
	s := o.source(env)
	if o.eventTime {
		s = s.Watermarks("time", func(r record) int64 { return r.At }, weir.OutOfOrder[record](outOfOrder))
	}
	if o.once != "" {
		var err error
		if s, err = once(s, o.once); err != nil {
			return err
		}
	}
	var consumers []weir.Option
	if o.consumers > 0 {
		consumers = append(consumers, weir.Parallelism(o.consumers))
	}
	for i := range o.shuffles {
		s = s.KeyBy(func(r record) uint64 { return r.Key }).
			Process(fmt.Sprint("stage", i), func(s *weir.Setup) *stage { return newStage(s, o, i) }, consumers...)
	}
	s.To("sink", sink{}, consumers...)
	return nil
}

const topic = "backlog"

func (o options) source(env *weir.Env) *weir.Stream[record] {
	if o.brokers == "" {
		return env.From("source", source{o.keys, o.once == "uuids"})
	}
	return env.From("source", kafka.Records(kafka.Brokers(o.brokers), kafka.Topics(topic), kafka.FromEarliest())).
		Map("decode", func(r kafka.Record) record { return record{Key: mix(counters.read.Add(1)) % o.keys} })
}

// mix is the hash of SplitMix64.
func mix(z uint64) uint64 {
	z += 0x9E3779B97F4A7C15
	z = (z ^ z>>30) * 0xBF58476D1CE4E5B9
	z = (z ^ z>>27) * 0x94D049BB133111EB
	return z ^ z>>31
}

// stage updates the state of a record's key, and passes the record on with another key.
type stage struct {
	o       options
	index   uint64
	count   *weir.Value[uint64]
	padding *weir.Value[[]byte] // nil unless the stage keeps --pad bytes in place of a count
	pad     []byte

	reached  time.Time // the newest time of the wall clock that a watermark has covered
	advanced bool      // whether a watermark has covered the stage's creation
}

func newStage(s *weir.Setup, o options, index int) *stage {
	st := &stage{o: o, index: uint64(index), count: s.Value[uint64]("count"), reached: time.Now()}
	if index == 0 && o.pad > 0 {
		st.padding, st.pad = s.Value[[]byte]("padding"), make([]byte, o.pad&^7)
	}
	return st
}

func (s *stage) Process(c *weir.Ctx[uint64], r record, out *weir.Collector[record]) error {
	if s.padding == nil {
		n, _ := s.count.Get()
		s.count.Set(n + 1)
	} else {
		if _, had := s.padding.Get(); !had && s.o.timers {
			c.TimerAtMillis(r.At + (24 * time.Hour).Milliseconds())
		}
		s.padding.Set(randomize(s.pad, r.N))
	}
	if s.index == 0 && s.o.narrow {
		if counters.stored.Add(1); r.N%1000 != 0 {
			return nil
		}
	}
	r.Key = mix(r.N+s.index) % s.o.keys
	out.Emit(r)
	return nil
}

func (s *stage) OnTimer(*weir.Ctx[uint64], *weir.Collector[record]) error { return nil }

// maxLag is how far event time may be behind the source in a job that runs at full speed.
const maxLag = time.Second

// OnWatermark notes until when the first stage was behind. Watermarks wait behind records, and for
// restored timers, so they show both.
func (s *stage) OnWatermark(watermark int64) error {
	covered := time.UnixMilli(watermark).Add(outOfOrder)
	if s.index > 0 || !covered.After(s.reached) {
		return nil
	}
	if now := time.Now(); !s.advanced || now.Sub(s.reached) > maxLag {
		counters.behind.Store(now.UnixMilli())
	}
	if !s.advanced {
		counters.advanced.Add(1)
	}
	s.reached, s.advanced = covered, true
	return nil
}

// sink counts records, and blocks on request.
type sink struct{}

func (sink) NewWriter(*weir.Setup) (weir.Writer[record], error) { return &writer{}, nil }

type writer struct{ uncounted uint64 }

func (w *writer) Write(record) error {
	c := current.Load()
	// At full speed an addition to the shared counter for each record would distort the result.
	if w.uncounted++; c.Rate != unlimited || w.uncounted >= 64 {
		counters.written.Add(w.uncounted)
		w.uncounted = 0
	}
	for ; c.Block; c = current.Load() {
		time.Sleep(reportInterval)
	}
	return nil
}
