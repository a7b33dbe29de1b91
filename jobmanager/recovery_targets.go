package jobmanager

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/recovery"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// At a second site the sinks' targets are replicas too, and may be behind the snapshot. The job starts
// from the snapshot all the same, because results that were archived look like those that are lost.
// A target may also have results beyond the snapshot. They stay, because they may have no other copy.

// checkedTargets is what the sinks say about the snapshot of a recovery.
type checkedTargets struct {
	agree             []string // uids of the sinks whose targets have all its results
	warnings, notices []string
}

// checkTargets asks the sinks of a program whether their targets have the results of the snapshot,
// and what they have beyond it.
func (v *recoverer) checkTargets(ctx context.Context, program *weirpb.MakePlan, settings []*metapb.Setting) (c checkedTargets, _ error) {
	send := func(check *weirpb.CheckTargets) ([]*weirpb.TargetCheck, error) {
		q := proto.CloneOf(program)
		q.CheckTargets = check
		made, err := v.m.runProgram(ctx, q)
		if err == nil {
			_, err = planOf(made)
		}
		return made.GetTargetChecks(), err
	}
	ask := func(snapshots []string) ([]*weirpb.TargetCheck, error) {
		return send(&weirpb.CheckTargets{Snapshots: snapshots, Config: settings})
	}
	known, err := v.knownJobs(ctx)
	if err != nil {
		return c, err
	}
	run, abandoned := recovery.Branches(v.facts.Point.GetJobId(), known)
	// The files of the lineage's job on this cluster are beyond the snapshot too. They are the only
	// copies of their results until a start has replaced that job, which a dry run does not.
	deferred := v.dryRun && v.asked.Recovery.Again && v.lineage != nil
	if deferred {
		run, abandoned = "", nil
	}
	answers, err := send(&weirpb.CheckTargets{Snapshots: []string{v.asked.Restore.Path}, Config: settings, RunId: run, Abandoned: abandoned})
	if err != nil {
		return c, err
	}
	if deferred && len(answers) > 0 {
		c.notices = append(c.notices, fmt.Sprintf("what the sinks' targets have beyond the snapshot is named only when the start replaces job %s, "+
			"which needs its output until then", v.lineage.JobId))
	}
	var behind, clauses []string
	for _, a := range answers {
		for _, text := range a.Surplus {
			c.warnings = append(c.warnings, fmt.Sprintf("the target of sink %q has %s", a.Uid, text))
		}
		switch {
		case a.Problem != "":
			c.notices = append(c.notices, fmt.Sprintf("the target of sink %q is not checked: %s", a.Uid, a.Problem))
		case a.Lacks != "":
			behind = append(behind, a.Uid)
			clauses = append(clauses, fmt.Sprintf("the target of sink %q lacks %s", a.Uid, a.Lacks))
		default:
			c.agree = append(c.agree, a.Uid)
		}
	}
	for _, uid := range v.manifest.Sinks {
		if !slices.ContainsFunc(answers, func(a *weirpb.TargetCheck) bool { return a.Uid == uid }) {
			c.notices = append(c.notices, fmt.Sprintf("sink %q can't check its target; if that is a copy, compare it with the snapshot's time", uid))
		}
	}
	if len(behind) == 0 {
		return c, nil
	}
	agreed, err := newestAgreed(ctx, v.facts.Older, behind, ask)
	older := "the sinks agree with no older snapshot"
	if agreed != "" {
		older = "the newest snapshot that the sinks agree with is " + agreed
		c.notices = append(c.notices, v.goBack(agreed).String())
	}
	c.warnings = append(c.warnings, strings.Join(clauses, ", and ")+", which the job does not publish again; "+older)
	return c, err
}

// knownJobs returns the entries of the lineage's jobs in the replica, and then those on this cluster.
// On the way back, only this cluster knows the jobs that it has started after the last replication.
func (v *recoverer) knownJobs(ctx context.Context) ([]*metapb.Publication, error) {
	retired, err := askLeader(ctx, v.d, func(d *Dispatcher, respond func(*metapb.Lineage, error)) {
		respond(d.lineages.retired[v.request.Lineage], nil)
	})
	known := slices.Concat(v.facts.Published, v.lineage.GetPublished(), retired.GetPublished())
	if v.newest != nil { // it has no entry until it is cleaned up
		r := v.newest.Record
		known = append(known, &metapb.Publication{JobId: r.JobId, RunId: r.RunId, Origin: r.RestorePoint})
	}
	return known, err
}

// newestAgreed returns the first of the snapshots that is whole, that the sinks in behind agree with,
// and that no other sink objects to. It returns "" if there is none.
func newestAgreed(ctx context.Context, snapshots, behind []string, ask func([]string) ([]*weirpb.TargetCheck, error)) (string, error) {
	for len(snapshots) > 0 {
		if !isWhole(ctx, snapshots[0]) {
			snapshots = snapshots[1:]
			continue
		}
		answers, err := ask(snapshots)
		if err != nil || len(answers) == 0 {
			return "", err
		}
		last := answers[len(answers)-1].Snapshot
		objected := slices.ContainsFunc(answers, func(a *weirpb.TargetCheck) bool { return a.Snapshot == last && a.Lacks != "" })
		unknown := slices.ContainsFunc(answers, func(a *weirpb.TargetCheck) bool { return a.Problem != "" && slices.Contains(behind, a.Uid) })
		if !objected && isWhole(ctx, last) {
			if unknown {
				return "", nil
			}
			return last, nil
		}
		snapshots = snapshots[max(0, slices.Index(snapshots, last))+1:]
	}
	return "", nil
}

// goBack returns the hint that starts from the snapshot that the sinks agree with.
func (v *recoverer) goBack(agreed string) advice.Hint {
	const purpose = "unless you have archived the missing results, write them again from an older snapshot"
	if v.dryRun {
		return advice.RecoverFrom(purpose, v.request.From, v.request.Lineage, v.words(agreed)...)
	}
	return advice.RecoverAgain(purpose, v.asked.ID, advice.ByCancel, v.request.From, v.request.Lineage, v.words(agreed)...)
}
