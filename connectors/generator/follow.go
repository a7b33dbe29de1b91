package generator

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/operator"
)

// In a blue/green upgrade each range or stripe has a limit, and the rate does not count: the old
// job sets the pace.

var (
	_ operator.Follower = (*reader[int])(nil)
	_ operator.Follower = (*striped[int])(nil)
)

// CheckSwitch implements operator.Switchable.
func (s *Source[T]) CheckSwitch() error { return nil }

func notAhead(next uint64) error {
	return operator.Fatal(fmt.Errorf("its subtask goes on at record %d, which this one has read or does not have: was it rescaled?", next))
}

// Follow implements operator.Follower.
func (r *reader[T]) Follow(_, to operator.SourceState) error {
	old := reader[T]{source: r.source}
	if err := old.AddSplits(to.Readers[r.c.Subtask]); err != nil {
		return err
	}
	r.pace = pace{}
	for i := range r.splits {
		r.splits[i].withheld = 0
	}
	for _, o := range old.splits {
		i := slices.IndexFunc(r.splits, func(s split) bool { return s.end == o.end && s.next <= o.next })
		if i < 0 {
			return notAhead(o.next)
		}
		r.splits[i].withheld = o.end - o.next
	}
	return nil
}

// Reached implements operator.Follower.
func (r *reader[T]) Reached() bool {
	return !slices.ContainsFunc(r.splits, func(s split) bool { return s.readable() > 0 })
}

// Switch implements operator.Follower.
func (r *reader[T]) Switch() error {
	for i := range r.splits {
		r.splits[i].withheld = 0
	}
	r.pace = pace{perSecond: r.source.config.rate * r.share}
	return nil
}

// Follow implements operator.Follower.
func (r *striped[T]) Follow(_, to operator.SourceState) error {
	old := striped[T]{source: r.source}
	if err := old.AddSplits(to.Readers[r.c.Subtask]); err != nil {
		return err
	}
	r.pace = pace{}
	for i := range r.stripes {
		r.stripes[i].withheld = 0
	}
	for _, o := range old.stripes {
		i := slices.IndexFunc(r.stripes, func(s stripe) bool { return s.k == o.k && s.next <= o.next })
		if i < 0 {
			return notAhead(o.next)
		}
		r.stripes[i].withheld = o.end - o.next
	}
	return nil
}

// Reached implements operator.Follower.
func (r *striped[T]) Reached() bool {
	return !slices.ContainsFunc(r.stripes, func(s stripe) bool { return !s.atLimit() })
}

// Switch implements operator.Follower.
func (r *striped[T]) Switch() error {
	for i := range r.stripes {
		r.stripes[i].withheld = 0
	}
	return r.AddSplits(nil) // sets the pace
}
