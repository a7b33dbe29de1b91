package jobmanager

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

// count returns how many of the lines contain text.
func count(lines []string, text string) int {
	return len(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(line, text) }))
}

// sameWarnings reports whether a start has the warnings of its check. It may add a hint that names its job.
func sameWarnings(c api.StartCheck, s api.Submitted) bool {
	return slices.EqualFunc(s.Warnings, c.Warnings, strings.HasPrefix)
}

// planAs makes tm plan programs that are built with this version, and have these warnings. The argument "fail" makes one fail.
func planAs(tm *scriptedTM, version string, warnings ...string) {
	tm.set(func() {
		tm.plans = func(q *weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
			plan := testPlan()
			plan.Args, plan.WeirVersion, plan.Operators[0].Warnings = q.Args, version, warnings
			return &weirpb.ProgramPlan{Plan: job.PlanBytes(plan)}, nil
		}
	})
}

// eventTexts returns the texts of a job's warnings.
func (w *world) eventTexts(id string) (texts []string) {
	for _, e := range must(w.manager.API().Events(w.t.Context(), job.ID(id), 0, 1000))(w.t).Events {
		if e.Type == api.EventWarning {
			texts = append(texts, e.Text)
		}
	}
	return texts
}

// TestEachStartGathersTheSame checks that a fact about the program reaches each way to start a job and its
// check, and becomes one warning in the response and one in the job's events.
func TestEachStartGathersTheSame(t *testing.T) {
	const warning = "the program has a warning"
	inWorld(t, func(t *testing.T, w *world) {
		a := func() API { return w.manager.API() }
		planAs(w.upgradable(), "", warning)
		planAs(w.join("tm2"), "", warning)
		w.checkpoints(1)
		once := func(way string, said []string, id string) {
			t.Helper()
			if count(said, warning) != 1 || id != "" && count(w.eventTexts(id), warning) != 1 {
				t.Errorf("%s says %q", way, said)
			}
		}
		id := string(testJob)
		once("the check of an upgrade", must(a().CheckStart(t.Context(), testJob, api.StartRequest{Args: []string{"v2"}}))(t).Warnings, "")
		for way, r := range map[string]api.UpgradeRequest{
			"an upgrade": {Args: []string{"v2"}}, "blue/green": {Args: []string{"v3"}, BlueGreen: true},
			"a rollback": {Args: []string{"fail"}}, "without state": {Args: []string{"v4"}, Mode: api.ModeStateless},
		} {
			u := w.upgrade(id, r)
			id = u.Job
			w.until("the job has a checkpoint", func() bool { return w.viewOf(job.ID(id)).Checkpoints.Completed > 0 })
			once(way, u.Notes, map[bool]string{true: id}[u.Error == nil])
		}
		must(0, w.manager.Cancel(t.Context(), job.ID(id)))(t)
		must(w.manager.Wait(t.Context(), job.ID(id)))(t)
		checked := must(a().CheckStart(t.Context(), job.ID(id), api.StartRequest{}))(t)
		started := must(a().StartAgain(t.Context(), job.ID(id), api.StartRequest{}))(t)
		once("a start", started.Warnings, started.JobID)
		if !sameWarnings(checked, started) {
			t.Errorf("the check says %q, and the start %q", checked.Warnings, started.Warnings)
		}
	})
}

// TestOldTaskManagers checks that only an upgrade and its check are refused for a TaskManager that is too old.
func TestOldTaskManagers(t *testing.T) {
	const older = "gets no slots on older TaskManagers"
	inWorld(t, func(t *testing.T, w *world) {
		a := w.manager.API()
		planAs(w.upgradable(), "0.6.0")
		id := job.ID(w.upgrade(string(testJob), api.UpgradeRequest{Args: []string{"v2"}}).Job)
		old := w.join("tm2")
		planAs(old, "0.6.0")
		old.set(func() { old.editHello = func(h *weirpb.RegisterTaskManager) { h.Version = "0.5.0" } })
		old.reconnect()
		w.until("a check of a start warns", func() bool {
			c := must(a.CheckStart(t.Context(), id, api.StartRequest{}))(t)
			return c.Possible && count(c.Warnings, older) == 1
		})
		checked := must(a.CheckStart(t.Context(), id, api.StartRequest{Args: []string{"v3"}}))(t)
		_, upgraded := a.Upgrade(t.Context(), id, api.UpgradeRequest{Args: []string{"v3"}})
		if checked.Possible || count(checked.Problems, "VERSION_MISMATCH") != 1 || code(upgraded) != "VERSION_MISMATCH" {
			t.Errorf("the check of an upgrade: %v; the upgrade: %v", checked, upgraded)
		}
		must(0, w.manager.Cancel(t.Context(), id))(t)
		must(w.manager.Wait(t.Context(), id))(t)
		c := must(a.CheckStart(t.Context(), id, api.StartRequest{}))(t)
		started := must(a.StartAgain(t.Context(), id, api.StartRequest{}))(t)
		if !c.Possible || count(c.Warnings, older) != 1 || !sameWarnings(c, started) {
			t.Errorf("the check says %+v, and the start %q", c, started.Warnings)
		}
	})
}
