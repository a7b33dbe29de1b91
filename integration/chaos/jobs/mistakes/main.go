// Command mistakes is a job for the tests of `weir chaos`. It removes repeated payments, and writes the
// running total of each account. --mistake plants a mistake that shows only after a failure.
package main

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Payment is a payment, or the total of its account after it.
type Payment struct {
	ID      uint64
	Account string
	Cents   int64
}

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("mistakes", flag.ContinueOnError)
	mistake := fs.String("mistake", "", "field, global, rare, position, commit, clock or restore")
	n := fs.Uint64("payments", 2000, "`number` of payments, each of which arrives twice")
	out := fs.String("out", "", "`folder` for the totals, and for checkpoints")
	broker := fs.String("kafka", "", "also read from this `broker`, with a consumer group")
	copies := fs.Bool("copies", false, "keep standby copies")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	if *copies {
		env.Set("state.standby-copies", "1")
	}
	env.Set("state.checkpoints.dir", filepath.Join(*out, "checkpoints"))
	env.Set("execution.savepoint.path", filepath.Join(*out, "savepoint"))
	if *broker != "" {
		env.From("topic", kafka.Source(format.JSON[Payment](), kafka.Brokers(*broker), kafka.Topics("payments"),
			kafka.Group("payments"), kafka.UntilLatest())).Discard("ignored")
	}
	payments := env.From("payments", source{2 * *n, *mistake}, weir.Parallelism(1))
	if *mistake == "clock" {
		payments.Map("now", func(Payment) time.Time { return time.Now() }).Discard("times")
		return nil
	}
	payments.KeyBy(func(p Payment) uint64 { return p.ID }).
		Process("once", func(s *weir.Setup) *once { return &once{s.Value[bool]("seen"), *mistake} }).
		KeyBy(func(p Payment) string { return p.Account }).
		Process("sum", func(s *weir.Setup) *sum { return &sum{s.Value[int64]("total"), map[string]int64{}, *mistake} }).
		To("totals", sink{*out, *mistake})
	rejected := weir.NewTag[weir.DeadLetter[Payment]]("rejected")
	payments.FlatMap("audit", func(p Payment, _ *weir.Collector[Payment]) error {
		if p.ID%100 != 30 {
			return nil
		}
		if _, again := seenGlobally.LoadOrStore(p, true); again && *mistake == "rare" {
			return nil
		}
		return errors.New("suspicious")
	}, weir.DeadLetters(rejected)).Side(rejected).Discard("rejected")
	return nil
}

// source declares nothing about itself.
type source struct {
	end     uint64
	mistake string
}

func (s source) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }

func (s source) NewReader(*operator.SourceContext) (operator.Reader[Payment], error) {
	return &reader{source: s}, nil
}

type reader struct {
	source
	next uint64
}

func (r *reader) Start(splits [][]byte, _ func()) error {
	if len(splits) == 0 {
		return nil
	}
	if r.mistake == "restore" {
		return errors.New("the position is unreadable")
	}
	r.next = binary.BigEndian.Uint64(splits[0])
	return nil
}

func (r *reader) Poll(b *stream.Batch[Payment]) (operator.Polled, error) {
	for ; r.next < r.end && len(b.Values) < cap(b.Values); r.next++ {
		id := r.next / 2
		b.Values = append(b.Values, Payment{id, fmt.Sprint("account-", id%7), int64(1 + id)})
	}
	if r.next == r.end {
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	if r.mistake == "position" {
		return dst, nil
	}
	return append(dst, binary.BigEndian.AppendUint64(nil, r.next)), nil
}

func (r *reader) AddSplits([][]byte) error { return nil }
func (r *reader) NoMoreSplits() error      { return nil }
func (r *reader) Position() string         { return fmt.Sprint("record ", r.next) }
func (r *reader) Close() error             { return nil }

var seenGlobally sync.Map

// once passes on the first copy of each payment.
type once struct {
	seen    *weir.Value[bool]
	mistake string
}

func (o *once) Process(_ *weir.Ctx[uint64], p Payment, out *weir.Collector[Payment]) error {
	var again bool
	if o.mistake == "global" {
		_, again = seenGlobally.LoadOrStore(p.ID, true)
	} else if _, again = o.seen.Get(); again {
		o.seen.Clear() // there is no third copy
	} else {
		o.seen.Set(true)
	}
	if !again {
		out.Emit(p)
	}
	return nil
}

type sum struct {
	total   *weir.Value[int64]
	inField map[string]int64
	mistake string
}

func (s *sum) Process(_ *weir.Ctx[string], p Payment, out *weir.Collector[Payment]) error {
	if s.mistake == "field" {
		s.inField[p.Account] += p.Cents
		p.Cents = s.inField[p.Account]
	} else {
		before, _ := s.total.Get()
		p.Cents += before
		s.total.Set(p.Cents)
	}
	out.Emit(p)
	return nil
}

// sink writes a file for each checkpoint when that has completed.
type sink struct{ dir, mistake string }

func (s sink) NewWriter(setup *weir.Setup) (weir.Writer[Payment], error) {
	return &writer{sink: s, subtask: setup.Subtask(), batches: setup.SplitList[batch]("batches")}, nil
}

type batch struct {
	Checkpoint  uint64
	Name, Lines string
}

type writer struct {
	sink
	subtask int
	lines   strings.Builder
	batches *operator.OperatorList[batch]
}

func (w *writer) Write(p Payment) error {
	_, err := fmt.Fprintln(&w.lines, p.ID, p.Account, p.Cents)
	return err
}

func (w *writer) Prepare(id stream.CheckpointID) error {
	w.batches.Append(batch{uint64(id), fmt.Sprintf("%d-%d", id, w.subtask), w.lines.String()})
	w.lines.Reset()
	return nil
}

func (w *writer) Commit(id stream.CheckpointID) error {
	var later []batch
	for _, b := range w.batches.Get() {
		if b.Checkpoint > uint64(id) {
			later = append(later, b)
		} else if err := w.publish(b); err != nil {
			return err
		}
	}
	w.batches.Set(later)
	return nil
}

func (w *writer) publish(b batch) error {
	mode := os.O_CREATE | os.O_WRONLY
	if w.mistake == "commit" {
		mode |= os.O_APPEND
	}
	f, err := os.OpenFile(filepath.Join(w.dir, b.Name), mode, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(b.Lines)
	return errors.Join(err, f.Close())
}
