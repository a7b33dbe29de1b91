package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
)

const (
	// maxSuspects limits the lists of places and suspects. There is more than one suspect because
	// parallel subtasks may each have a poison record, and take turns in failing first.
	maxSuspects = 8
	// maxText limits the bytes of each of the users' data in a name, which is kept in the HA store.
	maxText = 4 << 10
	// longestWait limits the time after a restart for which a careful replay waits for a timed failure.
	longestWait = 10 * time.Minute
)

func (c *Core) failed(e Failed) {
	a, r := &c.attempts[e.Region], e.Record
	if a.ignored || a.failed || a.ended {
		return
	}
	a.failed = true
	if id := poison.ID(r.Source); e.Stale && (slices.ContainsFunc(e.Skips, func(s *metapb.Skip) bool { return idOf(s.Poison) == id }) ||
		slices.ContainsFunc(c.state.OnTrial, func(p *metapb.Poison) bool { return idOf(p) == id })) {
		c.emit(Excuse{}) // the attempt is older than the skip
		return
	}
	again := c.notePlace(r.Uid, e.Attempt) || c.state.Timed
	c.state.Counted, c.state.Hang = true, false
	if c.judgeTrials(r.Cleared, false); c.takeBack(r) {
		c.refuseSkip(doubtText)
		c.emit(Persist{})
		return
	}
	decode, panicked := r.Kind == metapb.FailedRecord_KIND_DECODE, r.Kind == metapb.FailedRecord_KIND_PANIC
	automatic := c.cfg.MaxPerHour > 0 && (decode || panicked && !e.Fatal)
	allowed := automatic && c.skipsInLastHour(e.Skips) < c.cfg.MaxPerHour
	agreed := a.careful && c.noteSuspect(r) && !e.Stale
	if (a.careful || again && !e.Fatal) && !decode && c.tryElsewhere(r.Uid, e.Attempt) {
		c.beginCareful(false, fmt.Sprintf("operator %q has failed", r.Uid))
		c.emit(Excuse{}, Persist{}) // a sick host counts as one failure
		return
	}
	if a.careful || decode {
		c.name(r, e.Attempt)
		c.emit(Explain{describe(r)})
	}
	c.setNotSkipped("")
	switch id := poison.ID(r.Source); {
	case !automatic, a.careful && r.Source == nil, decode && r.Source == nil:
	case poison.IsRest(r.Source.GetSplit()):
		c.refuseSkip("the record is not skipped automatically: it stands for the rest of a file")
	case SkipWarning(c.cfg.Plan, r.Source) != "":
		c.refuseSkip("the record is not skipped automatically: it is a change of a table, whose row would stay stale")
	case !decode && c.state.Doubt:
		c.refuseSkip(doubtText)
	case !decode && a.careful && c.followsUnproven(r, e.Skips):
		c.refuseSkip(unprovenText)
	case !allowed:
		c.refuseSkip(fmt.Sprintf("no record is skipped automatically: the limit of %d in an hour is reached "+
			"(restart-strategy.skip-records.max-per-hour)", c.cfg.MaxPerHour))
	case !decode && a.careful && c.skippedForState(r, e.Skips):
		c.refuseSkip("the record is not skipped automatically: one was skipped for the same operator and key " +
			"before, so the cause may be the key's state")
	case (decode || agreed) && !c.automatic[id].IsZero(): // a second skip would not work either
	case decode:
		c.automatic[id] = c.now
		c.emit(Skip{Poison: c.state.Named}, Excuse{})
		c.skipped(c.state.Named)
		return
	case agreed:
		c.beginTrial()
		return
	case c.excused < maxSuspects: // the restarts that find the record belong to its skip
		c.excused++
		c.emit(Excuse{})
		again = true
	}
	if again && !decode && !e.Fatal {
		c.beginCareful(false, fmt.Sprintf("operator %q has failed", r.Uid))
	}
	if c.state.Careful || decode {
		c.emit(Persist{})
	}
}

func (c *Core) workerEnded(e WorkerEnded) {
	hang := e.Kind == metapb.FailedRecord_KIND_HANG
	// A subtask that is slow to stop is not the cause of a restart, unless it has held up a
	// checkpoint.
	i := slices.IndexFunc(e.Attempts, func(x Attempt) bool {
		a := c.attempts[x.Region]
		return !a.ignored && !a.failed && !a.ended
	})
	if i < 0 || hang && !c.stalled {
		return
	}
	at, exclusive := e.Attempts[i], true
	for _, x := range e.Attempts {
		exclusive = exclusive && c.attempts[x.Region].exclusive
		// Workers without a record in work must not hide the one that has it.
		c.attempts[x.Region].ended = len(e.Records) > 0 || !c.attempts[x.Region].exclusive
	}
	again := c.notePlace("", at)
	c.state.Counted, c.state.Hang, c.probing = hang, hang, false
	// Stuck subtasks are known one by one. The end of a process needs a single record in work.
	known := hang && c.attempts[at.Region].careful || exclusive && len(e.Records) == 1
	switch {
	case (known || again && e.Kind != metapb.FailedRecord_KIND_UNSPECIFIED) && c.tryElsewhere("", at):
		c.emit(Excuse{})
		for _, r := range e.Records {
			c.noteSuspect(r)
		}
	case known:
		c.judge(e.Records, at)
	}
	if again || c.state.Careful || e.Kind != metapb.FailedRecord_KIND_UNSPECIFIED {
		c.beginCareful(true, "a worker has ended")
		c.emit(Persist{})
	}
}

// judge names the first of the records at which an earlier careful attempt has failed, too.
func (c *Core) judge(records []*metapb.FailedRecord, at Attempt) {
	earlier := slices.Clone(c.state.Suspects)
	for _, r := range records {
		c.noteSuspect(r)
	}
	i := slices.IndexFunc(records, func(r *metapb.FailedRecord) bool { return slices.Contains(earlier, identity(r)) })
	if i >= 0 {
		c.name(records[i], at)
	} else if old := c.state.Named; len(records) > 0 && old != nil && int(old.Region) == at.Region {
		c.state.Named = nil
		c.emit(Report{"the named record is withdrawn: the job has failed elsewhere"})
	}
}

// notePlace notes where and when an attempt has failed, and reports whether a recent one has failed
// at the same place.
func (c *Core) notePlace(place string, at Attempt) (again bool) {
	s, ran := c.state, time.Duration(0)
	if !at.Running.IsZero() {
		ran = c.now.Sub(at.Running)
	}
	c.failedAt = c.now
	s.SpanMs = min(ran, c.now.Sub(c.checkpointed)).Milliseconds()
	// The cause may be in state and wait for some time after each restart, as the records in a join wait
	// until a quiet input counts as idle. Checkpoints in between don't bring such a failure nearer.
	before := time.Duration(s.RanMs) * time.Millisecond
	s.Timed = s.Careful && s.Timed || place == s.LastPlace && before > 0 && c.checkpointed.After(at.Running) &&
		ran <= longestWait && (ran-before).Abs() <= before/8+time.Second
	s.LastPlace, s.RanMs = place, ran.Milliseconds()
	s.Hosts = slices.DeleteFunc(s.Hosts, func(f *metapb.Diagnosis_HostFailure) bool {
		return !slices.Contains(s.Places, f.Place) || f.Place == place && f.Host == at.Host
	})
	s.Hosts = append(s.Hosts[max(0, len(s.Hosts)-2*maxSuspects+1):], &metapb.Diagnosis_HostFailure{Place: place, Host: at.Host})
	return remember(&s.Places, place)
}

// tryElsewhere moves the job if it has failed at a place on one host only, and reports whether it does.
// No record is named then. The limit of excuses ends the tries if the move does not happen.
func (c *Core) tryElsewhere(place string, at Attempt) bool {
	elsewhere := slices.ContainsFunc(c.state.Hosts, func(f *metapb.Diagnosis_HostFailure) bool {
		return f.Place == place && f.Host != at.Host
	})
	if elsewhere || !at.Movable || c.excused >= maxSuspects {
		return false
	}
	c.excused++
	c.emit(Report{"the job has failed only on host " + at.Host + ", and tries another one before it blames a record"},
		TryElsewhere{at.TaskManager})
	return true
}

// noteSuspect notes the record at which a careful attempt has failed, and reports whether an
// earlier one has failed there in the same way.
func (c *Core) noteSuspect(r *metapb.FailedRecord) (agreed bool) {
	return remember(&c.state.Suspects, identity(r))
}

// identity returns a hash that is the same for failures at the same record.
func identity(r *metapb.FailedRecord) uint64 {
	which := fmt.Sprintf("%q %q", r.Key, r.Untraced)
	if r.Source != nil {
		which = poison.ID(r.Source)
	}
	return poison.Digest(fmt.Appendf(nil, "%q %d %s", r.Uid, r.Kind, which))
}

// remember adds v to a bounded list, and reports whether the list already had it.
func remember[T comparable](list *[]T, v T) bool {
	if slices.Contains(*list, v) {
		return true
	}
	*list = append((*list)[max(0, len(*list)-maxSuspects+1):], v)
	return false
}

func (c *Core) beginCareful(exclusive bool, why string) {
	if !c.state.Careful {
		c.emit(Report{"the job replays its input carefully, to find the record that it fails at: " + why})
	}
	c.state.Careful, c.state.Exclusive = true, c.state.Exclusive || exclusive
}

// name makes r the named record. A name in another region stays, or else two failing regions would
// replace each other's name before a user can act on it.
func (c *Core) name(r *metapb.FailedRecord, at Attempt) {
	old, skippable := c.state.Named, r.Kind == metapb.FailedRecord_KIND_DECODE ||
		r.Kind == metapb.FailedRecord_KIND_PANIC && c.cfg.MaxPerHour > 0
	if old != nil && (identity(old.Record) == identity(r) && proto.Equal(old.Record.Timer, r.Timer) ||
		int(old.Region) != at.Region && !skippable) {
		return
	}
	state := c.stateOf(r)
	r = proto.CloneOf(r)
	r.Key, r.Value, r.Cleared = shorten(r.Key), shorten(r.Value), nil
	if s := r.Source; s != nil {
		s.Content = s.Content[:min(len(s.Content), maxText)]
	}
	c.state.Named = &metapb.Poison{
		Record: r, FoundAtMs: c.now.UnixMilli(), Restarts: uint32(at.Restarts), Region: uint32(at.Region),
		State: state, NotSkipped: new(""),
	}
	c.emit(Report{describe(r)})
}

// refuseSkip tells the user why the failure does not lead to an automatic skip.
func (c *Core) refuseSkip(why string) {
	c.setNotSkipped(why)
	c.emit(Explain{why})
}

func (c *Core) setNotSkipped(why string) {
	if p := c.state.Named; p != nil && p.GetNotSkipped() != why {
		c.state.Named = proto.CloneOf(p) // an effect may still refer to p
		c.state.Named.NotSkipped = &why
	}
}

func shorten(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxText)], "") }

// describe returns a line about r without the users' data.
func describe(r *metapb.FailedRecord) string {
	if r.Source == nil {
		return fmt.Sprintf("the failure of operator %q can't be traced to one source record: %s", r.Uid, r.Untraced)
	}
	return fmt.Sprintf("operator %q fails at %s", r.Uid, Describe(r.Source))
}

// Describe returns the id, the source and the position of a record for a message.
func Describe(s *metapb.SourceRecord) string {
	return fmt.Sprintf("record %s of source %q (%q)", poison.ID(s), s.Source, position(s))
}

// stateOf returns the Poison.state of a failure.
func (c *Core) stateOf(r *metapb.FailedRecord) uint64 {
	if !c.cfg.Stateful[r.Uid] || r.Kind == metapb.FailedRecord_KIND_DECODE {
		return 0
	}
	return poison.Digest(fmt.Appendf(nil, "%q %q", r.Uid, r.Key)) | 1
}

// skippedForState reports whether a record was skipped for a failure that the same state may have
// caused. Bad state makes each later record of its key fail, and these may be any number of
// checkpoints apart, so an earlier skip counts regardless of its age.
func (c *Core) skippedForState(r *metapb.FailedRecord, skips []*metapb.Skip) bool {
	state := c.stateOf(r)
	return state != 0 && (slices.ContainsFunc(skips, func(s *metapb.Skip) bool { return s.Poison.State == state }) ||
		slices.ContainsFunc(c.state.OnTrial, func(p *metapb.Poison) bool { return p.State == state }))
}

// skipsInLastHour counts the automatic skips of the last hour, and those on trial.
func (c *Core) skipsInLastHour(persisted []*metapb.Skip) int {
	since := c.now.Add(-time.Hour)
	maps.DeleteFunc(c.automatic, func(_ string, at time.Time) bool { return !at.After(since) })
	n := len(c.automatic)
	for _, s := range persisted {
		if s.Automatic && s.SkippedAtMs > since.UnixMilli() && c.automatic[idOf(s.Poison)].IsZero() {
			n++
		}
	}
	for _, p := range c.state.OnTrial {
		if c.automatic[idOf(p)].IsZero() {
			n++
		}
	}
	return n
}
