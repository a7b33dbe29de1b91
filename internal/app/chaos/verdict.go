package chaos

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/weirstream/weir/internal/base/exit"
)

// runRecorded runs the job with recorders in place of its sinks, and compares the runs.
func (t *test) runRecorded(ctx context.Context) error {
	if err := t.runUndisturbed(ctx); err != nil {
		return err
	}
	if !t.comparesAnything() {
		t.say("there is nothing to compare; the faults only show whether the job recovers")
	}
	if err := t.try(ctx, "with restarts that replay the input", replays(), t.parallelism); err != nil {
		return err
	}
	if err := t.try(ctx, fmt.Sprintf("with the faults of seed %d", t.Seed), failures(t.rng), t.parallelism); err != nil {
		return err
	}
	if t.hasCopies() {
		if err := t.try(ctx, "with the loss of hosts and of their standby copies", losses(t.rng), t.parallelism); err != nil {
			return err
		}
	}
	if t.rescaled > 0 {
		if err := t.try(ctx, "with rescales", rescales(t.rng, t.parallelism, t.rescaled), t.rescaled); err != nil {
			return err
		}
		if err := t.tryLagging(ctx); err != nil {
			return err
		}
	}
	if !t.comparesAnything() {
		return exit.New(exit.CodeInconclusive, "NOTHING_COMPARED",
			"nothing could be compared: each sink and keyed state is empty, or differs between undisturbed runs",
			"give the program input and arguments with which a result depends neither on the clock nor on the order of arrival; -p 1 may help")
	}
	t.report.Verdict = Equal
	return nil
}

func (t *test) comparesAnything() bool {
	return slices.ContainsFunc(t.report.Outputs, func(o *Output) bool { return o.Compared && o.Size > 0 })
}

// runUndisturbed makes the two runs that decide which outputs are compared.
func (t *test) runUndisturbed(ctx context.Context) error {
	first, err := t.execute(ctx, "undisturbed", t.parallelism, ascending, func(r *run) error {
		r.release()
		return r.awaitFirstEnd()
	})
	if err != nil {
		return err
	}
	t.reference = first.results
	t.input, _ = first.monitor.progress()
	if t.report.Outputs, err = t.reference.outputs(ctx, t.plan); err != nil {
		return err
	}
	if err := t.countWindows(ctx, t.reference); err != nil {
		return err
	}
	_, err = t.control(ctx, "undisturbed, at a slower pace", t.parallelism, descending, slowPace, t.report.Outputs)
	return err
}

// control makes an undisturbed run, and returns the outputs on which it agrees with the first one. It
// excludes the others from comparisons at this parallelism.
func (t *test) control(ctx context.Context, title string, parallelism int, o order, pace script, outputs []*Output) ([]*Output, error) {
	if len(outputs) == 0 {
		return nil, nil
	}
	r, err := t.execute(ctx, title, parallelism, o, pace)
	if err != nil {
		return nil, err
	}
	if err := t.countWindows(ctx, r.results); err != nil {
		return nil, err
	}
	same, others, err := t.compare(ctx, r, outputs)
	if err != nil {
		return nil, err
	}
	for _, output := range others {
		if parallelism != t.parallelism {
			output.DependsOnParallelism = true
			continue
		}
		output.Compared = false
		if output.Disagreement, err = difference(ctx, output, t.reference, r.results); err != nil {
			return nil, fmt.Errorf("compare %v: %w", output, err)
		}
	}
	return same, t.discard(r)
}

// compare divides the outputs that are still compared by whether r agrees with the first run on them.
func (t *test) compare(ctx context.Context, r *run, outputs []*Output) (same, others []*Output, err error) {
	for _, o := range outputs {
		if !o.Compared || o.DependsOnParallelism {
			continue
		}
		switch ok, err := agree(ctx, o, t.reference, r.results); {
		case err != nil:
			return nil, nil, fmt.Errorf("compare %v: %w", o, err)
		case ok:
			same = append(same, o)
		default:
			others = append(others, o)
		}
	}
	return same, others, nil
}

func (t *test) discard(r *run) error {
	if t.Keep {
		return nil
	}
	return os.RemoveAll(string(r.results))
}

// try injects the faults of steps, and returns an error if they change an output. If the input ends
// too early, further runs get the remaining faults. parallelism is the highest that the steps set.
func (t *test) try(ctx context.Context, title string, steps []step, parallelism int) error {
	for start := t.parallelism; len(steps) > 0; title = "with the remaining faults" {
		r, err := t.execute(ctx, title, start, unordered, withFaults(steps))
		if err != nil {
			return err
		}
		if r.faults == 0 {
			return noFault(fmt.Sprintf("the input of run %d ended before the first one", t.runs),
				"give the job more input; a reader of your own must not return more records than its batch has room for")
		}
		if err := t.judgeWindows(ctx, r.results); err != nil {
			return err
		}
		// Watermarks in flight are not part of a checkpoint, so a lag changes which records are late.
		if steps[0].action == rescaleLagging {
			err = t.discard(r)
		} else {
			err = t.judge(ctx, r, parallelism)
		}
		if err != nil {
			return err
		}
		steps = steps[r.faults:]
		start = parallelism // the first step has set it
	}
	return nil
}

// judge returns an error if a run with faults differs in an output that undisturbed runs with its
// parallelism and its pauses do not change.
func (t *test) judge(ctx context.Context, r *run, parallelism int) error {
	_, differing, err := t.compare(ctx, r, t.report.Outputs)
	if err != nil {
		return err
	}
	if len(differing) > 0 {
		t.say("%v differs; checking that the faults are the cause", differing[0])
	}
	title := fmt.Sprintf("undisturbed, at parallelism %d", parallelism)
	if differing, err = t.control(ctx, title, parallelism, descending, fullSpeed, differing); err != nil {
		return err
	}
	if differing, err = t.control(ctx, title+", with the pauses of the faults", parallelism, unordered, paceOf(r), differing); err != nil {
		return err
	}
	if len(differing) == 0 {
		return t.discard(r)
	}
	for _, o := range differing {
		if o.Difference, err = difference(ctx, o, t.reference, r.results); err != nil {
			return fmt.Errorf("compare %v: %w", o, err)
		}
	}
	t.report.Verdict = Different
	message := fmt.Sprintf("the faults have changed the results, first in %v", differing[0])
	if key := differing[0].Difference.Examples[0].Key; key != "" {
		message += " at key " + key
	}
	return exit.New(exit.CodeFailed, "RESULTS_DIFFER", message,
		"look for data in a field or a global variable instead of in state, and for a source that does not store its position")
}
