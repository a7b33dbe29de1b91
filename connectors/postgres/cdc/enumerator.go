package cdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/internal/connector"
)

const (
	// chunksAhead is how many chunks are found in advance.
	chunksAhead = 16
	// maxLoaders is how many readers load from a server, with a connection each. The sources of a job
	// share them, but each has at least one.
	maxLoaders = 4
)

// enumerator takes the source through its phases. Its state is one split, whose kind is the stage:
//
//	noSplit → claimedSplit ⇒ restSplit → assignedSplit ⇒ logSplit → handedSplit
//
// ⇒ waits for the checkpoint that closes a phase.
type enumerator struct {
	env
	state    split
	claiming bool         // the phase of the claim is open
	peers    []*arguments // the job's other sources on the same server
	place    int          // of this source among them, which spreads their work over the subtasks

	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
	notify func()
	found  chan finding
}

// finding is the next stage or chunk that the goroutine has found.
type finding struct {
	split split  // the next state
	chunk []byte // that is assigned with it, or nil
	err   error
}

// Start implements operator.Enumerator.
func (e *enumerator) Start(state [][]byte, notify func()) (err error) {
	e.notify = notify
	e.ctx, e.cancel = context.WithCancel(e.c.Context)
	if e.c.CheckpointWithin == 0 {
		return e.failure(refuse("the job takes no periodic checkpoints, so its slot would retain the log for ever; set execution.checkpointing.interval"))
	}
	for _, b := range state {
		if e.state, err = e.restore(b); err != nil {
			return err
		}
	}
	for _, source := range connector.Sources[anySource](e.c.Runtime) {
		switch peer := source.given(); {
		case peer == e.arguments:
			e.place = len(e.peers)
		case peer.db.Server() == e.db.Server():
			e.peers = append(e.peers, peer)
		}
	}
	if e.drill && e.c.OnCopy && e.c.Restored && (e.state.kind == noSplit || e.state.kind == claimedSplit) {
		return e.failure(e.refuseDrill(errors.New("the snapshot is older than the slot, which the original job creates")))
	}
	switch rest := e.state; rest.kind {
	case noSplit:
		e.claiming = true
		e.run(func(s *session) error {
			err := s.retry(e.ctx, func() error { return s.claim(e.ctx, e.peers) })
			if err == nil {
				e.send(finding{split: split{kind: claimedSplit}})
			}
			return err
		})
	case claimedSplit:
		e.run(func(s *session) error { return e.begin(s, true) })
	case restSplit:
		e.run(func(s *session) error { return e.divide(s, rest) })
	}
	return nil
}

// run calls f in a goroutine.
func (e *enumerator) run(f func(*session) error) {
	e.done.Go(func() {
		s := &session{env: e.env}
		defer s.close()
		if err := f(s); err != nil && e.ctx.Err() == nil {
			e.send(finding{err: e.failure(err)})
		}
	})
}

func (e *enumerator) send(f finding) {
	select {
	case e.found <- f:
		e.notify()
	case <-e.ctx.Done():
	}
}

// begin prepares the slot, and divides the tables. own is as for session.prepare.
func (e *enumerator) begin(s *session, own bool) error {
	var all split
	if err := s.retry(e.ctx, func() (err error) {
		all, err = s.prepare(e.ctx, &own)
		return err
	}); err != nil {
		return err
	}
	e.send(finding{split: all})
	return e.divide(s, all)
}

// divide finds the chunks of rest. The last one of a relation is open, like the first, so that each key has one.
func (e *enumerator) divide(s *session, rest split) error {
	keys := scan{session: s}
	for len(rest.chunks) > 0 {
		c := rest.chunks[0]
		err := keys.try(e.ctx, rest, func() (err error) {
			if err := keys.begin(e.ctx); err != nil {
				return err
			}
			query, args := keys.selection(keys.table.key, c.from, nil)
			c.until, err = s.row(e.ctx, fmt.Sprintf("%s LIMIT 1 OFFSET %d", query, keys.table.chunkRows-1), args...)
			if err != nil {
				return err
			}
			return s.exec(e.ctx, "COMMIT")
		})
		if err != nil {
			return err
		}
		rest.chunks = rest.chunks[1:]
		if c.until != nil {
			next := chunk{relation: c.relation, number: c.number + 1, from: c.until}
			rest.chunks = slices.Concat([]chunk{next}, rest.chunks)
		}
		assigned := split{kind: chunkSplit, origin: rest.origin.only(c.relation), chunks: []chunk{c}}
		e.send(finding{split: rest, chunk: assigned.encode()})
	}
	rest.kind = assignedSplit
	e.send(finding{split: rest})
	return nil
}

// Next implements operator.Enumerator. It never says that there are no more splits, because the log has no end.
func (e *enumerator) Next(reader, readers, _ int) (splits [][]byte, none bool, err error) {
	if !e.serves(reader, readers) {
		return nil, false, nil
	}
	if e.state.kind == logSplit {
		log := e.state.encode()
		e.state = split{kind: handedSplit}
		return [][]byte{log}, false, nil
	}
	for {
		var f finding
		select {
		case f = <-e.found:
		default:
			return nil, false, nil
		}
		if f.err != nil {
			return nil, false, f.err
		}
		e.state = f.split
		if f.chunk != nil {
			return [][]byte{f.chunk}, false, nil
		}
	}
}

// serves reports whether a reader may get the next split.
func (e *enumerator) serves(reader, readers int) bool {
	if e.state.kind == logSplit {
		return reader == e.place%readers
	}
	loaders := min(readers, maxLoaders)
	share := max(1, maxLoaders/(1+len(e.peers)))
	return reader < loaders && (reader+e.place*share)%loaders < share
}

// PhaseAssigned reports whether a phase can be closed; see operator.PhasedEnumerator.
func (e *enumerator) PhaseAssigned() bool {
	return e.state.kind == claimedSplit && e.claiming || e.state.kind == assignedSplit
}

// NextPhase begins the load after the claim, and the log after the load; see operator.PhasedEnumerator.
func (e *enumerator) NextPhase(results [][]byte) error {
	if e.claiming {
		e.claiming = false
		e.run(func(s *session) error { return e.begin(s, false) })
		return nil
	}
	log := split{kind: logSplit, origin: e.state.origin, at: position{end: e.state.origin.start}, removed: e.state.removed}
	var loaded []piece
	for _, b := range results {
		s, err := e.restore(b)
		if err != nil {
			return err
		}
		loaded = append(loaded, s.pieces...)
	}
	for i := range loaded {
		if loaded[i].relation == onlyRelation {
			loaded[i].relation = log.origin.tables[0].relations[0].oid
		}
	}
	pieces := byRelation(loaded)
	for _, t := range log.origin.tables {
		for _, r := range t.relations {
			if err := arrange(pieces[r.oid]); err != nil {
				return e.failure(e.reloadTable(t.name, "%w", err))
			}
			log.pieces = append(log.pieces, pieces[r.oid]...)
		}
	}
	e.state = log
	return nil
}

// Loaded reports whether the log is assigned, whose reader then says when the table is loaded; see operator.TableLoader.
func (e *enumerator) Loaded() bool { return e.state.kind == handedSplit }

// Repeatable reports whether the load has ended, whose rows can be deleted before they are read again; see operator.TableLoader.
func (e *enumerator) Repeatable() bool {
	return e.state.kind == logSplit || e.state.kind == handedSplit
}

// Unassigned reports whether there will be more splits; see operator.EventTimeEnumerator.
func (e *enumerator) Unassigned() bool { return !e.Loaded() }

// Snapshot implements operator.Enumerator.
func (e *enumerator) Snapshot(dst [][]byte) ([][]byte, error) {
	if e.state.kind == noSplit {
		return dst, nil
	}
	return append(dst, e.state.encode()), nil
}

// Close implements operator.Enumerator.
func (e *enumerator) Close() error {
	if e.cancel != nil {
		e.cancel()
		e.done.Wait()
	}
	return nil
}
