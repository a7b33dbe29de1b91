package task

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// failures returns the errors of all failed subtasks.
func (r *reports) failures() (all []*weirpb.SubtaskStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.statuses {
		if s.State == weirpb.SubtaskStatus_STATE_FAILED {
			all = append(all, s)
		}
	}
	return all
}

// State that does not fit into memory fails the job without a restart. The message names the state and its size, and
// tells the user how to continue.
func TestBudgetIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &feed{}
		r, _ := countRig(t, func(r *rig) int { return r.source("src", 1, f) }, 1, manyKeys, 0)
		r.make = func(c BackendConfig) (Backend, error) {
			c.Table.Budget = 64 << 10
			return backend.New(backend.Options{Table: c.Table, Runs: backend.ListOptions{
				Dir: t.TempDir(), Store: r.store, Attempt: c.Attempt.String(), Operator: c.UID, Wake: c.Wake,
			}})
		}
		r.deploy(0, nil)
		f.round()
		synctest.Wait()
		r.stop()
		all := r.reports.failures()
		if len(all) != 1 || !all[0].Fatal {
			t.Fatalf("failures %v, want a fatal one", all)
		}
		for _, want := range []string{`operator "count"`, `state "count"`, "65536 bytes", "taskmanager.memory.process.size", "pebble"} {
			if !strings.Contains(all[0].Failure, want) {
				t.Errorf("%q does not say %s", all[0].Failure, want)
			}
		}
	})
}

// A failure names a key only if it happened while a record, a timer or the end of the input was handled for that key.
func TestKeyOfFailure(t *testing.T) {
	for _, hook := range []string{"open", "prepare", "commit", "record"} {
		synctest.Test(t, func(t *testing.T) {
			f := &feed{}
			r := newRig(t)
			src := r.source("src", 1, f)
			info := operator.KeyInfoOf(intKey)
			op := r.add("keyed", transformKind, 1, func(l *Linker) error {
				s := l.Setup(info)
				c := &badKeyed{counter: *newCounter(s, 10, 0), fail: hook == "record"}
				c.cur, c.rt, c.out = operator.NewKeyCursor(s, intKey, false), l.Runtime(), Out[int](l)
				inKeyed(l, c.ReceiveKeyed)
				l.Lifecycle(&failing{hook})
				return nil
			})
			s := operator.PlanSetup("keyed", info)
			newCounter(s, 10, 0)
			r.declare(op, s)
			r.from(op, src, hash, keyedEdge(t, func(v int) int { return v % 10 }))
			r.sink("sink", op, forward, 1, nil, &events{})
			r.deploy(0, nil)
			f.put(0, 7)
			synctest.Wait()
			r.inject(1, stream.CheckpointBarrier)
			r.completed(1, false)
			r.stop()
			all := r.reports.failures()
			if len(all) != 1 || strings.Contains(all[0].Failure, "key 7") != (hook == "record") || strings.Contains(all[0].Failure, "at key") != (hook == "record") {
				t.Errorf("%s: %v", hook, all)
			}
		})
	}
}

// An error of the keyed state names the operator that has the state, whichever ran last, and a key
// only if it is about that key's entry.
func TestFailureOfState(t *testing.T) {
	for _, ofKey := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, r, info := &feed{}, newRig(t), operator.KeyInfoOf(intKey)
			src := r.source("src", 1, f)
			op := r.add("keyed", transformKind, 1, func(l *Linker) error {
				s := l.Setup(info)
				c := &badState{counter: *newCounter(s, 10, 0)}
				c.cur, c.rt, c.out = operator.NewKeyCursor(s, intKey, false), l.Runtime(), Out[int](l)
				inKeyed(l, c.ReceiveKeyed)
				store := l.t.backend.Store()
				blobs, err := table.NewBlobs(store, statebackend.Descriptor{ID: 99, Name: "blobs", Kind: metapb.StateKind_STATE_KIND_VALUE}, nil)
				c.fail = func(err error) {
					l.Runtime().Operator = 1 // as when the sink has run last
					if ofKey {
						blobs.Damaged(err)
					} else {
						store.Fail(err) // as a failed eviction does
					}
				}
				return err
			})
			s := operator.PlanSetup("keyed", info)
			newCounter(s, 10, 0)
			r.declare(op, s)
			r.from(op, src, hash, keyedEdge(t, func(v int) int { return v % 10 }))
			r.sink("sink", op, forward, 1, nil, &events{})
			r.deploy(0, nil)
			f.put(0, 7)
			synctest.Wait()
			r.stop()
			want := `operator "keyed", subtask 0 of 1: bad disk`
			if ofKey {
				want = `operator "keyed", subtask 0 of 1, at key 7 (`
			}
			if all := r.reports.failures(); len(all) != 1 || !strings.HasPrefix(all[0].Failure, want) {
				t.Errorf("failures %v, want %s", all, want)
			}
		})
	}
}

type badState struct {
	counter
	fail func(error)
}

func (b *badState) ReceiveKeyed(hash uint64, v int) {
	b.counter.ReceiveKeyed(hash, v)
	b.fail(errors.New("bad disk"))
}

type badKeyed struct {
	counter
	fail bool
}

func (b *badKeyed) ReceiveKeyed(hash uint64, v int) {
	b.counter.ReceiveKeyed(hash, v)
	if b.fail {
		b.rt.Fail(errors.New("bad record"))
	}
}

// An input that does not exist, or may not be read, fails the job without a restart.
func TestInputIsGone(t *testing.T) {
	for cause, fatal := range map[error]bool{fs.ErrNotExist: true, fs.ErrPermission: true, errors.New("timeout"): false} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			src := r.add("src", sourceKind, 1, func(l *Linker) error { return FromReader[int](l, goneSource{cause}) })
			s := operator.PlanSetup("src", operator.KeyInfo{})
			s.Splits()
			r.declare(src, s)
			r.sink("sink", src, forward, 1, nil, &events{})
			r.deploy(0, nil)
			r.stop()
			all := r.reports.failures()
			if len(all) != 1 || all[0].Fatal != fatal || !strings.Contains(all[0].Failure, "in/a.txt") {
				t.Errorf("%v: %v", cause, all)
			}
		})
	}
}

type goneSource struct{ err error }

func (s goneSource) NewReader(*operator.SourceContext) (operator.Reader[int], error) {
	return &goneReader{err: s.err}, nil
}

func (s goneSource) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	return nil, nil
}

type goneReader struct {
	splitReader
	err error
}

func (r *goneReader) Poll(*stream.Batch[int]) (operator.Polled, error) {
	return operator.Polled{}, fmt.Errorf("read file in/a.txt: %w", r.err)
}

// An error of an enumerator names its source, because users do not know the enumerator's uid.
func TestFailureOfAnEnumerator(t *testing.T) {
	for uid, want := range map[string]string{
		"lines#splits": `enumerator of "lines": no such folder`,
		"lines":        `operator "lines", subtask 0 of 1: no such folder`,
	} {
		f := &Failure{UID: uid, Parallelism: 1, Err: errors.New("no such folder")}
		if f.Error() != want {
			t.Errorf("%s: %s", uid, f)
		}
	}
}

// roamer emits each record an hour later, from another goroutine.
type roamer struct {
	rt  *operator.Runtime
	op  int32
	out *operator.Collector[int]
}

func (m *roamer) Receive(v int) {
	m.rt.Operator = m.op
	go func() {
		<-time.After(time.Hour)
		m.out.Emit(v)
	}()
}

// A record that is emitted from another goroutine fails the attempt before the next checkpoint, and the error names
// the operator. In a race build the record is dropped.
func TestEmitFromAnotherGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &feed{}
		r := newRig(t)
		src := r.source("src", 1, f)
		first := r.add("first", transformKind, 1, mapLink(func(v int) int { return v }))
		r.from(first, src, forward, nil)
		op := r.add("roam", transformKind, 1, func(l *Linker) error {
			In(l, operator.Receiver[int](&roamer{l.Runtime(), l.Number(), Out[int](l)}))
			return nil
		})
		r.from(op, first, forward, nil)
		last := r.add("last", transformKind, 1, mapLink(func(v int) int { return v }))
		r.from(last, op, forward, nil)
		r.sink("sink", last, forward, 1, nil, &events{})
		r.deploy(0, nil)
		f.put(0, 7)
		synctest.Wait()
		if all := r.reports.failures(); len(all) > 0 {
			t.Fatalf("failed too early: %v", all)
		}
		<-time.After(2 * time.Hour)
		r.inject(1, stream.CheckpointBarrier)
		r.stop()
		if len(r.reports.acked(1)) > 0 {
			t.Error("a checkpoint holds what was emitted from another goroutine")
		}
		all := r.reports.failures()
		if len(all) != 1 || !all[0].Fatal {
			t.Fatalf("failures %v, want a fatal one", all)
		}
		for _, want := range []string{`operator "roam"`, "from another goroutine than the subtask's", "AsyncMap"} {
			if !strings.Contains(all[0].Failure, want) {
				t.Errorf("%q does not say %s", all[0].Failure, want)
			}
		}
	})
}
