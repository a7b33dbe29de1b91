package watermark

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestSourceCoversEachSplit delays assignments and reports at random. The watermark must stay below
// every unread record, and reach the last one in the end.
func TestSourceCoversEachSplit(t *testing.T) {
	type split struct{ next, end, at int64 }
	type message struct {
		received int
		Report
	}
	type reader struct {
		sent, splits []*split
		reports      []message
		received     int
		high         int64
	}
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		readers := slices.Repeat([]reader{{high: Min}}, 1+r.IntN(3))
		s, last := NewSource(len(readers)), Min
		var all, pending []*split
		for step := range 3000 {
			b := Backlog{Pending: len(pending) > 0, Floor: Max, ListedAt: Max}
			for _, p := range pending {
				b.Floor = min(b.Floor, p.next-1)
			}
			s.Merge(b)
			if i := slices.IndexFunc(all, func(p *split) bool { return p.next < p.end && p.next <= s.At() }); i >= 0 {
				t.Fatalf("seed %d: watermark %d, unread %+v", seed, s.At(), all[i])
			}
			i := r.IntN(len(readers))
			switch x, action := &readers[i], r.IntN(7); {
			case action == 0 && step < 600 && r.IntN(4) == 0:
				begin := max(s.At(), 0) + 1 + r.Int64N(20)
				p := &split{begin, begin + 1 + r.Int64N(5), Min}
				all, pending, last = append(all, p), append(pending, p), max(last, p.end-1)
			case action == 1 && b.Pending:
				x.sent, pending = append(x.sent, pending[0]), pending[1:]
				s.Assigned(i, b)
			case action == 2 && len(x.sent) > 0:
				x.splits, x.sent, x.received = append(x.splits, x.sent[0]), x.sent[1:], x.received+1
			case action == 3 && len(x.splits) > 0:
				p := x.splits[r.IntN(len(x.splits))]
				p.at, p.next, x.high = p.next, p.next+1, max(x.high, p.next)
				x.splits = slices.DeleteFunc(x.splits, func(p *split) bool { return p.next == p.end })
			case action == 4:
				m := message{x.received, Report{Low: Max, High: x.high, EmptyAt: Min}}
				for _, p := range x.splits {
					m.Low = min(m.Low, p.at)
				}
				x.reports = append(x.reports, m)
			case action >= 5 && len(x.reports) > 0:
				s.Reported(i, x.reports[0].received, x.reports[0].Report)
				x.reports = x.reports[1:]
			}
		}
		if s.At() != last || s.Idle() || s.HeldBy() != HeldByNone {
			t.Errorf("seed %d: watermark %d, want %d; idle %t, holder %d", seed, s.At(), last, s.Idle(), s.HeldBy())
		}
	}
}
