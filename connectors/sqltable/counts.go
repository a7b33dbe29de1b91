package sqltable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// This file finds out that a table has lost rows which no sink has deleted.
//
// The fence table has a floor for the table and for each partition: a number of rows that it has at
// least. Each transaction of a sink lowers the floors by its number of changes, under a lock that it
// holds until it commits. So no committed state has fewer rows than a floor, unless somebody else has
// removed them. The floors describe rows and not files, so they hold after a rewrite of the table, a
// dump and restore, and a failover.

const (
	// floorRow is the subtask number of a table's row in the fence table. That row has an empty job,
	// tableKey as its operator, the floor as its checkpoint, and the number of losses as its epoch. Lower
	// numbers have the floors of partitions; see floorRowOf.
	//
	// NB: persisted.
	floorRow = -3

	// A count ends after minCounted rows, or after some more for each change, but not beyond maxCounted.
	// So it takes much less time than the write, and the changes can't hide a loss.
	minCounted       = 100
	countedPerChange = 4
	maxCounted       = 50_000
	// countsPerQuery keeps a query for many tables within the stack of the server.
	countsPerQuery = 200
)

// floorRowOf returns the subtask number of the row that has the floor of p.
func floorRowOf(p dialect.Part) int64 {
	if p.Bounds == "" {
		return floorRow
	}
	return floorRow - 1 - hashOf(p.Bounds)>>33
}

// counted is a table that has floors.
type counted struct {
	table  string
	key    string // see tableKey
	layout dialect.Layout
	losses int64 // as last seen in the fence table
}

// tally compares the floors of a table with its rows.
type tally struct {
	*counted
	limit  int64           // where the count of a part ends
	floors map[int64]int64 // by subtask number
	rows   map[int64]int64 // by subtask number, for the parts of the layout
}

// next returns the floor of a row of the fence table after some changes, and whether its part has lost
// more than half of the rows that it should have. A consumer may delete fewer without a warning.
func (t *tally) next(row, changes int64) (floor int64, lost bool) {
	floor = max(0, t.floors[row]-changes)
	rows, isCounted := t.rows[row]
	switch {
	case !isCounted:
		return floor, false
	case rows >= t.limit:
		return max(floor, rows), false
	}
	return rows, 2*rows < min(floor, t.limit)
}

func (t *tally) lost(changes int64) bool {
	for row := range t.rows {
		if _, lost := t.next(row, changes); lost {
			return true
		}
	}
	return false
}

// changed returns the rows of the fence table that must be written.
func (t *tally) changed(changes int64) (rows [][]any) {
	lost := t.lost(changes)
	for row, before := range t.floors {
		floor, _ := t.next(row, changes)
		switch {
		case row == floorRow && lost:
			rows = append(rows, []any{"", t.key, row, floor, t.losses + 1})
		case row == floorRow && floor != before:
			rows = append(rows, []any{"", t.key, row, floor, t.losses})
		case floor != before:
			rows = append(rows, []any{"", t.key, row, floor, int64(0)})
		}
	}
	return rows
}

// readLayout sets c.layout.
func (f *fence) readLayout(ctx context.Context, tx *sql.Tx, c *counted) error {
	layout, err := f.pool.dialect.Layout(ctx, tx, c.table)
	if err != nil {
		return fmt.Errorf("read the partitions of table %s: %w", c.table, err)
	}
	if layout.Name == "" {
		layout = dialect.Layout{Name: c.table, Parts: []dialect.Part{{From: name(f.pool.database, c.table)}}}
	}
	c.layout = layout
	return nil
}

// tallies reads the floors of tables, and counts their rows for a batch with that many records.
func (f *fence) tallies(ctx context.Context, tx *sql.Tx, tables []*counted, records int64) ([]*tally, error) {
	var all []*tally
	for _, c := range tables {
		if c.layout.Partitioned {
			if err := f.readLayout(ctx, tx, c); err != nil {
				return nil, err
			}
		}
		t := &tally{counted: c, floors: map[int64]int64{floorRow: 0}, rows: map[int64]int64{}}
		t.limit = minCounted + min(countedPerChange*records*int64(f.pool.rt.Parallelism), maxCounted)/int64(max(1, len(c.layout.Parts)))
		for _, p := range c.layout.Parts {
			t.floors[floorRowOf(p)] = 0
		}
		all = append(all, t)
	}
	if err := f.readFloors(ctx, tx, all); err != nil {
		return nil, fmt.Errorf("read table %s: %w", f.table, err)
	}
	if err := countRows(ctx, tx, all); err != nil {
		return nil, fmt.Errorf("count rows: %w", err)
	}
	return all, nil
}

// readFloors leaves out the floors of partitions that are 0, so those of dropped ones cost nothing in the end.
func (f *fence) readFloors(ctx context.Context, tx *sql.Tx, all []*tally) error {
	args := []any{floorRow, floorRow}
	for _, t := range all {
		args = append(args, t.key)
	}
	query := "SELECT %o, %s, %c, %e FROM %t WHERE %j = '' AND (%s = ? OR %s < ? AND %c > 0) AND %o IN (?" + strings.Repeat(", ?", len(all)-1) + ")"
	var key string
	var row, floor, losses int64
	return eachRow(ctx, tx, f.statement(query), args, []any{&key, &row, &floor, &losses}, func() {
		for _, t := range all {
			if t.key != key {
				continue
			}
			t.floors[row] = floor
			if row == floorRow {
				t.losses = losses
			}
		}
	})
}

func countRows(ctx context.Context, tx *sql.Tx, all []*tally) error {
	var queries []string
	for i, t := range all {
		for _, p := range t.layout.Parts {
			queries = append(queries, fmt.Sprintf("SELECT %d AS t, %d AS p, COUNT(*) FROM (SELECT 1 AS one FROM %s LIMIT %d) c", i, floorRowOf(p), p.From, t.limit))
		}
	}
	var i, row, rows int64
	for some := range slices.Chunk(queries, countsPerQuery) {
		err := eachRow(ctx, tx, strings.Join(some, " UNION ALL "), nil, []any{&i, &row, &rows}, func() { all[i].rows[row] = rows })
		if err != nil {
			return err
		}
	}
	return nil
}

// eachRow calls f after it has stored a row of a query in targets.
func eachRow(ctx context.Context, tx *sql.Tx, query string, args, targets []any, f func()) error {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		f()
	}
	return rows.Err()
}

// recount locks the floors of tables until tx ends, sets them again, and records a loss. tx has applied
// that many changes.
func (f *fence) recount(ctx context.Context, tx *sql.Tx, tables []*counted, changes int64) error {
	if len(tables) == 0 {
		return nil
	}
	for _, c := range tables {
		_, _, err := f.lock(ctx, tx, "", c.key, floorRow)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return fmt.Errorf("read table %s: %w", f.table, err)
		}
	}
	all, err := f.tallies(ctx, tx, tables, changes)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, t := range all {
		rows = append(rows, t.changed(changes)...)
		if t.lost(changes) {
			t.losses++
		}
	}
	columns := []string{"job", "operator", "subtask", "checkpoint", "epoch"}
	upsert := newInsertion(f.pool.database, name(f.pool.database, f.table), columns, columns[:3])
	for some := range slices.Chunk(rows, upsert.rows) {
		if _, err := tx.ExecContext(ctx, upsert.text(len(some)), slices.Concat(some...)...); err != nil {
			return fmt.Errorf("write to table %s: %w", f.table, err)
		}
	}
	return nil
}

// recountIf calls recount for the tables that need it. It finds them without a lock, so another subtask
// may commit between the floors and the count. tx must not have changed the tables.
func (f *fence) recountIf(ctx context.Context, tx *sql.Tx, tables []*counted, needs func(*tally) bool) error {
	if len(tables) == 0 {
		return nil
	}
	all, err := f.tallies(ctx, tx, tables, 0)
	if err != nil {
		return err
	}
	var needy []*counted
	for _, t := range all {
		if needs(t) {
			needy = append(needy, t.counted)
		}
	}
	return f.recount(ctx, tx, needy, 0)
}

// counting calls write, which applies that many changes to tables in tx. The count before it finds a
// loss that the new rows would hide. That after it finds a DELETE that has been committed meanwhile.
func (f *fence) counting(ctx context.Context, tx *sql.Tx, tables []*counted, changes uint64, write func() error) error {
	if err := f.recountIf(ctx, tx, tables, func(t *tally) bool { return t.lost(0) }); err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	return f.recount(ctx, tx, tables, int64(changes))
}
