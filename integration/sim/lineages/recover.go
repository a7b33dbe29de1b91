package lineages

import (
	"cmp"
	"context"
	"errors"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// This file models weir recover, and recovery.go of package jobmanager.

// targetLacks stands for the warning about an output that is behind the snapshot.
const targetLacks = "the target of the sink lacks results"

// recoverRequest has the arguments of weir recover --start, or --drill.
type recoverRequest struct {
	*replica
	again, drill bool
	older        bool // -s names the newest of the older snapshots that the sinks agree with
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == code
}

// recover runs the command. It returns the id that a new job gets.
func (w *world) recover(r recoverRequest) (id string, _ error) {
	listed := r.scan()
	at, m, err := listed.Newest(context.Background(), w.journey.lineage, r.whole)
	if m != nil {
		w.checkChosen(r.replica, w.snapshots[at], m)
	}
	if newest := w.snapshots[at]; m != nil && r.older {
		at, m, err = listed.Newest(context.Background(), w.journey.lineage, func(at string) bool {
			c := w.snapshots[at].cut
			return c != newest.cut && r.whole(at) && !w.lacks(c)
		})
	}
	if m == nil {
		return "", cmp.Or(err, error(errNotFound))
	}
	id = w.newID("j")
	w.log("$ recover %s again=%v drill=%v -s=%v (%s)", at, r.again, r.drill, r.older, id)
	err = w.call(func(l *leader) error { return l.startRecovered(id, r, at, m) })
	w.log("$ recover (%s) returns %v", id, err)
	return id, err
}

// startRecovered starts the job id, unless that is needless. The command has chosen the snapshot at the
// path at, and the program of m.
func (l *leader) startRecovered(id string, r recoverRequest, at string, m *metapb.Manifest) error {
	if l.accepted[id] != ha.NotAccepted {
		return nil
	}
	request := lineage.Recovery{Lineage: m.Lineage, Again: r.again, Chosen: r.older, From: "/replica"}
	rec := &metapb.JobRecord{JobId: id, BinarySha256: m.Job.BinarySha256}
	if r.drill {
		request.Lineage = lineage.DerivedID(m.Lineage, "drill")
		request.Again = true
		rec.Name = "drill:sim"
	} else {
		facts, err := r.scan().Facts(context.Background(), m.Lineage, at)
		if err != nil {
			panic("weir: BUG: " + err.Error())
		}
		request.Point = facts.Point
		request.Elsewhere = facts.Published
		request.Losses = facts.Warnings
		rec.Config = m.Job.Config
		request.Args, request.Changed = l.describe(rec).Args, l.allRules
	}
	_, _ = l.awaitEnded(l.table[request.Lineage].GetJobId()) // wait for the clean-up of the newest job
	x := l.table[request.Lineage]
	x = cmp.Or(lineage.WithEnds(x, func(id string) *ha.JobState { return l.ended[job.ID(id)] }, planOf), x)
	newest := l.ended[job.ID(x.GetJobId())]
	if running := l.masters[x.GetJobId()]; running != nil {
		newest = running.status()
	}
	how, err := lineage.Table{request.Lineage: x}.Resume(request, newest)
	if !r.drill {
		l.checkResumption(r, l.snapshots[at].cut, x, how, err)
	}
	if err != nil || how.Existing != "" {
		return err
	}
	from := api.Restore{Path: at}
	if how.Continues != "" {
		from, err = lineage.LastState(newest)
		if err != nil {
			return err
		}
		from = l.orEqualCheckpoint(newest, from)
		rec = l.successorOf(newest.Record, id, "")
		request.Continues = how.Continues
		request.Losses = nil
	} else if !r.drill && l.lacks(l.snapshots[at].cut) {
		request.Losses = append(request.Losses, targetLacks)
	}
	l.setDir(rec, false)
	in := intent{start: true, after: how.Continues, replaces: x.GetJobId(), recovery: &r}
	return l.submit(lineage.Request{Record: rec, Recovery: &request, After: how.Continues}, from, in)
}
