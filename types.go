package weir

import (
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
)

// The types below are aliases, so that a job needs to import only weir. go doc does not list the
// methods of an alias: each comment links to the type that has them.

// Setup declares an operator's state, results and metrics in its factory. Its methods are those of
// [operator.Setup].
type Setup = operator.Setup

// Ctx gives a keyed operator the key and time of the current record, and the timers of its key.
// The methods that most operators use are:
//
//	Key() K
//	Time() (at time.Time, ok bool)
//	Watermark() time.Time
//	TimerAt(at time.Time)
//	DeleteTimer(at time.Time)
//	ProcessingTime() time.Time
//	ProcessingTimerAt(at time.Time)
//	DeleteProcessingTimer(at time.Time)
//	Timer() (at time.Time, d operator.TimeDomain)
//	Log() *slog.Logger
//
// [operator.Ctx] describes all of them:
//
//	go doc github.com/weirstream/weir/operator.Ctx
type Ctx[K any] = operator.Ctx[K]

// Collector emits the records of an operator with Emit(v T). Its method Time returns the event time
// of the current record. See [operator.Collector].
type Collector[T any] = operator.Collector[T]

// Source reads the records of a stream. The packages below connectors have ready ones; to write
// one, see [operator.Source].
type Source[T any] = operator.Source[T]

// Sink writes the records of a stream. See [operator.Sink].
type Sink[T any] = operator.Sink[T]

// Writer writes the records of one sink subtask. See [operator.Writer].
type Writer[T any] = operator.Writer[T]

// OperatorList is a list in the state of a subtask: a split list or a union list. Its methods are
// Get, Set and Append of [operator.OperatorList].
type OperatorList[E any] = operator.OperatorList[E]

// Sum and Text are named results of the job. See [operator.Sum] and [operator.Text].
type (
	Sum  = operator.Sum
	Text = operator.Text
)

// Counter, Gauge and Histogram are metrics of an operator. See [operator.Counter],
// [operator.Gauge] and [operator.Histogram].
type (
	Counter   = operator.Counter
	Gauge     = operator.Gauge
	Histogram = operator.Histogram
)

// Value is keyed state that holds one value for each key. Its methods act on the current key:
//
//	Get() (x V, ok bool)
//	Set(x V)
//	Update(f func(x V, ok bool) V)
//	Clear()
//
// [table.Value] describes them:
//
//	go doc github.com/weirstream/weir/statebackend/table.Value
type Value[V any] = table.Value[V]

// List is keyed state that holds a list for each key. Its methods act on the current key:
//
//	Append(es ...V)
//	Replace(es []V)
//	All() iter.Seq[V]
//	Len() int
//	Clear()
//
// [table.List] describes them:
//
//	go doc github.com/weirstream/weir/statebackend/table.List
type List[V any] = table.List[V]

// Map is keyed state that holds a map for each key. Its methods act on the map of the current key:
//
//	Get(k K) (x V, ok bool)
//	Set(k K, x V)
//	Update(k K, f func(x V, ok bool) V)
//	Delete(k K)
//	All() iter.Seq2[K, V]
//	Len() int
//	Clear()
//
// [table.Map] describes them:
//
//	go doc github.com/weirstream/weir/statebackend/table.Map
type Map[K comparable, V any] = table.Map[K, V]

// Reducing is keyed state that combines the values added to it into one of the same type. Its
// methods are Add, Get and Clear of [operator.Reducing].
type Reducing[V any] = operator.Reducing[V]

// Aggregating is keyed state that adds values to an accumulator. Its methods are Add, Get and Clear
// of [operator.Aggregating].
type Aggregating[T, A, R any] = operator.Aggregating[T, A, R]

// StateOption configures a keyed state where it is declared: [TTL], [Queryable].
type StateOption = operator.StateOption

// Rules of a TTL.
const (
	// OnRead makes reading an entry extend its life as writing does.
	OnRead = operator.OnRead
	// UntilCleaned makes expired entries visible until they have been cleaned up.
	UntilCleaned = operator.UntilCleaned
)

// Queryable lets clients read a keyed state by key while the job runs, with `weir query` or
// over REST. In a cluster with tokens, a query needs the right "operate". It is also an option of
// Fold, Reduce and the operators of a [Table].
var Queryable = operator.Queryable

// TTL makes the entries of a keyed state expire after d of processing time. An entry is a
// value, an element of a list or an entry of a map. Its time starts when it is written, and
// with OnRead also when it is read. Expired entries are not visible (with UntilCleaned:
// until they have been cleaned up), and are removed from memory, disk and snapshots.
func TTL(d time.Duration, rules ...operator.Expiry) StateOption { return operator.TTL(d, rules...) }

// Self returns its argument. It is the key function of a stream whose records are the keys.
func Self[T any](v T) T { return v }

// Processor is an operator on a keyed stream. K is the type of the key, T of the input
// records, B of the output records. Its factory gets a *Setup, which declares state.
//
// A Processor may also have these methods, which are found when the job is planned. A
// method with one of these names but another signature is refused:
//
//	Open() error                                        // before the first record; state is there
//	OnTimer(c *weir.Ctx[K], out *weir.Collector[B]) error  // a timer of the key fired
//	EndOfInput(out *weir.Collector[B]) error            // all inputs have ended; once, also over a restore
//	Snapshot(id stream.CheckpointID) error              // bring the state handles up to date
//	Prepare(id), Commit(id stream.CheckpointID) error   // see operator.Preparer, operator.Committer
//	Close() error                                       // once, also after a failure
type Processor[K comparable, T, B any] interface {
	Process(c *Ctx[K], v T, out *Collector[B]) error
}

// StreamProcessor is an operator on a stream without a key. It can only have split-list and
// union state. It may have the optional methods of Processor, except OnTimer.
type StreamProcessor[T, B any] interface {
	Process(v T, out *Collector[B]) error
}
