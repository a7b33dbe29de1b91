//go:build cluster

package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/base/exit"
)

// TestOutputAhead loses a site that has published more than its replicas have, and takes the way back.
// Each site has an output of its own. After the printed commands, each number is there once.
func TestOutputAhead(t *testing.T) {
	t.Parallel()
	s := newTwoSites(t, "-D", "execution.checkpointing.num-retained=500")
	first, second := s.numbers.Output, harness.Folder(t)+"/it's the copy"
	replicate := func(from, to string) {
		t.Helper()
		if r := s.Shell(copyLive + "\ncp -a " + exit.Quote(from+"/.", to)).Await(); r.Code != 0 {
			t.Fatal(r)
		}
	}
	recoverTo := func(c *harness.Cluster, replica, output, flag string) string {
		t.Helper()
		s.Cluster = c
		s.numbers.Output = output
		return s.Must(slices.Concat([]string{"recover", flag, replica, "orders"}, s.args())...).Stderr
	}
	setAside := func(printed, dir string) {
		t.Helper()
		s.follow(printed, advice.SetAsideSurplus(dir, ".weir-surplus", false, []string{advicetest.Any}, nil))
	}
	const warning = `warning: the target of sink "out" has `

	replicate(s.a.Storage(), s.replica)
	for range 3 {
		s.continues()
	}
	replicate(first, second)
	s.continues()
	s.Must(s.command("upgrade", "--install", "orders", "--mode", "last-state", "-D", "restart-strategy.type=fixed-delay")...)
	s.continues()
	s.a.JobManagers[0].Kill(t)
	s.a.TaskManagers[0].Kill(t)
	lost := len(s.published())

	said := recoverTo(s.b, s.replica, second, "--dry-run")
	setAside(said, second)
	if said := recoverTo(s.b, s.replica, second, "--start"); strings.Contains(said, warning) {
		t.Errorf("the files are gone, and the recovery says:\n%s", said)
	}
	harness.Until(t, "the second site has passed the first", func() bool { return len(s.published()) > lost })
	s.Must("stop", "orders", "-p", s.b.Storage()+"/savepoints")
	replicate(s.b.Storage(), s.back)
	replicate(second, first)

	// A cluster with an empty HA store has never heard of the upgraded job.
	empty := recoverTo(harness.NewCluster(t, harness.Layout{InStorage: true, TaskManagers: 1}), s.back, first, "--dry-run")
	t.Logf("with an empty HA store, a dry run says:\n%s", empty)
	if !strings.Contains(empty, " that may be beyond the snapshot, ") {
		t.Error("it does not name the files of the upgraded job")
	}

	s.Cluster = s.a
	s.followPage("When the first site returns")
	s.a.JobManagers[0].Args = append(s.a.JobManagers[0].Args, "--config", s.config)
	s.a.Start()
	dry := recoverTo(s.a, s.back, first, "--dry-run")
	if strings.Contains(dry, " that may be beyond") {
		t.Errorf("the held site knows all its jobs, and says:\n%s", dry)
	}
	said = recoverTo(s.a, s.back, first, "--start")
	doubled := len(slices.DeleteFunc(s.published(), func(times int) bool { return times < 2 }))
	if doubled == 0 || strings.Count(dry, warning) != 1 || strings.Count(said, warning) != 1 {
		t.Fatalf("%d numbers are there twice. The dry run says:\n%s\nThe start says:\n%s", doubled, dry, said)
	}
	setAside(s.Must("events", s.RunningJob(t)).Stdout, first)
	setAside(said, first)
	s.times = nil
	s.continues()

	// The files of the recovered job are beyond the snapshot, but a dry run does not replace that job.
	for _, state := range []string{"runs", "is stopped"} {
		again := s.Must(slices.Concat([]string{"recover", "--dry-run", "--again", s.back, "orders"}, s.args())...).Stderr
		t.Logf("while the job %s, a dry run with --again says:\n%s", state, again)
		if strings.Contains(again, warning) || !strings.Contains(again, "is named only when the start replaces job") {
			t.Fatal("it names the files of the job, or does not say that it leaves them out")
		}
		if state == "runs" {
			s.Must("stop", "orders", "-p", harness.Folder(t))
		}
	}
	setAside(s.Must(slices.Concat([]string{"recover", "--start", "--again", s.back, "orders"}, s.args())...).Stderr, first)
	s.times = nil
	s.continues()
}
