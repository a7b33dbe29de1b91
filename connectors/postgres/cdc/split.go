package cdc

import "slices"

type splitKind uint8

// NB: persisted; never renumber. The kinds are also the stages of the enumerator.
const (
	noSplit       splitKind = 0
	claimedSplit  splitKind = 1 // the enumerator may create the slot
	restSplit     splitKind = 2 // the enumerator has not assigned the keys of chunks yet
	assignedSplit splitKind = 3 // the enumerator has assigned all chunks
	chunkSplit    splitKind = 4 // a reader loads one chunk; the origin has only its relation
	piecesSplit   splitKind = 5 // what a reader has loaded, without an origin; also the result of the phase
	logSplit      splitKind = 6 // a reader loads chunks, if there are any, and reads the log
	handedSplit   splitKind = 7 // the enumerator has assigned the log
)

// split is the state of the enumerator, or a part of that of a reader. Goroutines share copies of a
// split, so after its restore they replace its slices and maps, and never modify them.
type split struct {
	kind   splitKind
	origin origin
	at     position
	chunks []chunk // that are still to be loaded, in this order
	pieces []piece // of the chunks; the log keeps them until it has passed the end of the load
	// removed has the tables that earlier programs have read, until their next load begins.
	removed []string
}

// chunk is the range of a relation's keys with from < key ≤ until. part is the number of its next piece.
type chunk struct {
	relation     uint32
	number, part uint64
	from, until  key
}

// after returns what s becomes with a piece of its first chunk.
func (s split) after(p piece) split {
	c := s.chunks[0]
	c.part = p.part + 1
	c.from = p.until
	s.chunks = s.chunks[1:]
	if !p.last {
		s.chunks = slices.Concat([]chunk{c}, s.chunks)
	}
	s.pieces = append(slices.Clip(s.pieces), p)
	return s
}

// loaded reports whether the log has passed the end of all loads.
func (s *split) loaded() bool {
	return len(s.chunks) == 0 && len(s.pieces) == 0 &&
		!slices.ContainsFunc(s.origin.tables, func(t *tableOrigin) bool { return !t.begun() })
}

// beginLoad adds leaves of t to the origin, and a chunk with all keys for each.
func (s *split) beginLoad(t *table, leaves []*leaf, since lsn) {
	old := s.origin.named(t.name)
	next := &tableOrigin{t.name, t.facts(), slices.Clip(old.relations)}
	s.chunks = slices.Clip(s.chunks)
	for _, l := range leaves {
		r := l.relation
		r.since = since
		next.relations = append(next.relations, r)
		s.chunks = append(s.chunks, chunk{relation: r.oid})
	}
	s.origin.tables = slices.Clone(s.origin.tables)
	s.origin.tables[slices.Index(s.origin.tables, old)] = next
}
