package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// This file has a view that is published in whole transactions. Its source and its target need no
// server, because a snapshot of a job on PostgreSQL is of no use without that server's data.

// Account is a row of the table.
type Account struct {
	Manager int64 // the key of another account
	Branch  int64
	Cents   int64
}

// Total is a row of the view.
type Total struct {
	Cents    int64 `aggregate:"sum"`
	Accounts int64 `aggregate:"count"`
}

type (
	accountChange = weir.Change[int64, Account]
	totalChange   = weir.Change[int64, Total]
)

// buildView sums the accounts by the branch of their manager.
func buildView(env *weir.Env, o options) {
	accounts := weir.AsTable("accounts", env.From("ledger", ledger{o}, weir.Parallelism(1)))
	accounts.
		Join("managed", accounts, func(_ int64, a Account) (int64, bool) { return a.Manager, true },
			func(a, manager Account) Account { return Account{a.Manager, manager.Branch, a.Cents} }).
		GroupBy("totals", func(_ int64, a Account) (int64, Total) { return a.Branch, Total{Cents: a.Cents} }).
		Changes().
		To("out", wal.Sink(func(*weir.Setup) (wal.Target[totalChange], error) {
			return history(filepath.Join(o.dir, "history.json")), nil
		}, wal.WholeTransactions()))
}

// ledger is a source that reads a table in three rounds. The first round is the load, and each
// further round is a transaction that updates all accounts. At the second load of the table, every
// tenth account is gone.
type ledger struct{ options }

// Loads, Reloads and ReportsCommits are optional methods of operator.Source.
func (ledger) Loads() bool          { return true }
func (ledger) Reloads() bool        { return true }
func (ledger) ReportsCommits() bool { return true }

// NewEnumerator implements operator.Source.
func (ledger) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }

// NewReader implements operator.Source.
func (l ledger) NewReader(*operator.SourceContext) (operator.Reader[accountChange], error) {
	r := new(ledgerReader)
	for round := range int64(3) {
		if l.reloaded {
			round += 3
		}
		for key := range int64(100) {
			if !l.reloaded || key%10 != 0 {
				row := Account{Manager: key/10*10 + 1, Branch: key % 3, Cents: 100 + round*key}
				r.changes = append(r.changes, accountChange{Kind: weir.Update, Key: key, Row: row})
			}
		}
	}
	r.rows = len(r.changes) / 3
	switch {
	case l.stall && l.reloaded:
		r.changes = r.changes[:r.rows/2]
	case l.stall:
		r.changes = r.changes[:2*r.rows+r.rows/2]
	}
	return r, nil
}

// ledgerReader reads the changes of a ledger. Its only split is the index of the next change.
type ledgerReader struct {
	changes []accountChange
	rows    int // the number of changes in a round
	next    int
}

// Start implements operator.Reader.
func (r *ledgerReader) Start(splits [][]byte, _ func()) (err error) {
	if len(splits) > 0 {
		r.next, err = strconv.Atoi(string(splits[0]))
	}
	return err
}

// Poll implements operator.Reader. It returns one change, so each commit is at the end of a poll.
func (r *ledgerReader) Poll(b *stream.Batch[accountChange]) (operator.Polled, error) {
	if r.next == len(r.changes) {
		return operator.Polled{Status: operator.PollWait}, nil
	}
	b.Values = append(b.Values, r.changes[r.next])
	r.next++
	return operator.Polled{Status: operator.PollMore}, nil
}

// Loaded and AtSourceCommit are optional methods of operator.Reader.
func (r *ledgerReader) Loaded() bool         { return r.next >= r.rows }
func (r *ledgerReader) AtSourceCommit() bool { return r.next%r.rows == 0 }

// Snapshot implements operator.Reader.
func (r *ledgerReader) Snapshot(dst [][]byte) ([][]byte, error) {
	return append(dst, []byte(strconv.Itoa(r.next))), nil
}

// The other methods of operator.Reader have nothing to do.
func (*ledgerReader) AddSplits([][]byte) error { return nil }
func (*ledgerReader) NoMoreSplits() error      { return nil }
func (*ledgerReader) Position() string         { return "" }
func (*ledgerReader) Close() error             { return nil }

// history is a wal.Target. It is the path of a file that lists the view after each batch.
type history string

// published is an element of that list.
type published struct {
	Batch string
	Rows  map[int64]Total
}

func (h history) read() (all []published, err error) {
	text, err := os.ReadFile(string(h))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	return all, err
}

// Committed implements wal.Target.
func (h history) Committed(_ context.Context, b wal.Batch) (bool, error) {
	all, err := h.read()
	return slices.ContainsFunc(all, func(p published) bool { return p.Batch == b.ID }), err
}

// Write implements wal.Target.
func (h history) Write(_ context.Context, b wal.Batch, changes iter.Seq2[totalChange, error]) error {
	all, err := h.read()
	if err != nil {
		return err
	}
	rows := map[int64]Total{}
	if len(all) > 0 {
		maps.Copy(rows, all[len(all)-1].Rows)
	}
	for c, err := range changes {
		switch {
		case err != nil:
			return err
		case c.Kind == weir.Delete:
			delete(rows, c.Key)
		default:
			rows[c.Key] = c.Row
		}
	}
	text, err := json.Marshal(append(all, published{b.ID, rows}))
	if err != nil {
		return err
	}
	next := string(h) + ".next"
	if err := os.WriteFile(next, text, 0o600); err != nil {
		return err
	}
	return os.Rename(next, string(h))
}
