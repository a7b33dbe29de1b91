//go:build cluster && servers

package robustness

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/harness"
)

const (
	appWriters = 4
	appBurst   = 30 // transactions that each writer runs at full speed, which takes about as long as a fault

	// A transaction stays open for appOpen, so that the snapshots of the load have running ones. After
	// its burst a writer slows down, so that a slow machine does not pile up changes for the job.
	appOpen      = 15 * time.Millisecond
	appFastPause = 25 * time.Millisecond
	appSlowPause = 700 * time.Millisecond
)

// application changes the tables of TestChanges. Its transactions can neither deadlock nor violate a
// constraint, so each error fails the test.
type application struct {
	t       testing.TB
	db      *sql.DB
	tables  atomic.Pointer[[]mirrorTable]
	outage  atomic.Bool // the test takes the server away, so errors are expected
	writers [appWriters]appWriter
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// appWriter is one session of the application.
type appWriter struct {
	number  int
	rand    *rand.Rand
	burst   atomic.Int64 // the transactions that are left of it
	commits atomic.Int64 // only those that have waited for the standby
}

// startApplication starts the writers on the primary.
func (m *mirror) startApplication() {
	ctx, cancel := context.WithCancel(m.T.Context())
	a := &application{t: m.T, db: m.source, cancel: cancel}
	a.use(m.tables)
	a.burst()
	for i := range a.writers {
		w := &a.writers[i]
		w.number = i
		w.rand = rand.New(rand.NewPCG(m.rand.Uint64(), 0))
		a.running.Go(func() { a.write(ctx, w) })
	}
	m.T.Cleanup(a.stop)
	m.app = a
}

// use gives the next transactions their tables and keys.
func (a *application) use(tables []mirrorTable) {
	own := slices.Clone(tables)
	a.tables.Store(&own)
}

func (a *application) burst() {
	for i := range a.writers {
		a.writers[i].burst.Store(appBurst)
	}
}

// awaitCommits waits until each writer has committed a transaction, which shows that none hangs.
func (a *application) awaitCommits() {
	var before [appWriters]int64
	for i := range a.writers {
		before[i] = a.writers[i].commits.Load()
	}
	a.burst()
	for i := range a.writers {
		harness.Until(a.t, "the application commits", func() bool { return a.t.Failed() || a.writers[i].commits.Load() > before[i] })
	}
	if a.t.Failed() {
		a.t.FailNow()
	}
}

// stop waits until the writers have ended their transactions.
func (a *application) stop() {
	a.cancel()
	a.running.Wait()
}

// write runs transactions until ctx is done or one fails.
func (a *application) write(ctx context.Context, w *appWriter) {
	for {
		if err := a.transact(w); err != nil {
			if !a.outage.Load() && a.t.Context().Err() == nil {
				a.t.Errorf("a statement of the application has failed: %v", err)
			}
			return
		}
		pause := appSlowPause
		if w.burst.Add(-1) > 0 {
			pause = appFastPause
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// transact changes a few tables, in their order. A tenth of the transactions is rolled back.
func (a *application) transact(w *appWriter) error {
	var text strings.Builder
	synchronous := w.rand.IntN(2) == 0
	fmt.Fprintf(&text, "SET LOCAL synchronous_commit = %t;", synchronous)
	tables := *a.tables.Load()
	chosen := w.rand.Perm(len(tables))[:2]
	for i, tb := range tables {
		if slices.Contains(chosen, i) || tb.partitioned && w.rand.IntN(3) == 0 {
			text.WriteString(w.statements(tb))
		}
	}
	fmt.Fprintf(&text, "SELECT pg_sleep(%g)", appOpen.Seconds())

	ctx, cancel := context.WithTimeout(a.t.Context(), harness.Patience)
	defer cancel()
	tx, err := a.db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	if _, err := tx.ExecContext(ctx, text.String()); err != nil {
		return fmt.Errorf("run %s: %w", &text, err)
	}
	if w.rand.IntN(10) == 0 {
		return tx.Rollback()
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	if synchronous {
		w.commits.Add(1)
	}
	return nil
}

// statements inserts, deletes or moves a row, and then updates a few. Three inserts for each delete keep
// three quarters of the keys in use. A writer creates only keys of its own, so none is a duplicate. Only its
// first statement waits for a row, so there is no deadlock.
func (w *appWriter) statements(tb mirrorTable) string {
	number := func() int { return tb.low + w.rand.IntN(tb.high-tb.low) }
	own := func() string { return tb.key(number()/appWriters*appWriters + w.number) }
	old, allowed := tb.key(number()), "true"
	if tb.partitioned { // the server fails a statement whose row another one has moved to another partition
		old = own()
		allowed = fmt.Sprintf("(id - %s) %% %d = 0", old, appWriters)
	}
	amount := w.rand.IntN(1001) - 500
	var text string
	switch w.rand.IntN(7) {
	case 0, 1, 2:
		text = fmt.Sprintf("INSERT INTO @ (id, amount, version, label) VALUES (%s, %d, 0, 'w%d') ON CONFLICT DO NOTHING;", own(), amount, w.number)
	case 3:
		text = "SAVEPOINT s; DELETE FROM @ WHERE id = " + old + "; RELEASE s;"
	case 4:
		text = "SAVEPOINT s; DELETE FROM @ WHERE id = " + old + "; ROLLBACK TO s;"
	default:
		text = fmt.Sprintf("UPDATE @ SET id = %s, version = version + 1 WHERE id = %s AND NOT EXISTS (SELECT FROM @ WHERE id = %[1]s);", own(), old)
	}
	rows := fmt.Sprintf("SELECT id FROM @ WHERE id >= %s AND %s ORDER BY id LIMIT %d FOR UPDATE SKIP LOCKED", tb.key(number()), allowed, 1+w.rand.IntN(8))
	text += fmt.Sprintf("UPDATE @ SET amount = amount + %d, version = version + 1 WHERE id = ANY (ARRAY(%s));", amount, rows)
	return strings.ReplaceAll(text, "@", tb.name)
}
