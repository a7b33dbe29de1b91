package api

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestKeepsFailing(t *testing.T) {
	now := time.Date(2026, 3, 2, 9, 0, 0, 0, time.UTC)
	ago := func(s int) time.Time { return now.Add(-time.Duration(s) * time.Second) }
	failures := func(regions int, seconds ...int) (all []Failure) {
		for _, s := range seconds {
			for r := range regions {
				all = append(all, Failure{Time: ago(s), Task: fmt.Sprintf("out[%d]", r), Cause: "refused\nstack"})
			}
		}
		return all
	}
	completed := []Checkpoint{{Status: CheckpointCompleted, TriggeredAt: ago(1)}, {Status: CheckpointCompleted, TriggeredAt: ago(2)}}
	for name, c := range map[string]struct {
		job  Job
		want bool
	}{
		"two failures":                  {Job{Failures: failures(1, 5, 10)}, false},
		"three failures":                {Job{Failures: failures(1, 5, 10, 15)}, true},
		"after timeouts of checkpoints": {Job{Failures: failures(1, 500, 1110, 1720)}, true},
		"on three days":                 {Job{Failures: failures(1, 5, 86400, 2*86400)}, false},
		"calm since":                    {Job{Failures: failures(1, 60, 65, 70)}, false},
		"a long back-off":               {Job{State: StateRestarting, Failures: failures(1, 60, 65, 70)}, true},
		"one failure of many regions":   {Job{Failures: failures(5, 1), Restarts: 7}, false},
		"failures of many regions":      {Job{Failures: failures(8, 5, 35), Restarts: 7}, true},
		"recovered":                     {Job{Failures: failures(1, 5, 65, 125), Checkpoints: Checkpoints{History: completed}}, false},
		"checkpoints between failures": {Job{Failures: failures(1, 5, 65, 125),
			Checkpoints: Checkpoints{History: completed, RestoredFrom: &Checkpoint{TriggeredAt: ago(6)}}}, true},
		"ended": {Job{State: StateFailed, Failures: failures(1, 5, 10, 15)}, false},
	} {
		if l := c.job.Flow(now).Limit; (l.Cause == CauseFailing) != c.want {
			t.Errorf("%s: %+v", name, l)
		}
	}
	j := Job{State: StateRunning, Failures: failures(1, 20, 40, 60), Waits: []Wait{
		{UID: "out", Kind: KindSink, Call: "Commit", Since: ago(7), DurationMS: 7200, Server: "db:5432", Error: "no\nroute"},
	}}
	const wait = "Sink out has been waiting for db:5432 since 2026-03-02 08:59:53 UTC (7s): no route."
	if l := j.Flow(now).Limit; l.Text != "This job keeps failing: 3 failures since 2026-03-02 08:59:00 UTC." ||
		l.Detail != "The last one, at 08:59:40 UTC: refused. "+wait {
		t.Errorf("%+v", l)
	}
	j.Failures = nil
	if l := j.Flow(now).Limit; l.Text != wait || !strings.Contains(l.Detail, "Commit") {
		t.Errorf("%+v", l)
	}
}

// A store comes before a series of failures, in every state of a job that has not ended.
func TestStoreComesFirst(t *testing.T) {
	for _, state := range []string{StateCreated, StateRunning, StateRestarting, StateCancelling} {
		now := time.Unix(1000, 0)
		j := Job{State: state, Failures: []Failure{{Time: now}, {Time: now.Add(-time.Minute)}, {Time: now.Add(-2 * time.Minute)}}}
		j.Waits = []Wait{{Kind: KindHAStore, Server: "etcd:2379", Host: "a", Since: now, DurationMS: 7000, Error: "it is full"}}
		want := "The job has been waiting for the HA store etcd:2379 on host a (the leading JobManager) since " + clock(now) + " (7s): it is full."
		if v := j.Flow(now).Limit; v.Text != want || !strings.Contains(v.Detail, "keeps failing") {
			t.Errorf("%s: %+v", state, v)
		}
	}
}

// A subtask that gets through fewer records than the other one shows no skew, whether it is in a long
// call or on a slow host.
func TestSlowSubtaskIsNoSkew(t *testing.T) {
	for _, c := range []struct {
		rate float64
		want string
	}{{0, CauseCode}, {1, CauseHost}} {
		j := Job{State: StateRunning, Vertices: []Vertex{
			runningVertex(1, "a", KindSource, 0, loadMetrics(.1, .9, 9+c.rate)),
			runningVertex(2, "b", KindTransform, 1, loadMetrics(.1, 0, 9), loadMetrics(1, 0, c.rate)),
		}}
		if v := j.Flow(time.Now()).Limit; v.Cause != c.want || *v.Subtask != 1 {
			t.Errorf("at %v records a second: %+v", c.rate, v)
		}
	}
}

// A subtask that only emits is not on a slow host.
func TestStepsAreNoSlowHost(t *testing.T) {
	emits := loadMetrics(1, 0, 0)
	emits.WriteRate = 1000
	j := Job{State: StateRunning, Vertices: []Vertex{
		runningVertex(1, "a", KindSource, 0, loadMetrics(0, 0, 0)),
		runningVertex(2, "b", KindTransform, 1, loadMetrics(0, 0, 0), emits),
	}}
	if v := j.Flow(time.Now()).Limit; v.Cause != CauseCode || !strings.Contains(v.Detail, "many partners") {
		t.Errorf("%+v", v)
	}
}

// TestHintOfSinkWait checks that the field Awaits chooses the hint, and that the text of Server does not.
func TestHintOfSinkWait(t *testing.T) {
	for _, c := range []struct{ awaits, server, want string }{
		{AwaitsSourceCommit, "other words", "The sink publishes when"},
		{AwaitsRowCorrection, "other words", "Correct the row"},
		{"", "a commit of its source", "Look at the other system"},
	} {
		w := Wait{UID: "out", Kind: KindSink, Server: c.server, Awaits: c.awaits}
		if what, hint := w.explain(); what != "Sink out has been waiting for "+c.server || !strings.HasPrefix(hint, c.want) {
			t.Errorf("%+v: got %q and %q", c, what, hint)
		}
	}
}
