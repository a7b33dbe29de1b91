package views

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/wal"
)

// target is a wal.Target with all tables and views.
type target struct {
	t     *testing.T
	db    *database
	whole bool // each batch must lead to a committed state

	mu       sync.Mutex
	programs [][]query // the first is that of the published state
	state    int       // the earliest state of db that it can be
	rows     tables
	batches  []string
}

func (g *target) sink() weir.Sink[logged] {
	open := func(*weir.Setup) (wal.Target[logged], error) { return g, nil }
	if g.whole {
		return wal.Sink(open, wal.WholeTransactions())
	}
	return wal.Sink(open)
}

// expect admits the views of another program.
func (g *target) expect(queries []query) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.programs = append(g.programs, queries)
	for len(g.rows) < baseTables+len(queries) {
		g.rows = append(g.rows, map[int64]row{})
	}
}

func (g *target) Committed(_ context.Context, b wal.Batch) (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Contains(g.batches, b.ID), nil
}

func (g *target) Write(_ context.Context, b wal.Batch, records iter.Seq2[logged, error]) error {
	var all []logged
	for l, err := range records {
		if err != nil {
			return err
		}
		all = append(all, l)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.Contains(g.batches, b.ID) {
		return wal.ErrWritten
	}
	g.batches = append(g.batches, b.ID)
	for _, l := range all {
		l.applyTo(g.rows)
	}
	if g.whole && !g.advance() {
		g.t.Errorf("batch %s leads to a state that the source has not had since transaction %d: %v", b.ID, g.state, g.rows)
	}
	return nil
}

// advance finds the state and the program that the rows belong to.
func (g *target) advance() bool {
	states, _ := g.db.history()
	for i := g.state; i < len(states); i++ {
		for n, queries := range g.programs {
			if g.equals(evaluate(queries, states[i])) {
				g.state, g.programs = i, g.programs[n:]
				return true
			}
		}
	}
	return false
}

func (g *target) equals(want tables) bool {
	want = append(want, make(tables, len(g.rows)-len(want))...) // the views of later programs are empty
	return slices.EqualFunc(g.rows, want, maps.Equal)
}

func (g *target) has(want tables) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.equals(want)
}

func (g *target) hasRow(table int, key int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, ok := g.rows[table][key]
	return ok
}

func (g *target) published() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state
}
