package sqltable

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"
	"strings"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/operator"
)

// fence is a table that records which results of each subtask are in the database. It has a row for
// each (job, operator, subtask):
//
//	checkpoint   newest checkpoint whose results are written; they are written in order
//	epoch        newest attempt that may write; older ones are refused
//
// Subtask −1 stands for the whole operator. An attempt begins by locking that row. So if two
// attempts begin at the same time, the newer one wins, also for subtasks that only the older one
// has. The checkpoint of that row is a hash of the name of the sink's table; 0 means unknown.
// A drill negates the hash, so that the next drill does not take the table for production's.
//
// A row with an empty job, and the name of a table as its operator, is only a lock; see awaitTurn.
// With subtask −2, it is the version of a table of Transactions. With lower numbers, it has the
// minimums of counts.go.
//
// NB: persisted; later versions use these columns.
type fence struct {
	pool     *pool
	table    string
	target   int64 // hash of the name of the sink's table
	job      string
	operator string // uid
	epoch    int64  // incarnation of the attempt
}

// all is the subtask number of the row for the whole operator.
const all = -1

// errFenced means that a newer attempt of the job writes to the table.
var errFenced = errors.New("a newer attempt of the job writes to the table")

// statement inserts names into a text: %t is the table, %j %o %s %c %e are its columns, and ? the
// placeholders. The names come last, because they may contain any of these.
func (f *fence) statement(text string) string {
	d := f.pool.database
	parts := strings.Split(text, "?")
	for n := range parts[1:] {
		parts[n] += d.Parameter(n + 1)
	}
	return strings.NewReplacer("%t", name(d, f.table), "%j", d.Quote("job"), "%o", d.Quote("operator"),
		"%s", d.Quote("subtask"), "%c", d.Quote("checkpoint"), "%e", d.Quote("epoch")).Replace(strings.Join(parts, ""))
}

// raise excludes older attempts. When it returns, none of their transactions is open, and none will
// be committed.
func (f *fence) raise(ctx context.Context, subtask int) error {
	err := f.raised(ctx, subtask)
	if f.pool.fault(err) == NoTable {
		if err = f.create(ctx); err == nil {
			err = f.raised(ctx, subtask)
		}
	}
	if f.pool.fault(err).lasts() {
		return fmt.Errorf("the sink records its progress in table %s: %w; let it SELECT, INSERT and UPDATE there, and create the table if it may not: %s", f.table, err, f.definition())
	}
	return err
}

func (f *fence) raised(ctx context.Context, subtask int) error {
	return f.pool.transaction(ctx, func(tx *sql.Tx) error { return f.raiseIn(ctx, tx, subtask) })
}

func (f *fence) raiseIn(ctx context.Context, tx *sql.Tx, subtask int) error {
	if err := f.add(ctx, tx, f.job, f.operator, all, 0); err != nil {
		return err
	}
	target, epoch, err := f.lock(ctx, tx, f.job, f.operator, all)
	switch {
	case err != nil:
		return err
	case epoch > f.epoch:
		return fmt.Errorf("%w: it has number %d, this one %d", errFenced, epoch, f.epoch)
	case epoch < f.epoch:
		if _, err := tx.ExecContext(ctx, f.statement("UPDATE %t SET %e = ? WHERE %j = ? AND %o = ?"), f.epoch, f.job, f.operator); err != nil {
			return err
		}
	}
	if target != f.target {
		if err := f.set(ctx, tx, f.job, f.operator, all, f.target); err != nil {
			return err
		}
	}
	return f.add(ctx, tx, f.job, f.operator, subtask, f.epoch)
}

// hashOf returns fence.target for a table.
func hashOf(table string) int64 {
	h := fnv.New64a()
	h.Write([]byte(table))
	return int64(h.Sum64()>>1) | 1
}

// tableKey returns the name of a table with its schema as an operator, which has at most 100 characters.
func tableKey(table string) string {
	if len(table) <= 100 {
		return table
	}
	return fmt.Sprintf("%.80s/%x", table, hashOf(table))
}

// querier is a transaction or a pool.
type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// read returns the checkpoint of a row without locking it, or 0 if there is no such row.
func (f *fence) read(ctx context.Context, q querier, job, operator string, subtask int) (checkpoint int64, there bool, err error) {
	err = q.QueryRowContext(ctx, f.statement("SELECT %c FROM %t WHERE %j = ? AND %o = ? AND %s = ?"), job, operator, subtask).Scan(&checkpoint)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, false, nil
	}
	return checkpoint, err == nil, err
}

// jobOf returns the job under which a batch is recorded. That is the job that has prepared it, unless
// its sink has another table. That job may still run, as when a test is started from its savepoint,
// and must not take the batch for written. before is then the checkpoint that it has written itself.
func (f *fence) jobOf(ctx context.Context, q querier, b wal.Batch) (job string, before int64, err error) {
	job, uid := cmp.Or(b.Job, f.job), cmp.Or(b.Operator, f.operator)
	if job == f.job && uid == f.operator {
		return job, 0, nil
	}
	target, _, err := f.read(ctx, q, job, uid, all)
	if err != nil || target == 0 || target == f.target {
		return job, 0, err
	}
	before, _, err = f.read(ctx, q, job, uid, b.Subtask)
	return fmt.Sprintf("%s/%x", job, f.target), before, err
}

// definition returns the statement that creates the table.
func (f *fence) definition() string {
	d := f.pool.database
	return f.statement(fmt.Sprintf("CREATE TABLE IF NOT EXISTS %%t (%%j %s NOT NULL, %%o %s NOT NULL, %%s INT NOT NULL, %%c BIGINT NOT NULL, %%e BIGINT NOT NULL, PRIMARY KEY (%%j, %%o, %%s))",
		d.Text(64), d.Text(100)))
}

func (f *fence) create(ctx context.Context) error {
	run := func() error {
		return f.pool.retry(ctx, func() error {
			_, err := f.pool.ExecContext(ctx, f.definition())
			return err
		})
	}
	err := run()
	if f.pool.fault(err).lasts() {
		err = run() // if two subtasks create the table at the same time, PostgreSQL refuses one
	}
	return err
}

// add inserts a row unless it exists.
func (f *fence) add(ctx context.Context, tx *sql.Tx, job, operator string, subtask int, epoch int64) error {
	d := f.pool.database
	text := f.statement("INSERT INTO %t (%j, %o, %s, %c, %e) VALUES (?, ?, ?, 0, ?) ") + d.OnConflict(names(d, []string{"job", "operator", "subtask"}), nil)
	_, err := tx.ExecContext(ctx, text, job, operator, subtask, epoch)
	return err
}

// lock returns a row and locks it until the end of the transaction.
func (f *fence) lock(ctx context.Context, tx *sql.Tx, job, operator string, subtask int) (checkpoint, epoch int64, err error) {
	err = tx.QueryRowContext(ctx, f.statement("SELECT %c, %e FROM %t WHERE %j = ? AND %o = ? AND %s = ? FOR UPDATE"), job, operator, subtask).Scan(&checkpoint, &epoch)
	return checkpoint, epoch, err
}

// awaitTurn returns when no other transaction that has called it for this table is open, in any job.
func (f *fence) awaitTurn(ctx context.Context, tx *sql.Tx, table string) error {
	table = table[strings.LastIndexByte(table, '.')+1:]
	if f.pool.rt.Drill { // production's table may have the same name in another schema
		table = "drill:" + table
	}
	table = fmt.Sprintf("%.100s", table) // the length of the column
	if err := f.add(ctx, tx, "", table, all, 0); err != nil {
		return err
	}
	_, _, err := f.lock(ctx, tx, "", table, all)
	return err
}

// begin returns an error if a batch must not be written in tx, or wal.ErrWritten if it is already
// written. It locks the subtask's row, so no other transaction writes a batch of this subtask
// before tx ends. It sets b.Job for record.
func (f *fence) begin(ctx context.Context, tx *sql.Tx, b *wal.Batch) error {
	from, before, err := f.jobOf(ctx, tx, *b)
	if err != nil {
		return fmt.Errorf("read table %s: %w", f.table, err)
	}
	b.Job = from
	uid := cmp.Or(b.Operator, f.operator)
	ours := from == f.job && uid == f.operator
	checkpoint, epoch, err := f.lock(ctx, tx, from, uid, b.Subtask)
	there := !errors.Is(err, sql.ErrNoRows)
	if !there { // the batch is from a job that wrote to another database, or the row was deleted
		if err := f.add(ctx, tx, from, uid, b.Subtask, 0); err != nil {
			return err
		}
		checkpoint, epoch, err = f.lock(ctx, tx, from, uid, b.Subtask)
	}
	switch checkpoint = max(checkpoint, before); {
	case err != nil:
		return fmt.Errorf("read table %s: %w", f.table, err)
	case checkpoint >= int64(b.Checkpoint):
		return wal.ErrWritten
	case ours && epoch > f.epoch:
		return fmt.Errorf("%w: it has number %d, this one %d", errFenced, epoch, f.epoch)
	case (ours || there) && checkpoint < int64(b.After):
		return f.lost(progress{from, uid, checkpoint, there}, b.Subtask, int64(b.After))
	case ours && epoch < f.epoch: // the database has lost the row that raise has written
		return f.raiseIn(ctx, tx, b.Subtask)
	}
	return nil
}

// progress is what the table says about the job, sink and subtask of a batch.
type progress struct {
	job, uid   string // of the row
	checkpoint int64
	recorded   bool // false if the job wrote to another database, or the row was lost or deleted
}

func (f *fence) progressOf(ctx context.Context, b wal.Batch) (progress, error) {
	job, before, err := f.jobOf(ctx, f.pool, b)
	if err != nil {
		return progress{}, err
	}
	uid := cmp.Or(b.Operator, f.operator)
	checkpoint, there, err := f.read(ctx, f.pool, job, uid, b.Subtask)
	return progress{job, uid, max(checkpoint, before), there}, err
}

// verify returns an error if the results of the last batch are no longer in the database.
func (f *fence) verify(ctx context.Context, last wal.Batch) error {
	p, err := f.progressOf(ctx, last)
	f.pool.report(err)
	switch {
	case err != nil:
		return fmt.Errorf("read table %s: %w", f.table, f.pool.classified(ctx, err))
	case !p.recorded && (p.job != f.job || p.uid != f.operator):
		return nil
	case p.checkpoint < int64(last.Checkpoint):
		return f.lost(p, last.Subtask, int64(last.Checkpoint))
	}
	return nil
}

// lost returns the error for a database that has the progress p of a subtask, and earlier had its results
// up to checkpoint had.
func (f *fence) lost(p progress, subtask int, had int64) error {
	text := func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
	d := f.pool.database
	start := "Start the job from a snapshot"
	if len(f.pool.rt.Predecessors) > 0 {
		start = "Recover the job again, with --again and -s, from the snapshot that the recovery's warning names, or one"
	}
	accept := fmt.Sprintf("UPDATE %s SET %s = %d WHERE %s = %s AND %s = %s AND %s = %d", name(d, f.table), d.Quote("checkpoint"), had,
		d.Quote("job"), text(p.job), d.Quote("operator"), text(p.uid), d.Quote("subtask"), subtask)
	if !p.recorded && p.job != f.job {
		accept = f.statement("INSERT INTO %t (%j, %o, %s, %c, %e) ") + fmt.Sprintf("VALUES (%s, %s, %d, %d, 0)", text(p.job), text(p.uid), subtask, had)
	}
	return operator.Fatal(fmt.Errorf("the database has lost results that it had committed: those of subtask %d after checkpoint %d, up to checkpoint %d. "+
		"The reason may be a failover to a replica without the last commits, or a restored backup. "+
		"%s that is no newer than checkpoint %d, which writes them again; or continue without them: %s",
		subtask, p.checkpoint, had, start, p.checkpoint, accept))
}

// record records in tx that a batch is written.
func (f *fence) record(ctx context.Context, tx *sql.Tx, b wal.Batch) error {
	return f.set(ctx, tx, b.Job, cmp.Or(b.Operator, f.operator), b.Subtask, int64(b.Checkpoint))
}

// set sets the checkpoint of a row.
func (f *fence) set(ctx context.Context, tx *sql.Tx, job, operator string, subtask int, checkpoint int64) error {
	_, err := tx.ExecContext(ctx, f.statement("UPDATE %t SET %c = ? WHERE %j = ? AND %o = ? AND %s = ?"), checkpoint, job, operator, subtask)
	if err != nil {
		return fmt.Errorf("write to table %s: %w", f.table, err)
	}
	return nil
}
