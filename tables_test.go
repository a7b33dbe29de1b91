package weir_test

import (
	"context"
	"crypto/sha512"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

type rowChange = weir.Change[uint64, int64]

// joined is a key of the stream with its row; -1: none.
type joined struct {
	Key uint64
	Row int64
}

func joinedOf(key uint64, row int64, met bool) joined {
	if !met {
		row = -1
	}
	return joined{key, row}
}

// randomChanges returns n changes of that many keys, and the table that they leave.
func randomChanges(seed uint64, n int, keys uint64) (changes []rowChange, table map[uint64]int64) {
	r, table := rand.New(rand.NewPCG(seed, 0)), map[uint64]int64{}
	for i := range n {
		c := rowChange{Kind: stream.ChangeKind(r.IntN(3)), Key: r.Uint64N(keys)}
		if c.Kind == weir.Delete {
			delete(table, c.Key)
		} else {
			c.Row, table[c.Key] = int64(i), int64(i)
		}
		changes = append(changes, c)
	}
	return changes, table
}

// work keeps a core busy for about a millisecond.
func work() { sha512.Sum512(ballast[:]) }

var ballast [512 << 10]byte

func countTo(n int64) weir.Source[uint64] { return generator.Range(n, weir.Self[uint64]) }

// overtaking makes the barriers of frequent checkpoints overtake records, in a job on two of three TaskManagers.
func overtaking(opts ...weirtest.Option) []weirtest.Option {
	return append([]weirtest.Option{
		weirtest.TaskManagers(3), weirtest.Slots(2), weirtest.Setting("parallelism.default", "3"),
		weirtest.Setting("execution.checkpointing.interval", "10ms"),
		weirtest.Setting("execution.checkpointing.aligned-checkpoint-timeout", "0s"),
	}, opts...)
}

// TestJoinTableWaitsForLoad: each record meets the row that the whole load has left, although the last
// change is in an asynchronous call while checkpoints complete, a TaskManager dies, or the job is rescaled.
func TestJoinTableWaitsForLoad(t *testing.T) {
	const keys = 500
	for seed, during := range []func(*weirtest.Job){
		func(*weirtest.Job) {},
		func(j *weirtest.Job) { j.KillTaskManager(0) },
		func(j *weirtest.Job) { j.Rescale(2) },
	} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			changes, table := randomChanges(uint64(seed), 5000, keys)
			changes, table[7] = append(changes, rowChange{Key: 7, Row: 1e9}), 1e9
			scan, arrives := weirtest.NewFeed(t, changes...), make(chan struct{})
			var got []joined
			j := weirtest.Run(t, func(env *weir.Env) error {
				rows := env.From("rows", endsLater{scan}, weir.Parallelism(1)).
					AsyncMap("slow", func(ctx context.Context, c rowChange) (rowChange, error) {
						if c.Row == 1e9 {
							select {
							case <-arrives:
							case <-ctx.Done():
								return c, ctx.Err()
							}
						}
						return c, nil
					}, weir.Parallelism(1), weir.Ordered)
				env.From("keys", countTo(keys)).KeyBy(weir.Self).JoinTable(rows).ApplyLeft("join", joinedOf).To("out", discard[joined]{})
				return nil
			}, overtaking(weirtest.Capture("out", &got))...)
			j.AwaitCheckpoint(2)
			during(j)
			j.AwaitCheckpoint(2)
			if n := j.Captured("out"); n > 0 {
				t.Errorf("%d records were joined during the load", n)
			}
			scan.End()
			close(arrives)
			j.Wait()
			checkJoined(t, got, keys, table)
		})
	}
}

// TestJoinTableWaitsForResults: a table is not loaded before the operators behind its source have emitted
// what they emit at the end of their input, which barriers otherwise pass.
func TestJoinTableWaitsForResults(t *testing.T) {
	const keys = 30_000
	table := map[uint64]int64{}
	for k := range uint64(keys) {
		table[k] = 1
	}
	var got []joined
	weirtest.Run(t, func(env *weir.Env) error {
		rows := env.From("events", countTo(keys)).KeyBy(weir.Self).Fold("count", int64(0), func(n int64, _ uint64) int64 { return n + 1 },
			func(key uint64, n int64) rowChange {
				if key%100 == 0 {
					work() // so that the barrier arrives meanwhile
				}
				return rowChange{Key: key, Row: n}
			}, weir.AtEnd)
		env.From("keys", countTo(keys)).KeyBy(weir.Self).JoinTable(rows).ApplyLeft("join", joinedOf).To("out", discard[joined]{})
		return nil
	}, overtaking(weirtest.Capture("out", &got))...).Wait()
	checkJoined(t, got, keys, table)
}

// endsLater is a bounded source that ends when the test says so.
type endsLater struct{ *weirtest.Feed[rowChange] }

func (endsLater) Bounded() bool { return true }

func checkJoined(t *testing.T, got []joined, keys int, table map[uint64]int64) {
	t.Helper()
	seen := map[uint64]bool{}
	for _, g := range got {
		if row, met := table[g.Key]; seen[g.Key] || g != joinedOf(g.Key, row, met) {
			t.Fatalf("got %+v (again: %v), and the table has %d, %v", g, seen[g.Key], row, met)
		}
		seen[g.Key] = true
	}
	if len(got) != keys {
		t.Errorf("%d of %d records were joined", len(got), keys)
	}
}

// TestJoinTableFollowsChanges: a table without an end is loaded even without periodic checkpoints. It stays
// loaded in a savepoint, and later records meet later rows.
func TestJoinTableFollowsChanges(t *testing.T) {
	const keys = 100
	changes, table := randomChanges(1, 50_000, keys)
	rows, stream := weirtest.NewFeed(t, changes...), weirtest.NewFeed[uint64](t)
	build := func(env *weir.Env) error {
		env.From("keys", stream).KeyBy(weir.Self).JoinTable(env.From("rows", rows)).ApplyLeft("join", joinedOf).To("out", discard[joined]{})
		return nil
	}
	send := func() {
		for k := range uint64(keys) {
			stream.Send(k)
		}
	}
	var before, after []joined
	j := weirtest.Run(t, func(env *weir.Env) error {
		keys := env.From("keys", countTo(keys))
		keys.KeyBy(weir.Self).JoinTable(env.From("rows", rows)).ApplyLeft("join", joinedOf).
			Process("count", newCounted).To("out", discard[joined]{})
		return nil
	}, weirtest.Capture("out", &before), weirtest.Setting("execution.checkpointing.interval", "0s"))
	j.AwaitCounter("joined", keys)
	j.Stop()
	checkJoined(t, before, keys, table)

	j = weirtest.Run(t, build, weirtest.Capture("out", new([]joined)))
	send()
	j.AwaitCaptured("out", keys)
	saved, _ := j.Stop()
	j = weirtest.Run(t, build, weirtest.From(saved), weirtest.Capture("out", &after), weirtest.Setting("parallelism.default", "3"))
	for k := range uint64(keys) {
		if _, met := table[k]; met {
			rows.Send(rowChange{Kind: weir.Delete, Key: k})
			delete(table, k)
		} else {
			rows.Send(rowChange{Key: k, Row: 5})
			table[k] = 5
		}
	}
	j.Savepoint() // its barrier follows the changes that the source has read; the next one follows all
	j.AwaitCheckpoint(1)
	j.Savepoint()
	send()
	j.AwaitCaptured("out", keys)
	j.Cancel()
	checkJoined(t, after, keys, table)
}

type counted struct{ n *weir.Counter }

func newCounted(s *weir.Setup) counted { return counted{s.Counter("joined")} }

func (c counted) Process(v joined, out *weir.Collector[joined]) error {
	c.n.Add(1)
	out.Emit(v)
	return nil
}

// TestNewJoinNeedsWholeTable follows the advice for an upgrade that adds a join with a source that has been read before.
func TestNewJoinNeedsWholeTable(t *testing.T) {
	changes, table := randomChanges(2, 100, 10)
	rows := weirtest.NewFeed(t, changes...)
	build := func(tableUID string) func(*weir.Env) error {
		return func(env *weir.Env) error {
			old := env.From("rows", rows)
			old.To("copy", discard[rowChange]{})
			if tableUID != "rows" && tableUID != "" {
				old = env.From(tableUID, rows)
			}
			if tableUID != "" {
				env.From("keys", countTo(10)).KeyBy(weir.Self).JoinTable(old).ApplyLeft("join", joinedOf).To("out", discard[joined]{})
			}
			return nil
		}
	}
	saved, _ := weirtest.Run(t, build("")).Stop()
	if err := weirtest.Refused(t, build("rows"), weirtest.From(saved)); !strings.Contains(err.Error(), "a source that has a new uid") {
		t.Errorf("got %v", err)
	}
	var got []joined
	j := weirtest.Run(t, build("rows-again"), weirtest.From(saved), weirtest.Capture("out", &got))
	j.AwaitCaptured("out", 10)
	j.Cancel()
	checkJoined(t, got, 10, table)
}

// TestWithOldRows: a sum of the new rows minus the old ones is that of the table, across restores and rescales.
func TestWithOldRows(t *testing.T) {
	testsize.Large(t)
	changes, table := randomChanges(3, 200, 10)
	h := weirtest.Pipeline(t, func(in *weir.Stream[rowChange]) *weir.Stream[rowChange] {
		return weir.WithOldRows("old", in.KeyBy(func(c rowChange) uint64 { return c.Key }).Reduce("last", func(_, b rowChange) rowChange { return b }))
	}, weirtest.RestoreEveryStep(1, 3))
	for _, c := range changes {
		h.Push(weirtest.Start, c)
	}
	got := map[uint64]int64{}
	for _, c := range h.Output() {
		old, had := got[c.Key]
		if had != (c.Kind != weir.Insert) || had != (c.Old != nil) || had && *c.Old != old {
			t.Fatalf("got %+v after the row %d, %v", c, old, had)
		}
		if got[c.Key] = c.Row; c.Kind == weir.Delete {
			delete(got, c.Key)
		}
	}
	if !maps.Equal(got, table) {
		t.Errorf("got %v, want %v", got, table)
	}
}

// TestThen: windows fire during the first stream, and none loses a record at the switch, wherever the job fails.
func TestThen(t *testing.T) {
	const each, length = 3000, 400 // a window spans the switch
	for _, kill := range []string{"never", "before", "after"} {
		t.Run(kill, func(t *testing.T) {
			first, second := weirtest.NewFeed[int64](t), weirtest.NewFeed[int64](t)
			for i := range int64(each) {
				first.Send(i)
				second.Send(each + i)
			}
			var got []int64
			j := weirtest.Run(t, func(env *weir.Env) error {
				files := env.From("files", timesThatEnd{first}).EventTime(time.UnixMilli, 0)
				files.Then("both", env.From("topic", second).EventTime(time.UnixMilli, 0)).
					KeyBy(func(at int64) int64 { return at % 4 }).Window(window.Tumbling(length*time.Millisecond)).
					Aggregate("count", func() int64 { return 0 }, func(n, _ int64) int64 { return n + 1 },
						func(a, b int64) int64 { return a + b }, func(_ int64, _ window.Span, n int64) int64 { return n }).
					To("out", discard[int64]{})
				return nil
			}, overtaking(weirtest.Capture("out", &got))...)
			j.AwaitCaptured("out", 4*(each/length))
			if kill == "before" {
				j.KillTaskManager(0)
			}
			j.AwaitCheckpoint(2)
			if n := j.Captured("out"); n != 4*(each/length) {
				t.Errorf("%d windows have fired during the first stream", n)
			}
			first.End()
			j.AwaitCaptured("out", 4*(2*each/length-1))
			if kill == "after" {
				j.KillTaskManager(0)
			}
			second.End()
			j.Wait()
			if want := slices.Repeat([]int64{length / 4}, 4*2*each/length); !slices.Equal(got, want) {
				t.Errorf("the windows have %v records", got)
			}
		})
	}
}

type timesThatEnd struct{ *weirtest.Feed[int64] }

func (timesThatEnd) Bounded() bool { return true }

// TestPhases: no record of a phase is processed after one of the next, although records queue up before a
// slow operator, barriers overtake them, and the job fails or is rescaled in each phase.
func TestPhases(t *testing.T) {
	var got []uint64
	var wrong atomic.Int64
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("splits", phased{}).KeyBy(func(v uint64) uint64 { return v % 3 }).
			Reduce("order", func(last, v uint64) uint64 {
				if v/perPhase < last/perPhase {
					wrong.Add(1)
				}
				if v%256 == 0 {
					work() // so that records wait
				}
				return v
			}).To("out", discard[uint64]{})
		return nil
	}, overtaking(weirtest.Capture("out", &got))...)
	j.AwaitCaptured("out", perPhase/2)
	j.KillTaskManager(0)
	j.AwaitCaptured("out", perPhase+1)
	j.Rescale(2)
	j.Wait()
	slices.Sort(got)
	if n := len(got); wrong.Load() > 0 || n != phases*perPhase || len(slices.Compact(got)) != n {
		t.Errorf("%d records came after one of a later phase; %d of %d in all", wrong.Load(), n, phases*perPhase)
	}
}

// phased is a source of the numbers below phases*perPhase. A split is the next number of a range of perSplit.
type phased struct{}

const (
	phases   = 4
	perSplit = 2000
	perPhase = 10 * perSplit
)

func (phased) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	return &phasedEnumerator{end: perPhase}, nil
}

func (phased) NewReader(*operator.SourceContext) (operator.Reader[uint64], error) {
	return &phasedReader{}, nil
}

func word(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }

type phasedEnumerator struct{ next, end uint64 }

func (e *phasedEnumerator) Start(state [][]byte, _ func()) error {
	if len(state) > 0 {
		e.next, e.end = binary.BigEndian.Uint64(state[0]), binary.BigEndian.Uint64(state[0][8:])
	}
	return nil
}

func (e *phasedEnumerator) Next(_, _, _ int) ([][]byte, bool, error) {
	if e.next == e.end {
		return nil, e.end == phases*perPhase, nil
	}
	e.next += perSplit
	return [][]byte{word(e.next - perSplit)}, false, nil
}

func (e *phasedEnumerator) PhaseAssigned() bool { return e.next == e.end && e.end < phases*perPhase }

func (e *phasedEnumerator) NextPhase(results [][]byte) error {
	if slices.ContainsFunc(results, func(r []byte) bool { return string(r) != "0 splits" }) {
		return operator.Fatal(fmt.Errorf("the results are %q", results))
	}
	e.end += perPhase
	return nil
}

func (e *phasedEnumerator) Snapshot(dst [][]byte) ([][]byte, error) {
	return append(dst, append(word(e.next), word(e.end)...)), nil
}

func (*phasedEnumerator) Close() error { return nil }

type phasedReader struct {
	splits []uint64
	noMore bool
}

func (r *phasedReader) Start(splits [][]byte, _ func()) error { return r.AddSplits(splits) }

func (r *phasedReader) AddSplits(splits [][]byte) error {
	for _, s := range splits {
		r.splits = append(r.splits, binary.BigEndian.Uint64(s))
	}
	return nil
}

func (r *phasedReader) Poll(b *stream.Batch[uint64]) (operator.Polled, error) {
	switch {
	case len(r.splits) == 0 && r.noMore:
		return operator.Polled{Status: operator.PollEnd}, nil
	case len(r.splits) == 0:
		return operator.Polled{Status: operator.PollIdle}, nil
	}
	for len(r.splits) > 0 && len(b.Values) < cap(b.Values) {
		b.Values = append(b.Values, r.splits[0])
		if r.splits[0]++; r.splits[0]%perSplit == 0 {
			r.splits = r.splits[1:]
		}
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

func (r *phasedReader) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, s := range r.splits {
		dst = append(dst, word(s))
	}
	return dst, nil
}

func (r *phasedReader) NoMoreSplits() error { r.noMore = true; return nil }
func (r *phasedReader) PhaseResult() []byte { return fmt.Append(nil, len(r.splits), " splits") }
func (*phasedReader) NextPhase()            {}
func (*phasedReader) Position() string      { return "" }
func (*phasedReader) Close() error          { return nil }
