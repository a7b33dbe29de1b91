package cdc

import "strings"

// This file reads version 1 of the splits, which has one table without partitions. Its facts include
// those of the server, the publication and the relation. format.go has the notation.
//
//	split           = version (1 byte) kind (1 byte) body
//	claimed, handed = nothing
//	rest, chunk     = origin chunk
//	assigned        = origin
//	pieces          = piece…
//	log             = origin end commit commit steps piece…
//	origin          = publication start [kind column subject value]

// onlyRelation stands for the source's relation in the pieces of a split without an origin.
const onlyRelation = 0

func (r *splitReader) version1(s *split) {
	oid := uint32(onlyRelation)
	switch s.kind {
	case restSplit, chunkSplit:
		oid = r.origin1(&s.origin)
		s.chunks = []chunk{r.chunk(oid)}
	case assignedSplit:
		r.origin1(&s.origin)
	case logSplit:
		oid = r.origin1(&s.origin)
		s.at = r.position()
		if steps := r.Uvarint(); steps > 0 {
			s.at.setSteps(oid, steps)
		}
	}
	for (s.kind == piecesSplit || s.kind == logSplit) && len(r.Rest) > 0 && !r.Bad {
		s.pieces = append(s.pieces, r.piece(oid))
	}
}

// origin1 reads o, and returns the OID of its table.
func (r *splitReader) origin1(o *origin) uint32 {
	o.publication = r.text()
	o.start = lsn(r.Uvarint())
	var facts []fact
	var only relation
	for _, f := range readList(r, r.fact) {
		switch f.subject {
		case "the server's system identifier and timeline":
			system, timeline, _ := strings.Cut(f.value, "/")
			o.server = server{system, uint64(oidOf(timeline))}
			continue
		case "the table's file":
			only.file = f.value
			continue
		case "the publication":
			f.subject = entrySubject
			o.revision.version, f.value, _ = strings.Cut(strings.TrimPrefix(f.value, "version "), ", entry ")
		case oidSubject:
			only.oid = oidOf(f.value)
		}
		facts = append(facts, f)
	}
	o.tables = []*tableOrigin{{facts: facts, relations: []relation{only}}}
	return only.oid
}
