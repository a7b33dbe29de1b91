package weir

import (
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file has the join of tables by a foreign key. It takes three keyed operators:
//
//  1. joinRouter, by the left key, sends each row to its foreign key, and removes it from the one before.
//  2. foreignKeyJoiner, by the foreign key, joins the left rows with the right row, in steps if they
//     are many.
//  3. joinResolver, by the left key, chooses among the results. When a foreign key changes, the
//     joiners of the old and the new key send results for the same row, which arrive in any order.
//
// NB: the names of the states and the fields of the structs below are persisted.

// Join joins each row of t with the row of right that has the key on(key, row), like JOIN. The result
// has the keys of t. If on returns false, the foreign key is NULL, and matches no row.
// JoinOn joins tables on any other key.
func (t *Table[K, V]) Join[F comparable, R, U any](uid string, right *Table[F, R], on func(K, V) (F, bool),
	f func(V, R) U, opts ...Option,
) *Table[K, U] {
	return joinByKey(uid, job.ViewJoin, t, right, on, always(f), opts)
}

// LeftJoin is Join that also has the rows without a match, with met false, like LEFT JOIN.
func (t *Table[K, V]) LeftJoin[F comparable, R, U any](uid string, right *Table[F, R], on func(K, V) (F, bool),
	f func(left V, right R, met bool) U, opts ...Option,
) *Table[K, U] {
	return joinByKey(uid, job.ViewLeftJoin, t, right, on, f, opts)
}

func joinByKey[K, F comparable, V, R, U any](uid, view string, left *Table[K, V], right *Table[F, R],
	on func(K, V) (F, bool), f func(V, R, bool) U, opts []Option,
) *Table[K, U] {
	e := left.changes.env
	id, o := e.view(uid, view, left.changes.from, on != nil && f != nil, opts)
	if !belongsTo(right, e) {
		return tableOf[K, U](e, e.refuse(id, o, errOtherProgram))
	}
	e.checkUnused(id.uid)
	outer := view == job.ViewLeftJoin
	o.view += columnsOf[U](e)

	lefts := routeRows(left, id, o, "route", on, outer)
	match, matchOptions := stage(id, o, "match")
	results := declareMatch(e, match, matchOptions, lefts, foreignKeyOf[K, F, V], right.changes.from, keyOfChange[F, R],
		func(s *Setup) CoProcessor[F, reference[K, F, V], Change[F, R], reference[K, F, U]] {
			return &foreignKeyJoiner[K, F, V, R, U]{
				lefts: s.Map[K, V]("left", operator.OfRecords), right: s.Value[R]("right", operator.OfRecords), backlog: joining.NewBacklog(s), keys: keyCodec[F](e), f: f, outer: outer,
			}
		})
	return resolveRows[K, F, U](e, results, id, o)
}

// belongsTo reports whether t is a table of e.
func belongsTo[K comparable, V any](t *Table[K, V], e *Env) bool {
	return t != nil && t.changes != nil && t.changes.env == e
}

// routeRows declares a joinRouter as the stage of a join with that name. It emits references.
func routeRows[K, F comparable, V any](rows *Table[K, V], id identity, o options, name string, on func(K, V) (F, bool), outer bool) []upstream {
	e := rows.changes.env
	id, o = stage(id, o, name)
	return declareStage(e, id, o, rows.changes.from, keyOfChange[K, V], func(s *Setup) Processor[K, Change[K, V], reference[K, F, V]] {
		return &joinRouter[K, F, V]{sent: s.Value[F]("foreign-keys"), same: sameKeys[F](e), on: on, outer: outer}
	})
}

// resolveRows declares the joinResolver of a join, which gets the references that its joiner emits.
func resolveRows[K, F comparable, U any](e *Env, results []upstream, id identity, o options) *Table[K, U] {
	byKey := func(r reference[K, F, U]) K { return r.Key }
	return tableOf[K, U](e, declareStage(e, id, o, results, byKey, func(s *Setup) Processor[K, reference[K, F, U], Change[K, U]] {
		return &joinResolver[K, F, U]{
			rows: declareRows[U](s, o), candidates: s.Value[candidates[F, U]]("candidates", operator.OfRecords), same: sameKeys[F](e),
		}
	}))
}

// reference is a row, or its result, under a foreign key or another join key.
type reference[K, F comparable, V any] struct {
	Key     K
	Foreign F // the zero value if Null is set
	Row     V
	Removed bool
	Null    bool
}

func foreignKeyOf[K, F comparable, V any](r reference[K, F, V]) F { return r.Foreign }

// joinRouter is the first operator of a join.
type joinRouter[K, F comparable, V any] struct {
	sent  *Value[F]
	same  func(a, b F) bool
	on    func(K, V) (F, bool)
	outer bool
}

// Process implements Processor.
func (r *joinRouter[K, F, V]) Process(_ *Ctx[K], c Change[K, V], out *Collector[reference[K, F, V]]) error {
	next := reference[K, F, V]{Key: c.Key, Row: c.Row}
	if c.Kind != Delete {
		foreign, ok := r.on(c.Key, c.Row)
		next.Null = !ok
		if ok {
			next.Foreign = foreign
		}
	}
	sends := c.Kind != Delete && (!next.Null || r.outer)
	if sends {
		out.Emit(next)
	}
	old, had := r.sent.Get()
	switch {
	case sends && had && r.same(old, next.Foreign):
		return nil
	case sends:
		r.sent.Set(next.Foreign)
	case had:
		r.sent.Clear()
	}
	if had {
		out.Emit(reference[K, F, V]{Key: c.Key, Foreign: old, Removed: true})
	}
	return nil
}

// foreignKeyJoiner is the second operator of a join.
type foreignKeyJoiner[K, F comparable, V, R, U any] struct {
	lefts   *Map[K, V]
	right   *Value[R]
	backlog *joining.Backlog
	keys    codec.Key[F]
	f       func(V, R, bool) U
	outer   bool
}

// ProcessLeft implements CoProcessor.
func (m *foreignKeyJoiner[K, F, V, R, U]) ProcessLeft(_ *Ctx[F], left reference[K, F, V], out *Collector[reference[K, F, U]]) error {
	var right R
	var met bool
	if left.Removed || left.Null {
		m.lefts.Delete(left.Key)
	} else {
		m.lefts.Set(left.Key, left.Row)
		right, met = m.right.Get()
	}
	out.Emit(m.join(left, right, met))
	return nil
}

// ProcessRight implements CoProcessor.
func (m *foreignKeyJoiner[K, F, V, R, U]) ProcessRight(_ *Ctx[F], c Change[F, R], out *Collector[reference[K, F, U]]) error {
	met := c.Kind != Delete
	if met {
		m.right.Set(c.Row)
	} else if _, had := m.right.Get(); had {
		m.right.Clear()
		c.Row = *new(R) // a source may have left the old row there
	} else {
		return nil
	}
	if !m.joinLefts(c.Key, c.Row, met, m.backlog.Begin(m.lefts.Count()), out) {
		m.backlog.Add(backlogRow(m.keys, c.Key))
	}
	return nil
}

// link implements linkExtender.
func (m *foreignKeyJoiner[K, F, V, R, U]) link(l *task.Linker, cursor *operator.KeyCursor[F], out *Collector[reference[K, F, U]]) {
	linkBacklog(l, m.backlog, m.keys, cursor, func(foreign F, _ joining.Row, step *joining.Step) (bool, error) {
		right, met := m.right.Get()
		return m.joinLefts(foreign, right, met, step, out), nil
	})
}

func (m *foreignKeyJoiner[K, F, V, R, U]) joinLefts(foreign F, right R, met bool, step *joining.Step, out *Collector[reference[K, F, U]]) (done bool) {
	for step.More() {
		key, row, ok := table.NextEntry(m.lefts, &step.Cursor)
		if !ok {
			return true
		}
		out.Emit(m.join(reference[K, F, V]{Key: key, Foreign: foreign, Row: row}, right, met))
	}
	return false
}

func (m *foreignKeyJoiner[K, F, V, R, U]) join(left reference[K, F, V], right R, met bool) reference[K, F, U] {
	result := reference[K, F, U]{Key: left.Key, Foreign: left.Foreign, Removed: left.Removed || !met && !m.outer}
	if !result.Removed {
		result.Row = m.f(left.Row, right, met)
	}
	return result
}

// candidates has the results of a left key that no joiner has removed yet. In the end one is left,
// or none.
type candidates[F comparable, U any] struct {
	Shown  F                 // the foreign key of the last to arrive, which is the key's row
	Hidden []candidate[F, U] // in the order of their arrival
}

type candidate[F comparable, U any] struct {
	Foreign F
	Row     U
}

// joinResolver is the third operator of a join.
type joinResolver[K, F comparable, U any] struct {
	rows       *Value[U]
	candidates *Value[candidates[F, U]]
	same       func(a, b F) bool
}

// Process implements Processor.
func (s *joinResolver[K, F, U]) Process(_ *Ctx[K], r reference[K, F, U], out *Collector[Change[K, U]]) error {
	all, had := s.candidates.Get()
	shown := had && s.same(all.Shown, r.Foreign)
	hidden := slices.DeleteFunc(all.Hidden, func(c candidate[F, U]) bool { return s.same(c.Foreign, r.Foreign) })
	switch {
	case !r.Removed && shown:
	case !r.Removed:
		if had {
			row, _ := s.rows.Get()
			hidden = append(hidden, candidate[F, U]{all.Shown, row})
		}
		s.candidates.Set(candidates[F, U]{r.Foreign, hidden})
	case !shown:
		if len(hidden) < len(all.Hidden) {
			s.candidates.Set(candidates[F, U]{all.Shown, hidden})
		}
		return nil
	case len(hidden) > 0:
		last := hidden[len(hidden)-1]
		s.candidates.Set(candidates[F, U]{last.Foreign, hidden[:len(hidden)-1]})
		r.Row = last.Row
	default:
		s.candidates.Clear()
		s.rows.Clear()
		out.Emit(Change[K, U]{Kind: Delete, Key: r.Key})
		return nil
	}
	s.rows.Set(r.Row)
	out.Emit(upsert(r.Key, r.Row, had))
	return nil
}
