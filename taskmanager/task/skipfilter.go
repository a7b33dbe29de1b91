package task

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// skipFilter implements operator.Screen. It drops the records that the job skips, and in a
// careful replay it finds the trace of each record of a poll.
type skipFilter struct {
	t      *Task
	source *operator.SourceContext
	skips  map[string][]*metapb.SourceRecord // by split, sorted by offset
	polled func() int                        // number of records that the reader has appended

	split, shown string // the split of the last call of from, and its name in skips

	// Of the present poll of a careful replay.
	traces []string // of the records that the reader had appended at the last call of Skip
	trace  string   // of the records that it appends now
	unused bool     // an earlier call of Skip has led to no record
}

func newSkipFilter(t *Task, source *operator.SourceContext) *skipFilter {
	s := &skipFilter{t: t, source: source, skips: map[string][]*metapb.SourceRecord{}}
	for _, r := range t.o.Replay.GetSkips() {
		if r.Source == source.UID && r.InFlightTo == "" {
			split := t.o.Redact(r.Split) // an earlier release has stored it with its secrets
			s.skips[split] = append(s.skips[split], r)
		}
	}
	for _, skips := range s.skips {
		slices.SortFunc(skips, func(a, b *metapb.SourceRecord) int { return cmp.Compare(a.Offset, b.Offset) })
	}
	s.install()
	return s
}

// install sets SourceContext.Screen for the present mode.
func (s *skipFilter) install() {
	s.source.Screen = nil
	if s.t.careful != nil || len(s.skips) > 0 {
		s.source.Screen = s
	}
}

// from returns the skips in a split from an offset on.
func (s *skipFilter) from(split string, offset int64) []*metapb.SourceRecord {
	if split != s.split {
		s.split, s.shown = split, poison.Text(s.t.o.Redact(split))
	}
	skips := s.skips[s.shown]
	i, _ := slices.BinarySearchFunc(skips, offset, func(r *metapb.SourceRecord, offset int64) int {
		return cmp.Compare(r.Offset, offset)
	})
	return skips[i:]
}

// Wants implements operator.Screen.
func (s *skipFilter) Wants(split string, first, last int64) bool {
	skips := s.from(split, first)
	return s.t.careful != nil || len(skips) > 0 && skips[0].Offset <= last
}

// sourceRecord describes a record with at most limit bytes of its content, which it does not copy.
func sourceRecord(uid string, at operator.Position, raw []byte, limit int) *metapb.SourceRecord {
	return &metapb.SourceRecord{
		Source: uid, Split: poison.Text(at.Split), Unit: poison.Text(at.Unit), Offset: at.Offset, Line: at.Line,
		Digest: poison.Digest(raw), Size: uint64(len(raw)), Content: raw[:min(len(raw), limit)],
	}
}

// shownRecord describes a record for the report of a failure: with the beginning of its content, and
// without secrets.
func (t *Task) shownRecord(uid string, at operator.Position, raw []byte) *metapb.SourceRecord {
	at.Split = t.o.Redact(at.Split)
	r := sourceRecord(uid, at, raw, 2*poison.MaxContent) // a secret may reach beyond the limit
	content := t.o.Redact(string(r.Content))
	r.Content = []byte(content[:min(len(content), poison.MaxContent)])
	return r
}

// skip reports whether the job skips the record, and stores it if so. If that fails, so does the
// attempt, before a snapshot can have the position behind the record.
func (s *skipFilter) skip(at operator.Position, raw []byte) bool {
	changed := false
	for _, want := range s.from(at.Split, at.Offset) {
		if want.Offset != at.Offset {
			break
		}
		if want.Unit != poison.Text(at.Unit) {
			continue
		}
		if changed = poison.Digest(raw) != want.Digest; changed {
			continue
		}
		s.t.doing(0, "") // the store is not code of the program
		s.t.rt.Fail(s.t.keepSkipped(want, at, raw))
		s.t.doing(0, inPoll)
		if c := s.t.careful; c != nil {
			c.dropped(want)
		}
		return true
	}
	if changed {
		s.t.rt.Log.Warn("a record is not skipped, because it differs from the one that was at its position", "position", at.String())
	}
	return false
}

// keepSkipped stores the record of the skip want, which must not be dropped before that. It may be
// called from any goroutine.
func (t *Task) keepSkipped(want *metapb.SourceRecord, at operator.Position, raw []byte) error {
	r := sourceRecord(want.Source, at, raw, len(raw))
	r.Split, r.InFlightTo = want.Split, want.InFlightTo
	r.Line = cmp.Or(r.Line, want.Line) // only a careful replay counts lines
	if err := t.storeSkipped(r); err != nil {
		// It is not wrapped, or a missing folder would count as damage of the restored checkpoint.
		return fmt.Errorf("skip the record at %v: %v; it is not dropped until it can be stored", at, err)
	}
	t.rt.Log.Warn("skipped a record", "position", at.String(), "id", poison.ID(r))
	return nil
}

func (t *Task) storeSkipped(r *metapb.SourceRecord) error {
	dir := t.o.Replay.SkippedDir
	if dir == "" {
		return errors.New("the job has no folder for skipped records")
	}
	store, err := objstore.OpenShared(dir) // a folder that only this host has would hide the record
	if err != nil {
		return err
	}
	return errors.Join(poison.Write(t.rt.Context, store, r), objstore.Close(store))
}

// beginPoll is called before each poll of a careful replay.
func (s *skipFilter) beginPoll() { s.traces, s.trace, s.unused = s.traces[:0], noPositions, false }

// Skip implements operator.Screen.
func (s *skipFilter) Skip(at operator.Position, raw []byte) bool {
	if s.t.careful == nil {
		return s.skip(at, raw)
	}
	s.assign()
	if s.trace = noPositions; s.skip(at, raw) {
		return true
	}
	r := s.t.shownRecord(s.source.UID, at, raw)
	if named := s.t.o.Replay.Named; named != "" && named == poison.ID(r) {
		s.t.passed = named
	}
	r.Follows = s.t.careful.trials.follows
	s.trace = poison.TraceOf(r)
	s.t.careful.set(work{Work: poison.Work{UID: s.source.UID, Trace: s.trace}})
	return false
}

// assign gives the present trace to the records that the reader has appended since the last call. A
// source record may lead to any number of them. But if several follow one that has led to none, the
// reader may have called Skip for all records before it has decoded the first.
func (s *skipFilter) assign() {
	n, trace := s.polled(), s.trace
	if s.unused && n > len(s.traces)+1 {
		trace = noPositions
	}
	s.unused = s.unused || n == len(s.traces) && poison.Traced(trace)
	for len(s.traces) < n {
		s.traces = append(s.traces, trace)
	}
}
