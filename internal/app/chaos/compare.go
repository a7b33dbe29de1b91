package chaos

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/entries"
	"github.com/weirstream/weir/internal/snapshot/extsort"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

const (
	maxExamples    = 3   // of each kind in a Difference
	maxExampleSize = 500 // bytes of a key or a value
	sortMemory     = 16 << 20
)

// Values of Example.Kind.
const (
	missing = "missing"
	surplus = "surplus"
	changed = "changed"
)

// results is the folder with the outputs of a run.
type results string

func (r results) sinks() string { return filepath.Join(string(r), "sinks") }
func (r results) state() string { return filepath.Join(string(r), "state") }

// keepState copies the run's final checkpoint, which is deleted when the job has finished.
func (r results) keepState(ctx context.Context, final *snapshot.Snapshot) error {
	_, err := final.Copy(ctx, r.state(), metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE)
	return err
}

// outputs lists the sinks and keyed states of a plan, with their sizes in r.
func (r results) outputs(ctx context.Context, plan *metapb.Plan) ([]*Output, error) {
	final, err := snapshot.Open(ctx, r.state())
	if err != nil {
		return nil, err
	}
	defer final.Close()
	all := []*Output{}
	for i, op := range plan.Operators {
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK {
			d, err := r.digest(ctx, op.Uid)
			if err != nil {
				return nil, err
			}
			all = append(all, &Output{Operator: op.Uid, Upstream: upstream(plan, i), Size: d.records, Compared: true})
		}
		stored, _ := final.Operator(op.Uid)
		for _, state := range stored.Declared("") {
			o := &Output{Operator: op.Uid, State: state.Name, Compared: true}
			scanner := stored.Scan(ctx, snapshot.Query{States: []*snapshot.State{state}, Live: true, Declared: true, MaxValue: 1 << 20})
			for scanner.Next() {
				o.Size++
			}
			if err := scanner.Close(); err != nil {
				return nil, err
			}
			all = append(all, o)
		}
	}
	return all, nil
}

// upstream returns the uids of the program's operators that lead to an operator.
func upstream(plan *metapb.Plan, index int) (uids []string) {
	leads := map[int]bool{index: true}
	for i, op := range slices.Backward(plan.Operators) {
		if !leads[i] {
			continue
		}
		for _, in := range op.Inputs {
			leads[int(in.From)] = true
		}
		if i != index && !strings.Contains(op.Uid, "#") { // only the uids of Weir's own operators have it
			uids = append(uids, op.Uid)
		}
	}
	slices.Reverse(uids)
	return uids
}

// records calls f for each record that a sink has committed.
func (r results) records(ctx context.Context, sink string, f func([]byte) error) error {
	dir := filepath.Join(r.sinks(), sink)
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range files {
		if !strings.HasSuffix(entry.Name(), instrument.CommittedSuffix) {
			continue
		}
		file, err := os.Open(filepath.Join(dir, entry.Name()))
		if err != nil {
			return err
		}
		lines := bufio.NewScanner(file)
		lines.Buffer(make([]byte, 64<<10), math.MaxInt)
		for err == nil && lines.Scan() {
			err = cmp.Or(f(lines.Bytes()), ctx.Err())
		}
		if err := errors.Join(err, lines.Err(), file.Close()); err != nil {
			return err
		}
	}
	return nil
}

// digest identifies a multiset of records within this process.
type digest struct {
	records int64
	sum     uint64
}

var digestSeed = maphash.MakeSeed()

func (r results) digest(ctx context.Context, sink string) (d digest, err error) {
	err = r.records(ctx, sink, func(record []byte) error {
		d.records++
		d.sum += maphash.Bytes(digestSeed, record)
		return nil
	})
	return d, err
}

// agree reports whether an output is the same in two runs. It is faster than difference.
func agree(ctx context.Context, o *Output, a, b results) (bool, error) {
	if o.State != "" {
		d, err := difference(ctx, o, a, b)
		return len(d.Examples) == 0, err
	}
	x, errA := a.digest(ctx, o.Operator)
	y, errB := b.digest(ctx, o.Operator)
	return x == y, errors.Join(errA, errB)
}

// difference returns how an output of got differs from that of want.
func difference(ctx context.Context, o *Output, want, got results) (*Difference, error) {
	d := new(Difference)
	if o.State == "" {
		return d, d.addRecords(ctx, o.Operator, want, got)
	}
	q := api.EntryQuery{Operator: o.Operator, State: o.State}
	return d, entries.Diff(ctx, want.state(), got.state(), q, d.addEntry)
}

func (d *Difference) addEntry(c api.EntryChange) error {
	key := c.Key
	if c.MapKey != "" {
		key += "[" + c.MapKey + "]"
	}
	if c.Time != nil {
		key += " at " + c.Time.Format(time.RFC3339Nano)
	}
	switch {
	case c.Change == savepoint.Removed:
		d.add(&d.Missing, Example{Kind: missing, Key: key, Value: c.From, Times: 1})
	case c.Change == savepoint.Added:
		d.add(&d.Surplus, Example{Kind: surplus, Key: key, Value: c.To, Times: 1})
	case c.From != c.To: // else only the start of a TTL differs
		d.add(&d.Changed, Example{Kind: changed, Key: key, Value: c.To, Want: c.From, Times: 1})
	}
	return nil
}

// addRecords sorts the records of both runs together, and counts the copies of each.
func (d *Difference) addRecords(ctx context.Context, sink string, want, got results) (err error) {
	sorter := extsort.Sorter{Memory: sortMemory}
	defer func() { err = errors.Join(err, sorter.Close()) }()
	for i, r := range []results{want, got} {
		side := []byte{byte(i)}
		if err := r.records(ctx, sink, func(record []byte) error { return sorter.Add(ctx, record, side) }); err != nil {
			return err
		}
	}
	it := sorter.Sorted(ctx)
	var record []byte
	for more := it.Next(); more; {
		record = append(record[:0], it.Key...)
		var copies [2]int64
		for ; more && bytes.Equal(it.Key, record); more = it.Next() {
			copies[it.Value[0]]++
		}
		switch n := copies[1] - copies[0]; {
		case n < 0:
			d.add(&d.Missing, Example{Kind: missing, Value: string(record), Times: -n})
		case n > 0:
			d.add(&d.Surplus, Example{Kind: surplus, Value: string(record), Times: n})
		}
	}
	return it.Err()
}

// add counts e, and keeps it if it is among the first of its kind.
func (d *Difference) add(count *int64, e Example) {
	kept := 0
	for _, other := range d.Examples {
		if other.Kind == e.Kind {
			kept++
		}
	}
	if kept < maxExamples {
		e.Key, e.Value, e.Want = shorten(e.Key), shorten(e.Value), shorten(e.Want)
		d.Examples = append(d.Examples, e)
	}
	*count += e.Times
}

func shorten(s string) string {
	if len(s) <= maxExampleSize {
		return s
	}
	return strings.ToValidUTF8(s[:maxExampleSize], "") + "…"
}
