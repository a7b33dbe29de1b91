package views

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

type change = weir.Change[int64, row]

// logged is a change of a table or a view.
type logged struct {
	Table  int
	Change change
}

func (l logged) applyTo(state tables) {
	if l.Change.Kind == weir.Delete {
		delete(state[l.Table], l.Change.Key)
	} else {
		state[l.Table][l.Change.Key] = l.Change.Row
	}
}

// database is a source of tables and their transactions.
type database struct {
	keys int64         // of each table
	pace time.Duration // the pause of its reader after a poll that does not end at a commit

	mu     sync.Mutex
	log    [][]logged
	states []tables // before each transaction, and after the last
	read   position // in the newest snapshot
}

func newDatabase(keys int64, pace time.Duration) *database {
	return &database{keys: keys, pace: pace, states: []tables{{{}, {}, {}}}}
}

// commit adds a transaction of n changes. Their kinds and old rows are as unreliable as a source's may be.
func (db *database) commit(r *rand.Rand, n int) {
	changes := make([]logged, n)
	for i := range changes {
		l := logged{r.IntN(baseTables), change{Key: r.Int64N(db.keys)}}
		if i > 0 && r.IntN(3) == 0 {
			l = changes[i-1]
		}
		l.Change.Kind = oneOf(r, weir.Insert, weir.Insert, weir.Update, weir.Update, weir.Delete)
		l.Change.Row = row{r.Int64N(db.keys) + null, r.Int64N(9)}
		l.Change.Old = oneOf(r, nil, &row{1, 1})
		changes[i] = l
	}
	db.add(changes...)
}

// add commits a transaction.
func (db *database) add(changes ...logged) {
	db.mu.Lock()
	defer db.mu.Unlock()
	var state tables
	for _, rows := range db.states[len(db.log)] {
		state = append(state, maps.Clone(rows))
	}
	for _, l := range changes {
		l.applyTo(state)
	}
	db.log = append(db.log, changes)
	db.states = append(db.states, state)
}

func (db *database) history() ([]tables, position) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.states, db.read
}

func (*database) Loads() bool          { return true }
func (*database) Reloads() bool        { return true }
func (*database) ReportsCommits() bool { return true }

func (*database) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }

func (db *database) NewReader(c *operator.SourceContext) (operator.Reader[logged], error) {
	return &reader{db: db, c: c}, nil
}

// position is the only split. A load reads each key at another time, and the log then repeats changes.
type position struct {
	Loading           []int // tables
	Key               int64 // the next of the first table
	Transaction, Step int
	LoadedAt          int // the load has seen this many transactions
}

type reader struct {
	db *database
	c  *operator.SourceContext
	at *position // nil in all subtasks but one
}

func (r *reader) Start(splits [][]byte, _ func()) error {
	if !r.c.Restored && r.c.Subtask == 0 {
		states, _ := r.db.history()
		r.at = &position{Loading: []int{0, 1, 2}, Transaction: len(states) - 1}
	}
	if len(splits) == 0 {
		return nil
	}
	err := json.Unmarshal(splits[0], &r.at)
	for table := range baseTables {
		if slices.Contains(r.c.ReloadedTables, picker(table).name()) {
			r.at.Loading = append(r.at.Loading, table)
		}
	}
	return err
}

func (r *reader) Poll(b *stream.Batch[logged]) (operator.Polled, error) {
	db, at := r.db, r.at
	db.mu.Lock()
	defer db.mu.Unlock()
	switch {
	case at == nil:
		return operator.Polled{Status: operator.PollWait}, nil
	case len(at.Loading) > 0:
		r.load(b)
	case at.Transaction == len(db.log):
		return operator.Polled{Status: operator.PollWait, Wake: interval / 4}, nil
	default:
		changes := db.log[at.Transaction]
		b.Values = append(b.Values, changes[at.Step])
		at.Step = (at.Step + 1) % len(changes)
		if at.Step == 0 {
			at.Transaction++
			return operator.Polled{Status: operator.PollMore}, nil
		}
	}
	if db.pace == 0 {
		return operator.Polled{Status: operator.PollMore}, nil
	}
	return operator.Polled{Status: operator.PollWait, Wake: db.pace}, nil
}

func (r *reader) load(b *stream.Batch[logged]) {
	at := r.at
	at.LoadedAt = len(r.db.log)
	if found, ok := r.db.states[at.LoadedAt][at.Loading[0]][at.Key]; ok {
		b.Values = append(b.Values, logged{at.Loading[0], change{Key: at.Key, Row: found}})
	}
	at.Key = (at.Key + 1) % r.db.keys
	if at.Key == 0 {
		at.Loading = at.Loading[1:]
	}
}

func (r *reader) Loaded() bool {
	return r.at == nil || len(r.at.Loading) == 0 && r.at.Transaction >= r.at.LoadedAt
}

func (r *reader) AtSourceCommit() bool { return r.at == nil || r.at.Step == 0 }

func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	if r.at == nil {
		return dst, nil
	}
	r.db.mu.Lock()
	defer r.db.mu.Unlock()
	r.db.read = *r.at
	split, err := json.Marshal(r.at)
	return append(dst, split), err
}

func (*reader) AddSplits([][]byte) error { return nil }
func (*reader) NoMoreSplits() error      { return nil }
func (*reader) Position() string         { return "" }
func (*reader) Close() error             { return nil }

// picker is the weir.Picker of a base table.
type picker int

func (p picker) name() string { return fmt.Sprint("t", int(p)) }

func (p picker) TableIn(weir.Source[logged]) (string, error) { return p.name(), nil }

func (p picker) Pick(l logged, out *weir.Collector[change]) error {
	if l.Table == int(p) {
		out.Emit(l.Change)
	}
	return nil
}
