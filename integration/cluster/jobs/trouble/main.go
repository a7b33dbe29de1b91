// Command trouble is a job for tests. It counts numbers by key, and misbehaves in the way that
// --mode selects.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("trouble", flag.ContinueOnError)
	mode := fs.String("mode", "steady", "what goes wrong: steady, beat (writes when records come), panic, fail, stubborn, exit, spin, memory, files, flood, broken (fails with each record), planpanic, planhang, twice or unstable")
	n := fs.Int64("n", 1_000_000, "number of `records`")
	keys := fs.Uint64("keys", 1000, "number of `keys`")
	rate := fs.Float64("rate", 20_000, "`records` a second")
	output := fs.String("output", "", "`folder` that the counts are written to")
	outputParam := fs.String("output-param", "", "`name` of a parameter that has the value of --output")
	uid := fs.String("uid", "count", "`uid` of the operator that counts")
	sink := fs.String("sink", "out", "`uid` of the sink of --output")
	roll := fs.Duration("roll", 0, "its file.RollInterval")
	slow := fs.String("slow", "", "`file` that makes each record take 4 ms while it exists; the output is then made from the counts")
	slowFrom := fs.Uint64("slow-from", math.MaxUint64, "`number` from which each record takes 300 ms")
	step := fs.String("step", "", "`uid` of a further operator behind the source")
	secret := fs.String("secret", "", "`name` of a secret that the job needs")
	set := fs.String("set", "", "`key=value` for Env.Set")
	def := fs.String("default", "", "`key=value` for Env.Default")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	if key, value, ok := strings.Cut(*set, "="); ok {
		env.Set(key, value)
	}
	if key, value, ok := strings.Cut(*def, "="); ok {
		env.Default(key, value)
	}
	if *secret != "" && env.Secret(*secret) == "" && os.Getenv(weir.EnvPlan) == "" {
		return errors.New("the secret is empty")
	}
	if *outputParam != "" {
		*output = env.Param(*outputParam)
	}
	env.SetName("trouble-" + *mode)
	numbers := func(uid string) *weir.Stream[uint64] {
		return env.From(uid, generator.Range(*n, func(i uint64) uint64 { return i }, generator.Rate(*rate)))
	}
	source := numbers("numbers")
	switch *mode {
	case "planpanic":
		panic("this plan can't be made")
	case "planhang":
		time.Sleep(time.Hour)
	case "twice":
		numbers("numbers").To("other", discard{})
	case "unstable":
		source = source.Map(fmt.Sprintf("step-%d", os.Getpid()), func(v uint64) uint64 { return v })
	}
	if *step != "" {
		source = source.Map(*step, func(v uint64) uint64 { return v })
	}
	counts := source.KeyBy(func(v uint64) uint64 { return v % *keys }).
		Process(*uid, func(s *weir.Setup) *counter { return &counter{s.Value[uint64]("n"), *mode, *slow, *slowFrom, *keys} })
	if *mode == "beat" {
		counts.To("out", timestampSink{*output})
		return nil
	}
	if *output != "" {
		line := func(dst []byte, v uint64) []byte { return fmt.Appendf(dst, "%d\n", v) }
		counts.To(*sink, file.Sink(*output, line, file.RollInterval(*roll)))
		return nil
	}
	counts.To("out", discard{})
	return nil
}

// counter counts the records of each key. In most modes, it triggers the fault when it receives the
// number 1000.
type counter struct {
	n        *weir.Value[uint64]
	mode     string
	slow     string
	slowFrom uint64
	keys     uint64
}

// Process implements weir.Processor.
func (c *counter) Process(_ *weir.Ctx[uint64], v uint64, out *weir.Collector[uint64]) error {
	n, _ := c.n.Get()
	c.n.Set(n + 1)
	if v >= c.slowFrom {
		time.Sleep(300 * time.Millisecond)
	}
	if c.slow != "" {
		if _, err := os.Stat(c.slow); err == nil {
			time.Sleep(4 * time.Millisecond)
		}
		// Recompute the number from the state. The output then contains each number exactly once
		// only if the counts are correct.
		v = n*c.keys + v%c.keys
	}
	if c.mode == "broken" {
		return fmt.Errorf("number %d is refused, as all are", v)
	}
	if v == 1000 {
		switch c.mode {
		case "panic":
			panic("number 1000 is one too many")
		case "fail":
			return fmt.Errorf("number %d is refused", v)
		case "stubborn":
			for { // block forever and ignore cancellation
				time.Sleep(time.Hour)
			}
		case "exit":
			os.Exit(17)
		case "spin":
			//lint:ignore SA5002 the busy loop is the intended fault
			for { // never return, and keep one CPU busy
			}
		case "memory":
			for all := [][]byte{}; ; {
				all = append(all, bytes.Repeat([]byte{1}, 16<<20))
			}
		case "files":
			for all := []*os.File{}; ; {
				f, err := os.Open(os.DevNull)
				if err != nil {
					return fmt.Errorf("with %d files open: %w", len(all), err)
				}
				all = append(all, f)
			}
		case "flood":
			line := bytes.Repeat([]byte("flood "), 1000)
			for range 20_000 { // 120 MB
				fmt.Printf("%s\n", line)
			}
		}
	}
	out.Emit(v)
	return nil
}

// discard is a sink that counts its records and drops them.
type discard struct{}

type sum struct{ seen *weir.Sum }

// NewWriter implements weir.Sink.
func (discard) NewWriter(s *weir.Setup) (weir.Writer[uint64], error) { return &sum{s.Sum("seen")}, nil }

// Write implements weir.Writer.
func (w *sum) Write(uint64) error {
	w.seen.Add(1)
	return nil
}

// timestampSink writes the arrival time of each record to a file, with one file per subtask.
type timestampSink struct{ path string }

type timestampWriter struct {
	path string
	f    *os.File
}

// NewWriter implements weir.Sink.
func (b timestampSink) NewWriter(s *weir.Setup) (weir.Writer[uint64], error) {
	return &timestampWriter{path: fmt.Sprintf("%s-%d", b.path, s.Subtask())}, nil
}

// Write implements weir.Writer.
func (b *timestampWriter) Write(uint64) (err error) {
	if b.f == nil {
		if b.f, err = os.OpenFile(b.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintln(b.f, time.Now().UnixNano())
	return err
}

// Close closes the file.
func (b *timestampWriter) Close() error {
	if b.f == nil {
		return nil
	}
	return b.f.Close()
}
