package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/internal/snapshot/extsort"
	"github.com/weirstream/weir/proto/metapb"
)

// windowSinks returns the uids of the sinks that get the results of tumbling or sliding windows of
// event time, in the call that emits them. Only there is the key of a result known.
func windowSinks(plan *metapb.Plan) (uids []string) {
	for _, op := range plan.Operators {
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK && followsWindows(plan, op) {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}

func followsWindows(plan *metapb.Plan, op *metapb.Operator) bool {
	if len(op.Inputs) != 1 || op.Inputs[0].Distribution != metapb.Distribution_DISTRIBUTION_FORWARD || op.Inputs[0].Side != "" {
		return false
	}
	from := plan.Operators[op.Inputs[0].From]
	if len(from.KeySchema) > 0 {
		return firesOnce(from.StateShape)
	}
	// An operator with state, such as an asynchronous one, may emit a result during the call for another key.
	return len(from.States) == 0 && !from.GetEventTime() && followsWindows(plan, from)
}

// firesOnce reports whether an operator of that shape fires each window by one timer. Snapshots store
// shapes, so their texts do not change. The second kind may have a lateness, which its shape omits.
func firesOnce(shape string) bool {
	return strings.HasPrefix(shape, "windows of ") && !strings.Contains(shape, "processing time") &&
		(strings.HasSuffix(shape, ", in slices") || strings.HasSuffix(shape, ", with the trigger window.OnEventTime"))
}

// windowCount describes the windows that a sink has committed in a run.
type windowCount struct {
	windows     int64
	updated     bool       // some window has fired several times, in whichever way
	republished Difference // the windows that several timers have fired
}

// firings calls f for each firing that a sink has committed.
func (r results) firings(sink string, f func(instrument.Firing) error) error {
	dir := filepath.Join(r.sinks(), sink)
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range files {
		name, committed := strings.CutSuffix(entry.Name(), instrument.CommittedSuffix)
		if !committed {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, name+instrument.FiringsSuffix))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var all []instrument.Firing
		if err == nil {
			err = json.Unmarshal(text, &all)
		}
		for i := 0; err == nil && i < len(all); i++ {
			err = f(all[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// windows sorts the firings of a sink by window, and counts those of each.
func (r results) windows(ctx context.Context, sink string) (c windowCount, err error) {
	sorter := extsort.Sorter{Memory: sortMemory}
	defer func() { err = errors.Join(err, sorter.Close()) }()
	err = r.firings(sink, func(f instrument.Firing) error {
		if strings.HasSuffix(f.Key, "…") { // it may stand for several keys
			return nil
		}
		var result []byte // empty for an update
		if f.ByTimer {
			result = []byte(f.Record)
		}
		end := time.UnixMilli(f.Time + 1).UTC().Format(time.RFC3339Nano)
		return sorter.Add(ctx, []byte(f.Key+", window until "+end), result)
	})
	if err != nil {
		return c, err
	}
	it := sorter.Sorted(ctx)
	var window []byte
	for more := it.Next(); more; c.windows++ {
		window = append(window[:0], it.Key...)
		var results []string
		for n := 0; more && bytes.Equal(it.Key, window); more, n = it.Next(), n+1 {
			c.updated = c.updated || n > 0
			if len(it.Value) > 0 {
				results = append(results, string(it.Value))
			}
		}
		if slices.Sort(results); len(results) > 1 {
			c.republished.add(&c.republished.Surplus, Example{Kind: surplus, Key: string(window), Want: results[0], Value: results[1], Times: 1})
		}
	}
	return c, it.Err()
}

// countWindows sets Output.Windows from the first undisturbed run. If any undisturbed run has several
// results for a window, as with a lateness or with keys that are printed alike, the sink is not checked.
func (t *test) countWindows(ctx context.Context, r results) error {
	sinks := windowSinks(t.plan)
	for _, o := range t.report.Outputs {
		if o.State != "" || !slices.Contains(sinks, o.Operator) {
			continue
		}
		switch c, err := r.windows(ctx, o.Operator); {
		case err != nil:
			return fmt.Errorf("count the windows of %v: %w", o, err)
		case c.updated:
			o.Windows = 0
		case r == t.reference:
			o.Windows = c.windows
		}
	}
	return nil
}

// judgeWindows returns an error if a run with faults has published a window twice. That needs no
// control run, because no pause and no parallelism allows it.
func (t *test) judgeWindows(ctx context.Context, r results) error {
	var first *Output
	for _, o := range t.report.Outputs {
		if o.Windows == 0 {
			continue
		}
		c, err := r.windows(ctx, o.Operator)
		if err != nil {
			return fmt.Errorf("count the windows of %v: %w", o, err)
		}
		if c.republished.Surplus > 0 {
			if o.Republished = &c.republished; first == nil {
				first = o
			}
		}
	}
	if first == nil {
		return nil
	}
	t.report.Verdict = Different
	return exit.New(exit.CodeFailed, "RESULTS_DIFFER",
		fmt.Sprintf("the faults have made %v publish a window twice, first at key %s", first, first.Republished.Examples[0].Key),
		"that is a bug of Weir, not of the job; build the job with the newest release, and report the bug if it remains")
}
