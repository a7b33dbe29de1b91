package weir

import (
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file has the join of tables on any key. It takes the stages of viewjoin.go: a joinRouter for each
// table, a pairJoiner by the join key, and a joinResolver by the pair of the two rows' keys.
//
// NB: the names of the states and the fields of the structs below are persisted.

// Pair is the key of a row of JoinOn. Its fields Left and Right are the keys of the two joined rows.
type Pair[L, R comparable] = stream.Pair[L, R]

// JoinOn joins each row of left with each row of right that has an equal join key, like JOIN … ON. Any
// number of rows of both tables may have the same join key. If leftOn or rightOn returns false, the join
// key is NULL, and matches no row. This joins sales with the link table of films and their categories:
//
//	weir.JoinOn("categorized", sales, filmCategories,
//		func(_ int64, s Sale) (int64, bool) { return s.FilmID, true },
//		func(k FilmCategory, _ struct{}) (int64, bool) { return k.FilmID, true },
//		func(s Sale, _ struct{}) Sale { return s })
//
// If the join key is the key of right, Table.Join needs less state.
// Options: Named, Parallelism, Queryable.
func JoinOn[KL, KR, F comparable, L, R, U any](uid string, left *Table[KL, L], right *Table[KR, R],
	leftOn func(KL, L) (F, bool), rightOn func(KR, R) (F, bool), f func(L, R) U, opts ...Option,
) *Table[Pair[KL, KR], U] {
	e := left.changes.env
	id, o := e.view(uid, job.ViewJoinOn, left.changes.from, leftOn != nil && rightOn != nil && f != nil, opts)
	if !belongsTo(right, e) {
		return tableOf[Pair[KL, KR], U](e, e.refuse(id, o, errOtherProgram))
	}
	e.checkUnused(id.uid)
	o.view += columnsOf[U](e)

	lefts := routeRows(left, id, o, "left", leftOn, false)
	rights := routeRows(right, id, o, "right", rightOn, false)
	match, matchOptions := stage(id, o, "match")
	results := declareMatch(e, match, matchOptions, lefts, foreignKeyOf[KL, F, L], rights, foreignKeyOf[KR, F, R],
		func(s *Setup) CoProcessor[F, reference[KL, F, L], reference[KR, F, R], reference[Pair[KL, KR], F, U]] {
			return newPairJoiner[KL, KR, F](e, s, f)
		})
	return resolveRows[Pair[KL, KR], F, U](e, results, id, o)
}

// pairJoiner is the operator of a JoinOn that has the rows of both tables.
type pairJoiner[KL, KR, F comparable, L, R, U any] struct {
	lefts  *joinSide[KL, KR, F, L, R, reference[Pair[KL, KR], F, U]]
	rights *joinSide[KR, KL, F, R, L, reference[Pair[KL, KR], F, U]]
}

func newPairJoiner[KL, KR, F comparable, L, R, U any](e *Env, s *Setup, f func(L, R) U) *pairJoiner[KL, KR, F, L, R, U] {
	type result = reference[Pair[KL, KR], F, U]
	join := func(left reference[KL, F, L], right reference[KR, F, R]) result {
		r := result{Key: Pair[KL, KR]{Left: left.Key, Right: right.Key}, Foreign: left.Foreign, Removed: left.Removed || right.Removed}
		if !r.Removed {
			r.Row = f(left.Row, right.Row)
		}
		return r
	}
	backlog, joinKeys := joining.NewBacklog(s), keyCodec[F](e)
	lefts, rights := s.Map[KL, joinedRow[L]]("left", operator.OfRecords), s.Map[KR, joinedRow[R]]("right", operator.OfRecords)
	return &pairJoiner[KL, KR, F, L, R, U]{
		lefts: &joinSide[KL, KR, F, L, R, result]{
			backlog: backlog, joinKeys: joinKeys, keys: keyCodec[KL](e), rows: lefts, partners: rights, join: join,
		},
		rights: &joinSide[KR, KL, F, R, L, result]{
			backlog: backlog, joinKeys: joinKeys, keys: keyCodec[KR](e), rows: rights, partners: lefts, right: true,
			join: func(right reference[KR, F, R], left reference[KL, F, L]) result { return join(left, right) },
		},
	}
}

// ProcessLeft implements CoProcessor.
func (m *pairJoiner[KL, KR, F, L, R, U]) ProcessLeft(_ *Ctx[F], left reference[KL, F, L], out *Collector[reference[Pair[KL, KR], F, U]]) error {
	m.lefts.change(left, out)
	return nil
}

// ProcessRight implements CoProcessor.
func (m *pairJoiner[KL, KR, F, L, R, U]) ProcessRight(_ *Ctx[F], right reference[KR, F, R], out *Collector[reference[Pair[KL, KR], F, U]]) error {
	m.rights.change(right, out)
	return nil
}

// link implements linkExtender.
func (m *pairJoiner[KL, KR, F, L, R, U]) link(l *task.Linker, cursor *operator.KeyCursor[F], out *Collector[reference[Pair[KL, KR], F, U]]) {
	linkBacklog(l, m.lefts.backlog, m.lefts.joinKeys, cursor, func(on F, row joining.Row, step *joining.Step) (bool, error) {
		if row.Right {
			return m.rights.resume(on, row, step, out)
		}
		return m.lefts.resume(on, row, step, out)
	})
}

// joinedRow is a row in a pairJoiner. A removed row stays until its removal has reached all its
// partners. A partner that is removed meanwhile still finds the row, and so removes their result.
type joinedRow[V any] struct {
	Row     V
	Removed bool
}

// joinSide joins the rows of one table of a JoinOn, with keys K, with their partners, with keys KP.
type joinSide[K, KP, F comparable, V, P, B any] struct {
	backlog  *joining.Backlog
	right    bool
	joinKeys codec.Key[F]
	keys     codec.Key[K]
	rows     *Map[K, joinedRow[V]]
	partners *Map[KP, joinedRow[P]]
	join     func(reference[K, F, V], reference[KP, F, P]) B
}

// change stores or removes a row, and begins to join it.
func (s *joinSide[K, KP, F, V, P, B]) change(r reference[K, F, V], out *Collector[B]) {
	done := s.joinPartners(r, s.backlog.Begin(s.partners.Count()), out)
	if done && r.Removed {
		s.rows.Delete(r.Key)
		return
	}
	s.rows.Set(r.Key, joinedRow[V]{r.Row, r.Removed})
	if !done {
		row := backlogRow(s.joinKeys, r.Foreign)
		row.Right, row.Key = s.right, string(s.keys.Append(nil, r.Key))
		s.backlog.Add(row)
	}
}

func (s *joinSide[K, KP, F, V, P, B]) resume(on F, row joining.Row, step *joining.Step, out *Collector[B]) (done bool, err error) {
	key, err := decodeKey(s.keys, row.Key)
	if err != nil {
		return false, err
	}
	stored, ok := s.rows.Get(key)
	if !ok { // a later removal has reached all partners in one step
		return true, nil
	}
	done = s.joinPartners(reference[K, F, V]{Key: key, Foreign: on, Row: stored.Row, Removed: stored.Removed}, step, out)
	if done && stored.Removed && !s.backlog.Waiting(row) {
		s.rows.Delete(key)
	}
	return done, nil
}

func (s *joinSide[K, KP, F, V, P, B]) joinPartners(r reference[K, F, V], step *joining.Step, out *Collector[B]) (done bool) {
	for step.More() {
		key, partner, ok := table.NextEntry(s.partners, &step.Cursor)
		if !ok {
			return true
		}
		out.Emit(s.join(r, reference[KP, F, P]{Key: key, Foreign: r.Foreign, Row: partner.Row, Removed: partner.Removed}))
	}
	return false
}
