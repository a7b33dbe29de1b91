package task

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// Records carry no source positions outside of a careful replay, so those that an unaligned
// checkpoint has stored have none. The restored channel takes the place of their source: its name is
// the split, and a record's number in it is the offset. Neither depends on the parallelism. The
// content is the stored record as JSON. It is rendered from the stored schema, so it has all fields,
// runs no code of the program, and is the same after an upgrade.
//
// Such a position holds for one checkpoint only. That is enough, because no barrier overtakes
// between the naming of a record and its skip, and after the skip no checkpoint copies the record.

// restoredSkipFilter is the skip filter of one restored channel. It is immutable, because
// checkpoints use it in the background.
type restoredSkipFilter struct {
	t        *Task
	from, to string // uids
	name     string
	schema   codec.Schema
	skips    []*metapb.SourceRecord
	careful  bool
	follows  []string // ids of the records on trial in earlier channels; see trial.go
	combined bool     // a record may be the aggregate of many, so none is named
}

// skipFilterOf returns the StoredChannel.SkipFilter for c, which belongs to an input of operator to.
func (t *Task) skipFilterOf(c *weirpb.RestoredChannel, to *instance, input int) exchange.SkipFilter {
	producer := to.plan.Inputs[input].From
	s := &restoredSkipFilter{
		t: t, from: c.State.FromUid, to: to.plan.Uid, name: c.Name, schema: c.State.RecordSchema,
		careful: t.careful != nil, combined: t.o.Program.Operators[producer].Combines,
	}
	for _, r := range t.o.Replay.GetSkips() {
		if r.InFlightTo != "" && r.Split == c.Name {
			s.skips = append(s.skips, r)
		}
	}
	if s.careful {
		s.follows = slices.Clone(t.careful.trials.follows)
		for _, r := range s.skips {
			t.careful.dropped(r)
		}
	}
	if c.Name == "" || !s.careful && len(s.skips) == 0 {
		return nil
	}
	return s.filter
}

// filter implements exchange.SkipFilter.
func (s *restoredSkipFilter) filter(p exchange.Piece, first int64) (_ exchange.Piece, traces []string, _ error) {
	if s.combined {
		return p, slices.Repeat([]string{combined}, p.Records()), nil
	}
	end := first + int64(p.Records())
	if !s.careful && !slices.ContainsFunc(s.skips, func(r *metapb.SourceRecord) bool { return first <= r.Offset && r.Offset < end }) {
		return p, nil, nil
	}
	var contents [][]byte
	records, err := p.Split(func(src []byte) (int, error) {
		v, n, err := s.schema.Show(src)
		if err != nil {
			return 0, err
		}
		content, err := json.Marshal(v)
		contents = append(contents, content)
		return n, err
	})
	if err != nil { // no record of it can have been named; if it is damaged, the gate reports that
		return p, nil, nil
	}
	for i, content := range contents {
		at := operator.Position{Split: s.name, Unit: "record", Offset: first + int64(i)}
		switch dropped, err := s.skip(at, content); {
		case err != nil:
			return nil, nil, err
		case dropped:
			records[i] = nil
		case s.careful:
			r := s.t.shownRecord(s.from, at, content)
			r.Split, r.InFlightTo, r.Follows = s.name, s.to, s.followsAt(at.Offset)
			traces = append(traces, poison.TraceOf(r))
		}
	}
	return p.Join(records), traces, nil
}

// followsAt returns the ids of the records on trial that precede the record at offset.
func (s *restoredSkipFilter) followsAt(offset int64) []string {
	ids := slices.Clone(s.follows)
	for _, r := range s.skips {
		if id := poison.ID(r); r.Offset < offset && s.t.o.Replay.OnTrial[id] != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

// traceOfNext returns the trace of the next record of b, given the one that it has brought.
func (c *careful) traceOfNext(b *openBatch, trace string) string {
	switch named := c.t.o.Replay.Named; {
	case b.Channel == exchange.Restored:
		if named != "" && named == poison.ID(poison.SourceOf(trace)) {
			c.t.passed = named
		}
		return cmp.Or(trace, inFlight)
	case len(c.trials.follows) > 0 && poison.Traced(trace): // it follows all restored records
		later := poison.SourceOf(trace)
		later.Follows = append(later.Follows, c.trials.follows...)
		return poison.TraceOf(later)
	}
	return cmp.Or(trace, untracked)
}

// skip reports whether the job skips the record, and stores it if so.
func (s *restoredSkipFilter) skip(at operator.Position, content []byte) (bool, error) {
	for _, want := range s.skips {
		if want.Offset == at.Offset && want.Digest == poison.Digest(content) {
			return true, s.t.keepSkipped(want, at, content)
		}
	}
	return false, nil
}
