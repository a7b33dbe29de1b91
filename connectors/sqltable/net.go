package sqltable

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
)

const (
	// maxKeyBytes limits the memory for the keys of a batch. It is enough for about 100,000 integers, so
	// few batches need a temporary table, each of which leaves dead rows in the server's catalog.
	maxKeyBytes = 8 << 20
	// keyOverhead is about what an entry of a map takes beyond the bytes of its key.
	keyOverhead = 64
)

// netChanges finds the last change of each key in a batch. Changes are known by their numbers. Keys are
// compared as bytes, in memory or else in a temporary table that ends with the transaction.
type netChanges struct {
	tx      *sql.Tx
	last    map[string]int64 // the keys that are not in the temporary table yet
	bytes   int
	spilled bool

	next []int64 // the numbers that isLast has not reached yet, or the first of them
	more bool    // the cursor may have further numbers
}

// add notes a change. Numbers must increase.
func (c *netChanges) add(ctx context.Context, key []byte, number int64) error {
	before := len(c.last)
	c.last[string(key)] = number
	if len(c.last) > before {
		c.bytes += len(key) + keyOverhead
	}
	if c.bytes < maxKeyBytes {
		return nil
	}
	return c.spill(ctx)
}

func (c *netChanges) spill(ctx context.Context) error {
	if !c.spilled {
		if _, err := c.tx.ExecContext(ctx, "CREATE TEMPORARY TABLE weir_keys (key BYTEA, number BIGINT) ON COMMIT DROP"); err != nil {
			return fmt.Errorf("create a temporary table: %w", err)
		}
		c.spilled = true
	}
	keys := make([][]byte, 0, len(c.last))
	numbers := make([]int64, 0, len(c.last))
	for key, number := range c.last {
		keys = append(keys, []byte(key))
		numbers = append(numbers, number)
	}
	clear(c.last)
	c.bytes = 0
	if _, err := c.tx.ExecContext(ctx, "INSERT INTO pg_temp.weir_keys SELECT unnest($1::bytea[]), unnest($2::bigint[])", keys, numbers); err != nil {
		return fmt.Errorf("write to a temporary table: %w", err)
	}
	return nil
}

// finish is called after the last add.
func (c *netChanges) finish(ctx context.Context) error {
	if !c.spilled {
		return nil
	}
	if err := c.spill(ctx); err != nil {
		return err
	}
	_, err := c.tx.ExecContext(ctx, "DECLARE weir_last SCROLL CURSOR FOR SELECT max(number) FROM pg_temp.weir_keys GROUP BY key ORDER BY 1")
	return err
}

// rewind lets isLast begin with the first change.
func (c *netChanges) rewind(ctx context.Context) error {
	c.next = slices.Sorted(maps.Values(c.last))
	c.more = c.spilled
	if !c.spilled {
		return nil
	}
	_, err := c.tx.ExecContext(ctx, "MOVE ABSOLUTE 0 IN weir_last")
	return err
}

// isLast reports whether no later change has the same key. It must be called for each change in order.
func (c *netChanges) isLast(ctx context.Context, number int64) (bool, error) {
	if len(c.next) == 0 && c.more {
		if err := c.fetch(ctx); err != nil {
			return false, fmt.Errorf("read a temporary table: %w", err)
		}
	}
	if len(c.next) == 0 || c.next[0] != number {
		return false, nil
	}
	c.next = c.next[1:]
	return true, nil
}

func (c *netChanges) fetch(ctx context.Context) error {
	rows, err := c.tx.QueryContext(ctx, "FETCH 50000 FROM weir_last")
	if err != nil {
		return err
	}
	defer rows.Close()
	var number int64
	for rows.Next() {
		if err := rows.Scan(&number); err != nil {
			return err
		}
		c.next = append(c.next, number)
	}
	c.more = len(c.next) > 0
	return rows.Err()
}
