package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/weirstream/weir/client/api"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// TestLife follows one WeirJob. Each line changes what the operator sees; the status is that of the line before.
func TestLife(t *testing.T) {
	w := &WeirJob{Spec: spec{RestoreFrom: "/first"}}
	s := seen{weirJob: w}
	runs := func(id string) {
		s.job, s.snapshot = &api.Job{ID: id, State: api.StateRunning, LastCheckpoint: &api.Checkpoint{TriggeredAt: noon}}, ""
	}
	for _, line := range []struct {
		what   string
		change func()
		action action
		reason reason
		text   string // in the message, or in the arguments of a new Job
	}{
		{"no cluster yet", func() { s.away = errors.New("no answer") }, nothing, reasonAway, "no answer"},
		{"it answers", func() { s.away = nil }, createUpgrade, reasonUpgrading, "--fromSavepoint=/first"},
		{"no image", func() { s.upgrade = upgrade{phase: waiting, trouble: "ErrImagePull"} }, nothing, reasonUpgradeBlocked, "ErrImagePull"},
		{"changed", func() { s.upgrade.outdated = true }, deleteUpgrade, reasonUpgrading, ""},
		{"its pod ends", func() { s.upgrade.phase = deleting }, nothing, reasonUpgrading, ""},
		{"changed during an upgrade", func() { s.upgrade.phase = running }, nothing, reasonUpgrading, "previous"},
		{"submitted", func() { runs("a"); s.upgrade, s.job.LastCheckpoint = upgrade{phase: succeeded}, nil }, nothing, reasonStarting, ""},
		{"takes no checkpoints", func() { s.job.Settings = map[string]string{"execution.checkpointing.interval": "0 ms"} }, nothing, reasonRunning, ""},
		{"too few slots", func() { s.job.Vertices = []api.Vertex{{Wanted: 9}} }, nothing, reasonNoSlots, "wants 9"},
		{"fails", func() { runs("a"); s.job.LastFailure = &api.Failure{Time: noon.Add(1), Cause: "boom"} }, nothing, reasonFailing, "boom"},
		{"recovers", func() { s.job.LastCheckpoint.TriggeredAt = noon.Add(2) }, nothing, reasonRunning, ""},
		{"refused", func() { s.upgrade = upgrade{phase: failed, trouble: "other state"} }, nothing, reasonUpgradeFailed, "other state"},
		{"that pod is deleted", func() { s.upgrade.trouble = "" }, nothing, reasonUpgradeFailed, "other state"},
		{"empty storage", func() { s.upgrade, s.job = upgrade{}, nil }, nothing, reasonLost, "restoreFrom"},
		{"suspended", func() { runs("a"); w.Spec.Suspended = true }, stopJob, reasonStopping, ""},
		{"no savepoint", func() { s.stopFailed = errors.New("disk full") }, stopJob, reasonStopFailed, "disk full"},
		{"resumed during the stop", func() { s.stopFailed, s.stopping, w.Spec.Suspended = nil, true, false }, nothing, reasonStopping, ""},
		{"stopped", func() {
			s.stopping, w.Spec.Suspended, s.job.State, s.snapshot = false, true, api.StateFinished, "/last"
		}, nothing, reasonSuspended, ""},
		{"forgotten by the cluster", func() { s.job, s.snapshot = nil, "" }, nothing, reasonSuspended, ""},
		{"resumed", func() { w.Spec.Suspended = false }, createUpgrade, reasonUpgrading, "--fromSavepoint=/last"},
		{"cancelled by hand", func() { runs("b"); s.upgrade.phase, s.job.State = succeeded, api.StateCanceled }, nothing, reasonEnded, "kubectl delete job"},
		{"stopped by hand", func() { s.job.State, s.snapshot = api.StateFinished, "/hand" }, deleteUpgrade, reasonUpgrading, ""},
		{"end of input", func() { s.snapshot = "" }, nothing, reasonFinished, ""},
		{"forgotten after that", func() { s.job = nil }, nothing, reasonFinished, ""},
		{"deleted", func() { runs("c"); s.weirJob = nil }, stopJob, reasonStopping, ""},
	} {
		line.change()
		d := s.step()
		text := d.message
		if d.action == createUpgrade {
			text = strings.Join(upgradeArgs(w), " ")
		}
		if d.action != line.action || d.reason != line.reason || !strings.Contains(text, line.text) {
			t.Fatalf("%s: %q, %s, %s", line.what, d.action, d.reason, text)
		}
		if s.weirJob == nil {
			continue
		}
		w.Status = s.status(noon, d)
		if meta.IsStatusConditionTrue(w.Status.Conditions, ready) != (d.reason == reasonRunning || d.reason == reasonFinished) {
			t.Fatalf("%s: %+v", line.what, w.Status)
		}
	}
}

func TestScaler(t *testing.T) {
	s, replicas := scaler{slots: 4, least: 2, most: 6, spare: 1, delay: 5 * time.Minute}, 1
	for _, line := range []struct{ minute, slots, want int }{
		{0, unknownSlots, 2}, {1, 0, 2}, {2, 9, 4}, {3, 100, 6},
		{4, 0, 6}, {5, 8, 6}, {9, 0, 3}, // down to the most of five minutes
		{10, 0, 3}, {20, unknownSlots, 3}, {21, 0, 3}, {26, 0, 2},
	} {
		if replicas = s.step(noon.Add(time.Duration(line.minute)*time.Minute), replicas, line.slots); replicas != line.want {
			t.Fatalf("%+v: %d", line, replicas)
		}
	}
}

func TestArgumentsStayText(t *testing.T) {
	args := upgradeArgs(&WeirJob{Spec: spec{Args: []string{"-m", "$(WEIR_TOKEN)"}}})
	if !slices.Equal(args[len(args)-3:], []string{"--", "-m", "$$(WEIR_TOKEN)"}) {
		t.Error(args)
	}
}

func TestTrouble(t *testing.T) {
	for want, end := range map[string]corev1.ContainerStateTerminated{
		"refused; use -n":     {ExitCode: 5, Message: "sending\nerror: refused\n  use -n\n"},
		"OOMKilled":           {ExitCode: 137, Reason: "OOMKilled"},
		"weir does not start": {ExitCode: 128, Reason: "StartError"},
	} {
		if got := troubleOf(corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{State: corev1.ContainerState{Terminated: &end}}}}); !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
