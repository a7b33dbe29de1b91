package chaos

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/stream"
)

// TestRecordsAgainstMap compares random outputs, with a map of counts as the oracle.
func TestRecordsAgainstMap(t *testing.T) {
	sink := &Output{Operator: "out[*]"}
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		runs := []results{results(t.TempDir()), results(t.TempDir())}
		excess := map[int]int64{}
		for i, r := range runs {
			for file := range rng.IntN(4) {
				path := filepath.Join(r.sinks(), sink.Operator, fmt.Sprint(file))
				weight := int64(0) // of an uncommitted file
				if rng.IntN(4) > 0 {
					path, weight = path+instrument.CommittedSuffix, int64(2*i-1)
				}
				var text []byte
				for range rng.IntN(4) {
					record := rng.IntN(3)
					excess[record] += weight
					text = fmt.Appendf(text, "%*d\n", record*50_000, record)
				}
				os.MkdirAll(filepath.Dir(path), 0o700)
				if err := os.WriteFile(path, text, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		var want Difference
		for _, n := range excess {
			want.Missing += max(0, -n)
			want.Surplus += max(0, n)
		}
		got, err := difference(t.Context(), sink, runs[0], runs[1])
		if err != nil || got.Missing != want.Missing || got.Surplus != want.Surplus {
			t.Fatalf("seed %d: %+v, %v; want %+v", seed, got, err, want)
		}
		if same, err := agree(t.Context(), sink, runs[0], runs[1]); err != nil || same != (len(got.Examples) == 0) {
			t.Fatalf("seed %d: agree is %v, %v for %+v", seed, same, err, got)
		}
	}
}

func TestEverySeedHasEveryFault(t *testing.T) {
	var previous []step
	for seed := range uint64(50) {
		steps := failures(rand.New(rand.NewPCG(seed, 0)))
		names, moments := map[string]bool{}, map[string]bool{}
		for _, s := range steps {
			names[s.fault().Name], moments[s.fault().When] = true, true
		}
		if len(names) != 9 || len(moments) != 4 || slices.Equal(steps, previous) {
			t.Errorf("seed %d: %v at %v", seed, names, moments)
		}
		if previous = failures(rand.New(rand.NewPCG(seed, 0))); !slices.Equal(steps, previous) {
			t.Errorf("seed %d does not repeat", seed)
		}
	}
}

func sourceAttempt() *attempt {
	return &attempt{Attempt: &instrument.Attempt{Parallelism: 1, Source: &instrument.Source{UID: "in"}}}
}

// TestLedgerCountsEachRecordOnce restarts a source at random, with its position as the oracle.
func TestLedgerCountsEachRecordOnce(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var l ledger
		var a *attempt
		send := func(p instrument.Point, id stream.CheckpointID, read int64) {
			l.step(time.Time{}, a, instrument.Event{Point: p, Checkpoint: id, Read: read})
		}
		var position, stored int64
		var completed stream.CheckpointID
		for id := stream.CheckpointID(1); id < 30; id++ {
			if a == nil || rng.IntN(3) == 0 {
				a, position = sourceAttempt(), stored
				send(instrument.Linked, 0, 0)
			}
			send(instrument.BeforeCommit, completed, 0)
			if rng.IntN(2) == 0 {
				send(instrument.AfterCommit, completed, 0)
			}
			if got := sum(l.completed).read; got != stored {
				t.Fatalf("seed %d: %d records before %v, want %d", seed, got, id, stored)
			}
			n := rng.Int64N(5)
			position += n
			send(instrument.Checkpoint, id, n)
			if rng.IntN(3) > 0 {
				completed, stored = id, position
			}
		}
	}
}

// TestLastFault gives records to the second of two sinks, before one of two checkpoints or never.
func TestLastFault(t *testing.T) {
	const final = 2
	for writtenAt, want := range map[stream.CheckpointID][]bool{0: {false, false}, 1: {true, true}, final: {false, true}} {
		m := &monitor{throttle: newThrottle(unordered)}
		sinks := []*attempt{sourceAttempt(), sourceAttempt()}
		var got []bool
		for id := stream.CheckpointID(1); id <= final; id++ {
			for i, a := range sinks {
				e := instrument.Event{Point: instrument.Checkpoint, Checkpoint: id}
				if i == 1 && id == writtenAt {
					e.Written = 3
				}
				m.handle(time.Now(), a, e)
			}
			for _, a := range sinks {
				_, w, _ := m.handle(time.Now(), a, instrument.Event{Point: instrument.AfterCommit, Checkpoint: id})
				if id == final {
					got = append(got, m.endsOutput(id, w))
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("with records before checkpoint %d, the fault may hit %v, want %v", writtenAt, got, want)
		}
	}
}

func TestBreakpointWaitsForWork(t *testing.T) {
	points := []instrument.Point{instrument.Poll, instrument.Checkpoint, instrument.BeforeCommit, instrument.AfterCommit}
	for _, at := range points {
		m, a := &monitor{throttle: newThrottle(unordered), hits: make(chan hit, 1)}, sourceAttempt()
		m.handle(time.Now(), a, instrument.Event{Point: instrument.Linked})
		m.allow(func(string) int64 { return 10 }, breakpoint{at: at})
		for round, read := range []int64{0, 3, 3} {
			for _, p := range points {
				_, _, resume := m.handle(time.Now(), a, instrument.Event{Point: p, Checkpoint: stream.CheckpointID(round + 1), Read: read})
				if read = 0; (resume != nil) != (round == 1 && p == at) {
					t.Errorf("breakpoint at %s: suspended is %v at %s of round %d", at, resume != nil, p, round)
				}
			}
		}
		m.refill()
		if reply, _, _ := m.handle(time.Now(), a, instrument.Event{Point: instrument.Poll}); reply.Records != 0 {
			t.Errorf("the input continues after a hit at %s", at)
		}
	}
}

func TestReadersTakeTurns(t *testing.T) {
	low, high := reader{"in", 0}, reader{"in", 1}
	for o, want := range map[order][2]int{unordered: {5, 5}, ascending: {5, 0}, descending: {0, 5}} {
		p, now := newThrottle(o), time.Unix(1, 0)
		check := func(when string, want [2]int) {
			if got := [2]int{p.allowance(now, low, 2), p.allowance(now, high, 2)}; got != want {
				t.Errorf("order %d, %s: %v, want %v", o, when, got, want)
			}
		}
		p.add(now, low)
		p.add(now, high)
		check("without a quota", [2]int{})
		p.allow(now, func(string) int64 { return 10 })
		check("at first", want)
		now = now.Add(turnTimeout)
		check("when nobody has read", [2]int{5, 5})
		p.took(now, low, 10)
		check("after the quota", [2]int{})
	}
}
