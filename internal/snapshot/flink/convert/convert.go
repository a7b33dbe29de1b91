// Package convert writes a savepoint for a program from a checkpoint of Flink.
//
// The program's plan drives the import: it has the uids, the states and their schemas. State is
// converted exactly, or the import is refused with the name of the operator and the state. The result
// is a statecheck.Report, so that it is shown like that of `weir check`.
//
// Keyed state is streamed through two sorters of bounded size: that of savepoint.Writer, and one that
// finds keys which become equal. Operator state is held in memory, as it is in _metadata. The package
// starts no goroutine.
//
// Read convert.go first, then pair.go, operator.go and states.go. output.go encodes entries, hook.go
// and keyhook.go call the user's functions, suggest.go finds mappings, and windows.go and
// connector.go know Flink's own operators.
//
// This package is not for import.
package convert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// Options are the options of Import. Package savepoint/flink describes them.
type Options struct {
	Check            bool
	AllowNonRestored bool
	MapUIDs          map[string]string // a uid or id of Flink → a uid of the program
	MapStates        map[string]string // the program's uid, a colon and a state of Flink → a state of the program
	AssumeStopped    bool
	FollowAbsolute   bool
	Types            []codec.Type
}

// importer is the state of a call of Import.
type importer struct {
	Options
	ctx  context.Context
	plan *metapb.Plan
	c    *checkpoint.Checkpoint
	now  int64 // in ms since 1970; the TTL of entries without a time starts then

	w       *savepoint.Writer // nil if nothing is written
	outputs []*writer
	fatal   error // the first I/O error; unlike a refusal, it ends the import
	table   *table
	trial   bool // only a sample is converted, to see if it fits
}

// Import converts the Flink checkpoint at src to a savepoint in the folder dst, from which the
// program with that plan can start. If some state can't be converted, the result lists the reasons,
// and nothing is written. An error means that files could not be read or written.
func Import(ctx context.Context, src, dst string, plan *metapb.Plan, o Options, hooks ...Hook) (_ *Result, err error) {
	c, err := checkpoint.Open(ctx, src, checkpoint.Options{FollowAbsolute: o.FollowAbsolute})
	if err != nil {
		return nil, err
	}
	defer c.Close() // the files were only read
	im := &importer{Options: o, ctx: ctx, plan: plan, c: c, now: time.Now().UnixMilli(), table: newTable(c, plan)}
	all, err := im.prepare(hooks)
	if err != nil {
		return im.table.refuseAll(err), nil
	}
	if !o.Check {
		if im.w, err = savepoint.Create(ctx, dst, plan.Name); err != nil {
			return nil, err
		}
	}
	defer func() { err = errors.Join(err, im.close()) }()
	if err := im.convert(all); err != nil {
		return nil, err
	}
	r := im.table.result()
	if im.w == nil || !r.Restorable {
		return r, nil
	}
	d, err := im.w.Finish()
	if err != nil {
		return nil, err
	}
	r.Location = d.Location
	return r, nil
}

// prepare returns a conversion for each operator of Flink. An error is a reason to refuse the whole
// checkpoint.
func (im *importer) prepare(hooks []Hook) ([]*conversion, error) {
	switch {
	case im.c.Ending == checkpoint.Drained:
		return nil, errors.New("the job was drained, so its event time has ended and its windows and timers have fired: " +
			"import a savepoint from before the drain, or one of flink stop without --drain")
	case im.c.Ending == checkpoint.Unknown && !im.AssumeStopped:
		return nil, errors.New("it does not show how the job has ended, as none of Flink 1.15 does, and after --drain its windows and timers " +
			"have fired: pass --assume-stopped if flink stop took it without --drain, and has succeeded")
	case len(im.c.MasterStates) > 0:
		return nil, fmt.Errorf("it has the master states %q, which only their checkpoint hooks in Flink can restore: "+
			"take a savepoint of the job without these hooks", im.c.MasterStates)
	}
	targets, err := im.match()
	if err != nil {
		return nil, err
	}
	var all []*conversion
	for _, from := range im.c.Operators {
		all = append(all, im.newConversion(from, targets[from]))
	}
	for _, old := range slices.Sorted(maps.Keys(im.MapStates)) {
		if err := checkStateMapping(all, old, im.MapStates[old]); err != nil {
			return nil, fmt.Errorf("--map-state %s=%s: %w", old, im.MapStates[old], err)
		}
	}
	var types codec.Types
	for _, t := range im.Types {
		if err := types.Add(t); err != nil {
			return nil, err
		}
	}
	for _, h := range hooks {
		if h.toAll != nil {
			if err := h.toAll(all, &types); err != nil {
				return nil, err
			}
		} else if err := h.attach(all, &types); err != nil {
			return nil, fmt.Errorf("%v: %w", h, err)
		}
	}
	return all, nil
}

// match maps each operator of Flink to its counterpart in the program.
func (im *importer) match() (map[*checkpoint.Operator]*metapb.Operator, error) {
	if problem, hint := statecheck.CheckMapping(im.plan, im.MapUIDs); problem != "" {
		return nil, fmt.Errorf("%s; %s", problem, hint)
	}
	targets, taken := map[*checkpoint.Operator]*metapb.Operator{}, map[*metapb.Operator]bool{}
	for _, old := range slices.Sorted(maps.Keys(im.MapUIDs)) {
		uid, from := im.MapUIDs[old], im.c.Operator(old)
		switch {
		case from == nil:
			return nil, fmt.Errorf("--map-uid %s=%s: the snapshot has no operator with that uid or id; %v",
				old, uid, advice.DescribeSnapshot(im.c.Folder).For("to list them"))
		case targets[from] != nil:
			return nil, fmt.Errorf("--map-uid gives the state of %q to both %q and %q", old, targets[from].Uid, uid)
		}
		to := im.plan.Operators[slices.IndexFunc(im.plan.Operators, func(op *metapb.Operator) bool { return op.Uid == uid })]
		targets[from], taken[to] = to, true
	}
	for _, to := range im.plan.Operators {
		if from := im.c.Operator(to.Uid); from != nil && targets[from] == nil && !taken[to] && !to.Hidden {
			targets[from] = to
		}
	}
	return targets, nil
}

// checkStateMapping checks one --map-state option: Flink must have the state source, given as
// UID:NAME, and the program must declare the state target. source is not split at the colon,
// because both the uid and the name may contain colons.
func checkStateMapping(all []*conversion, source, target string) error {
	for _, c := range all {
		if c.to == nil || !slices.ContainsFunc(c.from.States, func(s *checkpoint.State) bool { return c.to.Uid+":"+s.Name == source }) {
			continue
		}
		if declaredState(c.to, target) == nil {
			return fmt.Errorf("operator %q of the program declares no state %q", c.to.Uid, target)
		}
		return nil
	}
	return errors.New("the snapshot has no such state; give the operator's uid in the program, and the state's name in Flink")
}

// convert converts all operators, and adds the results and the hints to the report.
func (im *importer) convert(all []*conversion) error {
	if err := im.convertAll(all...); err != nil {
		return err
	}
	for _, w := range im.outputs {
		w.describe()
	}
	return im.suggest(all)
}

// convertAll converts operators. Sources and sinks come first, because they are small and the most
// likely to be refused.
func (im *importer) convertAll(all ...*conversion) error {
	for _, step := range []func(*conversion) error{(*conversion).begin, (*conversion).finish} {
		for _, c := range all {
			if c.refused {
				continue
			}
			if err := step(c); err != nil {
				return err
			}
		}
	}
	return im.fatal
}

// recordFatal records an I/O error and returns it. The error ends the import, even if a caller
// mistakes it for a refusal.
func (im *importer) recordFatal(err error) error {
	if im.fatal == nil {
		im.fatal = err
	}
	return err
}

// close deletes the temporary files and, unless it is complete, the savepoint.
func (im *importer) close() (err error) {
	for _, w := range im.outputs {
		err = errors.Join(err, w.origins.Close())
	}
	if im.w != nil {
		err = errors.Join(err, im.w.Abort())
	}
	return err
}

// declaredState returns the state of op with that name, or nil. op may be nil.
func declaredState(op *metapb.Operator, name string) *metapb.State {
	for _, s := range op.GetStates() {
		if s.Name == name {
			return s
		}
	}
	return nil
}
