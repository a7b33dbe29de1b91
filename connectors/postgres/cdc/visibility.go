package cdc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// key has the values of the columns of a primary key, as the server writes them. As the end of a
// range, nil means that the range is open.
type key []string

// snapshot says which transactions a query has seen; see pg_current_snapshot.
type snapshot struct {
	xmax    uint64   // none from here on
	running []uint64 // nor these; sorted
}

// parseSnapshot parses "xmin:xmax:running,running". It needs no xmin, which is the lowest of the others.
func parseSnapshot(text string) (s snapshot, err error) {
	ids := strings.FieldsFunc(text, func(r rune) bool { return r == ':' || r == ',' })
	if len(ids) < 2 {
		return s, fmt.Errorf("parse the snapshot %q: it has no xmax", text)
	}
	all := make([]uint64, len(ids))
	for i, id := range ids {
		if all[i], err = strconv.ParseUint(id, 10, 64); err != nil {
			return s, fmt.Errorf("parse the snapshot %q: %w", text, err)
		}
	}
	slices.Sort(all[2:])
	return snapshot{all[1], all[2:]}, nil
}

// sees reports whether the snapshot contains a committed transaction. The log has only the low 32
// bits of its id; the server keeps the ids in use less than 2³¹ apart.
func (s *snapshot) sees(xid uint32) bool {
	distance := int32(xid - uint32(s.xmax))
	if distance >= 0 {
		return false
	}
	_, running := slices.BinarySearch(s.running, s.xmax+uint64(int64(distance)))
	return !running
}

// piece is a range of keys that was read with one snapshot. It begins after the previous piece. A
// chunk has several if it is large, or if a restore has interrupted it.
type piece struct {
	relation    uint32
	chunk, part uint64
	last        bool // of its chunk
	until       key  // inclusive
	snapshot    snapshot
	// mark is the random content of a message that was written to the log after the piece was read. A log
	// without it is not the one that has led to the piece's rows.
	mark uint64
}

// byRelation groups pieces, and keeps their order.
func byRelation(pieces []piece) map[uint32][]piece {
	all := map[uint32][]piece{}
	for _, p := range pieces {
		all[p.relation] = append(all[p.relation], p)
	}
	return all
}

// arrange sorts the pieces of a relation by their keys, and checks that they cover all keys once.
func arrange(pieces []piece) error {
	slices.SortFunc(pieces, func(a, b piece) int { return cmp.Or(cmp.Compare(a.chunk, b.chunk), cmp.Compare(a.part, b.part)) })
	var chunk, part uint64
	for i, p := range pieces {
		if p.chunk != chunk || p.part != part || (p.until == nil) != (i == len(pieces)-1) {
			return fmt.Errorf("the load has part %d of chunk %d where part %d of chunk %d belongs, or lacks its end", p.part, p.chunk, part, chunk)
		}
		if part++; p.last {
			chunk, part = chunk+1, 0
		}
	}
	if len(pieces) == 0 {
		return errors.New("the load has no chunk")
	}
	return nil
}

// filter tells which changes of the log the loaded rows already contain: those whose transaction the
// piece of their key has seen. Log positions can't tell, because a commit is logged before it is visible.
type filter struct {
	pieces []piece // arranged
	// compare returns the order of each pair of keys, as the server has it. It may need a query.
	compare func(pairs [][2]key) ([]int, error)
	// runs joins the neighbouring pieces that agree about the open transaction. Pieces are read roughly
	// in their order, so there are few, and a key needs few comparisons.
	runs []run
	xid  uint32 // of that transaction
	// asked has the changes that wait for answer.
	asked []question
}

// question is a change with the runs that may have its key.
type question struct {
	key  key
	runs []run
}

type run struct {
	until key
	seen  bool
}

// begin opens a transaction, unless it is open.
func (f *filter) begin(xid uint32) {
	if f.runs != nil && f.xid == xid {
		return
	}
	f.xid = xid
	f.runs = nil // questions refer to the old ones
	for i := range f.pieces {
		p := &f.pieces[i]
		if seen, n := p.snapshot.sees(xid), len(f.runs); n > 0 && f.runs[n-1].seen == seen {
			f.runs[n-1].until = p.until
		} else {
			f.runs = append(f.runs, run{p.until, seen})
		}
	}
}

// seenByAll reports whether the load contains the whole open transaction.
func (f *filter) seenByAll() bool { return len(f.runs) == 1 && f.runs[0].seen }

// ask notes a change of k by the open transaction.
func (f *filter) ask(k key) { f.asked = append(f.asked, question{k, f.runs}) }

// answer reports, for each call of ask since the last answer, whether the load contains the change. It
// bisects the runs of all keys at the same time, so that it needs few queries.
func (f *filter) answer() (seen []bool, err error) {
	all := f.asked
	for f.asked = nil; ; {
		var open []*question
		var pairs [][2]key
		for i := range all {
			if q := &all[i]; len(q.runs) > 1 {
				open, pairs = append(open, q), append(pairs, [2]key{q.key, q.runs[len(q.runs)/2-1].until})
			}
		}
		if len(open) == 0 {
			break
		}
		orders, err := f.compare(pairs)
		if err != nil {
			return nil, err
		}
		for i, q := range open {
			if middle := len(q.runs) / 2; orders[i] <= 0 {
				q.runs = q.runs[:middle]
			} else {
				q.runs = q.runs[middle:]
			}
		}
	}
	for _, q := range all {
		seen = append(seen, q.runs[0].seen)
	}
	return seen, nil
}

// compareNumbers orders keys of integers and UUIDs. The server writes integers without leading zeros,
// and UUIDs with a fixed length, so the longer of two texts is farther from zero.
func compareNumbers(pairs [][2]key) (orders []int, _ error) {
	for _, p := range pairs {
		orders = append(orders, orderOfNumbers(p[0], p[1]))
	}
	return orders, nil
}

func orderOfNumbers(a, b key) int {
	for i := range a {
		order := cmp.Or(cmp.Compare(len(a[i]), len(b[i])), strings.Compare(a[i], b[i]))
		switch x, y := strings.HasPrefix(a[i], "-"), strings.HasPrefix(b[i], "-"); {
		case x && y:
			order = -order
		case x:
			order = -1
		case y:
			order = 1
		}
		if order != 0 {
			return order
		}
	}
	return 0
}
