package cdc

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirstream/weir/stream"
)

// TestCursor: however often a stream breaks, wherever keepalives and checkpoints fall, and whichever
// transactions without a row of the job the server omits, each step is new once.
func TestCursor(t *testing.T) {
	type step struct {
		commit   lsn
		relation uint32
		number   uint64
	}
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		rows := map[lsn][]uint32{} // their relations
		var commits []lsn          // each record has 10 bytes
		var want, got []step
		for at := lsn(100); len(commits) < 8; at += lsn(10 * (1 + random.IntN(2))) {
			commits = append(commits, at)
			var steps [3]uint64
			for range random.IntN(5) {
				r := random.Uint32N(3)
				rows[at] = append(rows[at], r)
				want = append(want, step{at, r, steps[r] + 1}, step{at, r, steps[r] + 2})
				steps[r] += 2
			}
		}
		must := func(err error) {
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		read := func(c *cursor, slot lsn, p *page) (complete bool) {
			breaks := func() bool { return random.IntN(20) == 0 }
			for _, commit := range commits {
				if commit < slot || rows[commit] == nil && random.IntN(2) == 0 {
					continue
				}
				if must(c.sent(commit - lsn(random.IntN(3)*random.IntN(30)))); breaks() {
					return false
				}
				must(c.begin(transaction{commit, 1}))
				for _, r := range rows[commit] {
					must(c.matter())
					for last, fresh := c.row(r); fresh > 0; fresh-- {
						at := position{c.at.end, c.at.last, c.at.next, nil}
						p.entries = append(p.entries, entry{at: at, relation: &followed{relation: relation{oid: r}}, step: last - fresh + 1})
					}
					if must(c.sent(commit + 10)); breaks() { // within a transaction a keepalive says nothing
						return false
					}
				}
				must(c.finish(commit + 10))
			}
			return true
		}
		for at, complete := (position{end: 50}), false; !complete; {
			slot := max(50, at.end-lsn(random.IntN(50)))
			c := newCursor(at, slot)
			var p page
			complete = read(&c, slot, &p)
			if n := 1 + random.IntN(20); n < len(p.entries) { // the job continues from a checkpoint within the page
				c.at = p.stateAfter(n, split{at: at}).at
				p.entries = p.entries[:n]
				complete = false
			}
			at = c.at
			for _, e := range p.entries {
				got = append(got, step{e.at.next.commit, e.relation.oid, e.step})
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}

// TestCursorRefusesAnotherLog: the server must send again what the job has read since the slot's position.
func TestCursorRefusesAnotherLog(t *testing.T) {
	last, next := transaction{20, 1}, transaction{40, 2}
	for _, c := range []struct {
		slot lsn
		log  []transaction // each has two steps
		same bool
	}{
		{10, []transaction{{12, 0}, last, next}, true}, {25, []transaction{next}, true},
		{10, []transaction{next}, false}, {10, []transaction{{20, 9}, next}, false}, {10, []transaction{last, {28, 1}, next}, false},
		{25, []transaction{{28, 1}, next}, false}, {25, []transaction{{40, 9}}, false}, {25, []transaction{{35, 2}, next}, false}, {25, nil, false},
	} {
		cursor := newCursor(position{30, last, next, map[uint32]uint64{1: 2}}, c.slot)
		var errs []error
		for _, tx := range c.log {
			errs = append(errs, cursor.begin(tx), cursor.matter())
			cursor.row(1)
			errs = append(errs, cursor.finish(tx.commit+1))
		}
		if err := errors.Join(append(errs, cursor.sent(50))...); (err == nil) != c.same || errors.Is(err, errDiverged) == c.same {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestRelease(t *testing.T) {
	u := unconfirmed{{4, 40}, {5, 50}, {7, 70}, {8, 80}}
	for _, c := range []struct {
		oldest stream.CheckpointID
		want   lsn
	}{{0, 0}, {3, 0}, {4, 40}, {4, 0}, {6, 50}, {9, 80}} {
		if got := u.release(c.oldest); got != c.want {
			t.Errorf("with the oldest checkpoint %d: %d, want %d", c.oldest, got, c.want)
		}
	}
}

func TestForkOf(t *testing.T) {
	const history = "1\t0/3000A0\tno recovery target specified\n\n# a comment\n3\t1/10\tat restore point \"2 0/1\"\n"
	for timeline, want := range []lsn{1: 0x3000A0, 2: 0, 3: 1<<32 | 0x10, 4: 0} {
		if got := forkOf(history, uint64(timeline)); got != want {
			t.Errorf("timeline %d ends at %v, want %v", timeline, got, want)
		}
	}
}
