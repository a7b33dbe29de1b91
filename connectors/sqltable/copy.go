package sqltable

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// This file compares restored state with a database that may be a copy which is behind or ahead.

// gap is a batch that the fence table does not record as written.
type gap struct {
	batch wal.Batch
	progress
}

// gaps returns the batches that the database lacks, beginning with the subtask that is furthest
// behind. It only reads.
func (f *fence) gaps(ctx context.Context, batches []wal.Batch) ([]gap, error) {
	var found []gap
	for _, b := range batches {
		var p progress
		err := f.pool.retry(ctx, func() (err error) {
			p, err = f.progressOf(ctx, b)
			return err
		})
		if err != nil && f.pool.fault(err) != NoTable {
			return nil, fmt.Errorf("read table %s: %w", f.table, err)
		}
		if p.checkpoint < int64(b.Checkpoint) {
			found = append(found, gap{b, p})
		}
	}
	slices.SortStableFunc(found, func(a, b gap) int { return cmp.Compare(a.checkpoint, b.checkpoint) })
	return found, nil
}

// certain reports whether the fence table knows the batch's job, possibly with another name of the table.
func (g gap) certain() bool { return g.recorded || g.checkpoint > 0 }

// describe names the missing rows in one clause.
func (g gap) describe(table string) string {
	if !g.certain() {
		return fmt.Sprintf("any record of the rows that job %s wrote to table %s up to checkpoint %d", g.batch.Job, table, g.batch.Checkpoint)
	}
	return fmt.Sprintf("rows that were written to table %s after checkpoint %d", table, g.checkpoint)
}

// CheckTarget implements connector.TargetChecker. It also works on a read-only replica.
func (w *writer[T]) CheckTarget() (lacks string, err error) {
	return checkTarget(w.logHooks, w.setup, w.sink.database, w.sink.config, w.sink.table)
}

func checkTarget(w logHooks, setup *operator.Setup, db Database, config sinkConfig, table string) (lacks string, err error) {
	rt := setup.Runtime()
	p, err := open(db, 1, 0, rt, setup.UID()) // a command waits, so nothing is retried
	if err != nil {
		return "", err
	}
	defer p.Close()
	f := newFence(p, config, table)
	accepted, waiting := w.Restored()
	lost, err := f.gaps(rt.Context, accepted)
	if err != nil {
		return "", err
	}
	if len(lost) > 0 {
		return lost[0].describe(table), nil
	}
	unwritten, err := f.gaps(rt.Context, waiting)
	if err != nil {
		return "", err
	}
	for _, g := range unwritten {
		gone, err := w.Gone(g.batch)
		if err != nil {
			return "", err
		}
		if gone {
			return g.describe(table), nil
		}
	}
	return "", nil
}

// DescribeSurplus implements connector.SurplusDescriber.
func (w *writer[T]) DescribeSurplus(b connector.Branches) (string, error) {
	return describeSurplus(b, w.setup, w.sink.database, w.sink.config, w.sink.table)
}

// describeSurplus names the jobs that have inserted rows after the snapshot. It leaves out those of
// earlier recoveries: the fence table does not show whether their rows have been deleted since.
func describeSurplus(b connector.Branches, setup *operator.Setup, db Database, config sinkConfig, table string) (string, error) {
	if len(config.keys) > 0 { // the rows are replaced
		return "", nil
	}
	rt := setup.Runtime()
	p, err := open(db, 1, 0, rt, setup.UID())
	if err != nil {
		return "", err
	}
	defer p.Close()
	f := newFence(p, config, table)
	last, err := f.lastOfJobs(rt.Context, setup.UID())
	if err != nil {
		return "", err
	}
	var writers []string
	for _, job := range slices.Sorted(maps.Keys(last)) {
		related := job == b.Job || b.Abandoned[job] == b.Job
		if !related || last[job] <= int64(b.Checkpoint) {
			continue
		}
		target, _, err := f.read(rt.Context, p, job, setup.UID(), all)
		if err != nil {
			return "", fmt.Errorf("read table %s: %w", f.table, err)
		}
		if target == f.target {
			writers = append(writers, fmt.Sprintf("job %s up to checkpoint %d", job, last[job]))
		}
	}
	if len(writers) == 0 {
		return "", nil
	}
	return fmt.Sprintf("rows in table %s beyond the snapshot, which is checkpoint %d: table %s records those of %s; "+
		"the sink has no sqltable.Upsert, so it inserts them again",
		table, b.Checkpoint, f.table, strings.Join(writers, ", and of ")), nil
}

// checkCopy refuses a database that has lost a batch of any subtask. If each subtask checked only
// its own, the others would write rows that a start from an older snapshot then doubles.
func (t *target) checkCopy(ctx context.Context, accepted []wal.Batch) error {
	lost, err := t.fence.gaps(ctx, accepted)
	if err != nil {
		return err
	}
	for _, g := range lost {
		if g.certain() {
			return t.fence.lost(g.progress, g.batch.Subtask, int64(g.batch.Checkpoint))
		}
	}
	if len(lost) == 0 {
		return nil
	}
	// The database is either new, or a copy from the time of an earlier job of the lineage.
	g := lost[0]
	g.checkpoint, err = t.fence.lastOfPredecessors(ctx, g.uid)
	if err != nil {
		return err
	}
	if g.checkpoint > 0 && g.checkpoint < int64(g.batch.Checkpoint) {
		return t.fence.lost(g.progress, g.batch.Subtask, int64(g.batch.Checkpoint))
	}
	if t.pool.rt.Subtask == 0 {
		t.pool.rt.Warn(t.pool.uid, fmt.Sprintf("table %s lacks %s, and this job does not write them again; "+
			"if the rows are missing too, copy them from the other site", t.fence.table, lost[0].describe(t.table)))
	}
	return nil
}

// lastOfPredecessors returns the newest checkpoint that the jobs which a recovery replaces have recorded
// for a sink, or 0.
func (f *fence) lastOfPredecessors(ctx context.Context, uid string) (last int64, _ error) {
	jobs, err := f.lastOfJobs(ctx, uid)
	for _, job := range f.pool.rt.Predecessors {
		last = max(last, jobs[job])
	}
	return last, err
}

// lastOfJobs returns the newest checkpoint that each job has recorded for a sink.
func (f *fence) lastOfJobs(ctx context.Context, uid string) (map[string]int64, error) {
	rows, err := f.pool.texts(ctx, 2, f.statement("SELECT %j, MAX(%c) FROM %t WHERE %o = ? AND %s >= 0 GROUP BY %j"), []any{uid})
	if err != nil && f.pool.fault(err) != NoTable {
		return nil, fmt.Errorf("read table %s: %w", f.table, err)
	}
	last := map[string]int64{}
	for _, row := range rows {
		last[row[0]], err = strconv.ParseInt(row[1], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read table %s: %w", f.table, err)
		}
	}
	return last, nil
}

// checkEnd warns if the table ends before a restored range does, whose last key a row has had. The
// loss is not certain, because that row may have been deleted.
func (s *scan) checkEnd(ctx context.Context, p *pool, r split) error {
	if r.until == nil {
		return nil
	}
	var args []any
	condition := s.compare(r.key, ">=", parts(r.until), &args)
	rows, err := p.texts(ctx, 1, "SELECT 1 FROM "+name(s.database, s.table)+" WHERE "+condition+" LIMIT 1", args)
	if err == nil && len(rows) == 0 {
		p.rt.Warn(p.uid, fmt.Sprintf("table %s ends before a row that it had when the scan began; unless its last rows were deleted, "+
			"this copy is behind and the scan misses rows: complete the copy, and recover the job again", s.table))
	}
	return err
}
