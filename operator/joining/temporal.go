package joining

import (
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
)

// NoVersionCounter counts records that an inner temporal join has dropped, because their key had no
// version at their time.
const NoVersionCounter = "weir.records-without-version"

// Version is the value of a key from the time At on.
type Version[T any] struct {
	At    int64
	Value T
}

// Temporal is the operator for joins with the version that was valid at a record's time.
// Records wait until the watermark has reached their time, because then all versions up to
// it are known.
type Temporal[K comparable, L, R, U any] struct {
	rt        *operator.Runtime
	outer     bool
	result    Result[L, R, U]
	late      func(L)
	dropped   *operator.Counter
	noVersion *operator.Counter

	pending  *table.PaneList[L]
	versions *table.Panes[R]
	current  *table.Value[Version[R]]
	scratch  []L
}

// NewTemporal returns the operator for temporal joins. outer makes it also emit records
// without a version. late gets late records; if it is nil, they are dropped and counted.
func NewTemporal[K comparable, L, R, U any](s *operator.Setup, outer bool, result Result[L, R, U], late func(L)) *Temporal[K, L, R, U] {
	return &Temporal[K, L, R, U]{
		rt: s.Runtime(), outer: outer, result: result, late: late, dropped: s.Counter(LateCounter),
		noVersion: s.Counter(NoVersionCounter),
		pending:   s.PaneList[L](operator.PendingState),
		versions:  s.Panes[R](operator.VersionsState, operator.OfRecords),
		current:   s.Value[Version[R]](operator.CurrentState, operator.OfRecords),
	}
}

// ProcessLeft stores a record until the watermark has reached its time.
func (o *Temporal[K, L, R, U]) ProcessLeft(c *operator.Ctx[K], v L, out *operator.Collector[U]) error {
	at, late, err := timeOf(o.rt)
	switch {
	case err != nil:
		return err
	case late:
		drop(o.late, o.dropped, v)
	case at <= o.rt.Watermark: // the versions up to its time are known
		now, ok := o.current.Get()
		o.join(v, at, now, ok, out)
	case o.pending.Append(at, v):
		c.TimerAtMillis(at)
	}
	return nil
}

// ProcessRight stores a version until the watermark has reached its time. A late version
// becomes the current one immediately, unless there is a newer one.
func (o *Temporal[K, L, R, U]) ProcessRight(c *operator.Ctx[K], v R, _ *operator.Collector[U]) error {
	at, _, err := timeOf(o.rt)
	switch {
	case err != nil:
		return err
	case o.rt.Time <= o.rt.Watermark:
		o.become(Version[R]{at, v})
	default:
		o.versions.Set(at, v)
		c.TimerAtMillis(at)
	}
	return nil
}

// become makes v the current version, unless the current one is newer.
func (o *Temporal[K, L, R, U]) become(v Version[R]) {
	if now, ok := o.current.Get(); !ok || now.At <= v.At {
		o.current.Set(v)
	}
}

// OnTimer makes the version of the timer's time the current one, and joins the records of
// that time with it.
func (o *Temporal[K, L, R, U]) OnTimer(c *operator.Ctx[K], out *operator.Collector[U]) error {
	at := c.Millis()
	if v, ok := o.versions.Get(at); ok {
		o.versions.Clear(at)
		o.become(Version[R]{at, v})
	}
	o.scratch = o.pending.Get(o.scratch[:0], at)
	if len(o.scratch) == 0 {
		return nil
	}
	o.pending.Clear(at)
	now, ok := o.current.Get()
	for _, v := range o.scratch {
		o.rt.Time = at
		o.join(v, at, now, ok, out)
	}
	clear(o.scratch)
	return nil
}

// join emits the result for a record with the time at. ok tells whether now is a version. If that is
// newer than the record, the watermark has gone back, as it does when a source is moved in a
// snapshot. The record's own version is gone then, so the record is late.
func (o *Temporal[K, L, R, U]) join(v L, at int64, now Version[R], ok bool, out *operator.Collector[U]) {
	switch {
	case ok && now.At > at:
		drop(o.late, o.dropped, v)
	case ok || o.outer:
		out.Emit(o.result(v, now.Value, ok))
	default:
		o.noVersion.Inc()
	}
}
