//go:build cluster && servers

package repair

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/taskmanager"
)

const (
	maxRestarts = 3 // until a record is named
	automatic   = "restart-strategy.skip-records.max-per-hour"
)

// TestCrashes checks for each kind of crash, before and behind the KeyBy, that the record is named,
// and that the output after the skip is that of a run without it. For kinds that may be no fault of
// the record, it also checks that the automatic skip leaves them alone.
func TestCrashes(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"hang", "out-of-memory", "exit", "error", "panic"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			var settings []string
			flags := []string{"-D", automatic + "=10"}
			switch kind {
			case "panic":
				flags = nil
			case "hang":
				flags = append(flags, "-D", "execution.checkpointing.timeout=3s",
					"-D", "execution.checkpointing.tolerable-failed-checkpoints=0")
			case "out-of-memory":
				if _, err := taskmanager.OpenWorkerLimits(1<<30, 0, t.TempDir()); err != nil {
					t.Skip("needs control groups: ", err)
				}
				settings = []string{"taskmanager.worker.memory.limit=256mb"}
			}
			c := newCluster(t, settings...)
			t.Cleanup(func() {
				for _, p := range c.TaskManagers { // a killed one would leave its cgroups
					p.Terminate(t)
				}
			})
			for _, operator := range []string{"check", "accounts"} {
				t.Run(operator, func(t *testing.T) { testCrash(newBank(t, c), kind, operator, flags) })
			}
		})
	}
}

func testCrash(b *bank, kind, operator string, flags []string) {
	b.startWithState(flags...)
	line := faulty(9000, kind+" in "+operator)
	b.deliver(2)
	file := b.deliver(3, line)
	b.deliver(4)
	p := b.awaitPoison()
	b.checkNamed(p, kind, operator, file, line)
	restarts := p.Restarts
	if kind == "hang" { // on a slow machine, checkpoints also expire without a hang
		restarts = b.visitsUntil(p) - 1
	}
	if restarts > maxRestarts {
		b.t.Errorf("the record was named after %d restarts: %+v", restarts, b.Describe(b.id).Failures)
	}
	b.t.Logf("named after %d restarts", restarts)
	described := b.Must("describe", b.id)
	checkText(b.t, described, operator+"[", line, fmt.Sprintf("%s, line %d", file, poisonLine), p.ID)
	b.Follow(described.Stdout, advice.SkipRecord(b.id, p.ID))
	b.finish()
	checkText(b.t, b.Follow(b.Must("describe", b.id).Stdout, advice.ListSkips(b.id)), p.ID)
	if all := b.skipped(); len(all) != 1 || all[0].ID != p.ID || all[0].Automatic {
		b.t.Errorf("skipped records: %+v, want only %s, on request", all, p.ID)
	}
}

// checkNamed checks that p is this line of the file, which is a payment of bob.
func (b *bank) checkNamed(p api.PoisonRecord, kind, operator, file, line string) {
	b.t.Helper()
	if p.Kind != kind || p.Operator != operator || strings.Contains(p.Key, "bob") != (operator == "accounts") {
		b.t.Errorf("named %+v, want %s in %s", p, kind, operator)
	}
	if s := p.Source; s == nil || s.UID != "payments" || !strings.Contains(s.Split, file) || s.Line != poisonLine ||
		string(s.Content) != line {
		b.t.Fatalf("named %+v at %+v, want line %d of %s", p, s, poisonLine, file)
	}
}

// visitsUntil returns the number of attempts that had reached the fault when p was named.
func (b *bank) visitsUntil(p api.PoisonRecord) (n int) {
	text, err := os.ReadFile(b.path("visits"))
	if err != nil {
		b.t.Fatal(err)
	}
	for word := range strings.FieldsSeq(string(text)) {
		if at, err := strconv.ParseInt(word, 10, 64); err == nil && at <= p.FoundAt.UnixMilli() {
			n++
		}
	}
	return n
}

// TestUndecodable checks the crash that ends a job: weir skip starts it again.
func TestUndecodable(t *testing.T) {
	t.Parallel()
	b := newBank(t, newCluster(t))
	b.startWithState()
	file := b.deliver(2, undecodable)
	b.deliver(3)
	failed := b.AwaitJob(b.id, "has failed", func(j *api.Job) bool { return j.State == api.StateFailed })
	p := b.awaitPoison()
	b.checkNamed(p, "decode", "payments", file, undecodable)
	if failed.Restarts > maxRestarts {
		t.Errorf("the record was named after %d restarts", failed.Restarts)
	}
	checkText(t, b.Must("describe", b.id), "truncated", fmt.Sprintf("%s, line %d", file, poisonLine))
	b.Follow(b.Run("wait", b.id).Stderr, advice.SkipRecord(b.id, p.ID))
	b.id = b.RunningJob(t)
	b.finish()
}

// TestUntraced checks that a failure without one source record is named, and that nothing is skipped.
func TestUntraced(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, tc := range []struct{ place, operator, key, reason string }{
		{"timer", "accounts", "bob", "timer"},
		{"window", "hours", "bob", "window"},
		{"flush", "mail", "", "checkpoint"},
	} {
		t.Run(tc.place, func(t *testing.T) {
			b := newBank(t, c)
			nextWeek := payment{ID: 9001, Account: "ann", At: morning.AddDate(0, 0, 7)} // ends the day
			b.write("in/0.jsonl", append(batch(0), faulty(9000, "panic in "+tc.place), nextWeek.String()))
			b.program = slices.DeleteFunc(b.program, func(arg string) bool { return arg == "--watch" })
			b.start("-D", automatic+"=10")
			p := b.awaitPoison()
			if p.Source != nil || p.Operator != tc.operator || !strings.Contains(p.Key, tc.key) ||
				!strings.Contains(p.Untraced, tc.reason) {
				t.Errorf("named %+v, want %+v", p, tc)
			}
			harness.CheckError(t, b.Run("skip", b.id), 4, tc.operator, tc.key, "can't be traced")
			if all := b.skipped(); len(all) > 0 {
				t.Errorf("skipped records: %+v", all)
			}
		})
	}
}

// TestWaysOutOfATimer follows the advice for a timer or a window that fails because of what is in the
// last checkpoint, for a job that restarts and for one that is FAILED.
func TestWaysOutOfATimer(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, tc := range []struct {
		place, operator string
		failed          bool
		lost            string // the beginning of the lines that go with the key; "" corrects the program
	}{
		{"timer", "accounts", false, "balance bob "},
		{"window", "hours", true, "hour bob "},
		{"timer", "accounts", true, ""},
		{"window", "hours", false, ""},
	} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			b := newBank(t, c)
			b.failInTimer(tc.place, tc.failed)
			refusal := b.Run("skip", b.id).Stderr
			if tc.lost == "" {
				b.Follow(refusal, advice.ReplaceFailing(b.id), "PROGRAM", exit.Quote(append(b.program, "--corrected")...))
			} else {
				line := advicetest.Command(t, refusal, advice.DeleteKey(b.id, advicetest.Any, tc.operator, "bob", tc.failed))
				checkText(t, b.Must("describe", b.id), line)
				if r := b.Shell(strings.ReplaceAll(line, " TO", " "+b.path("edited"))).Await(); r.Code != 0 {
					t.Fatalf("%s: %v", line, r)
				}
			}
			b.id = b.RunningJob(t)
			b.finishWithout(tc.lost)
		})
	}
}

// failInTimer runs the job until it names a timer or a window of bob, which a checkpointed payment makes
// panic. If failed is set, the job does not restart.
func (b *bank) failInTimer(place string, failed bool) {
	flags := []string{"-p", "1"}
	if failed {
		flags = append(flags, "-D", "restart-strategy.type=none")
	}
	b.deliver(0, faulty(9000, "panic in "+place))
	b.sound = append(b.sound, faulty(9000, ""))
	b.start(flags...)
	b.awaitBooked()
	nextWeek := payment{ID: 9001, Account: "ann", At: morning.AddDate(0, 0, 7)}.String() // ends the day
	b.write("in/next.jsonl", []string{nextWeek})
	b.sound = append(b.sound, nextWeek)
	if isFailed := func(j *api.Job) bool { return j.State == api.StateFailed }; failed {
		b.AwaitJob(b.id, "has failed", isFailed)
		b.Shell(advicetest.Command(b.t, b.Must("describe", b.id).Stdout, advice.StartAgain(b.id))).Await()
		jobs, err := b.Client.Jobs(b.t.Context())
		if err != nil {
			b.t.Fatal(err)
		}
		b.id = slices.MaxFunc(jobs, func(x, y *api.Job) int { return x.SubmittedAt.Compare(y.SubmittedAt) }).ID
		b.AwaitJob(b.id, "has failed again", isFailed)
	}
	b.awaitPoison()
}

// TestAutomaticSkip checks that a job skips undecodable records and panics up to the limit, and
// leaves the next one to its operator.
func TestAutomaticSkip(t *testing.T) {
	t.Parallel()
	b := newBank(t, newCluster(t))
	b.startWithState("-D", automatic+"=2")
	b.deliver(2, undecodable)
	b.awaitBooked()
	b.deliver(3, faulty(9001, "panic in accounts"))
	b.awaitBooked()
	all := b.skipped()
	if len(all) != 2 || all[0].Kind != "decode" || all[1].Kind != "panic" || !all[0].Automatic || !all[1].Automatic {
		t.Fatalf("skipped records: %+v", all)
	}

	line := faulty(9002, "panic in check")
	file := b.deliver(4, line)
	p := b.awaitPoison(all[0].ID, all[1].ID)
	b.checkNamed(p, "panic", "check", file, line)
	named := b.Describe(b.id)
	if j := b.AwaitJob(b.id, "fails again", func(j *api.Job) bool { return j.Restarts > named.Restarts+1 }); j.Skipped != 2 {
		t.Fatalf("%d records are skipped, with a limit of 2", j.Skipped)
	}
	b.skip()
	b.finish()
	for _, s := range b.skipped() {
		b.checkAudited(s.ID)
	}
}

// checkAudited checks that the audit log of a JobManager has the skip of a record, but no content.
func (b *bank) checkAudited(id string) {
	b.t.Helper()
	found := false
	for _, p := range b.JobManagers {
		for line := range strings.Lines(p.Output()) {
			if strings.Contains(line, "msg=audit") && strings.Contains(line, id) && !strings.Contains(line, "GET ") {
				found = strings.Contains(line, ".jsonl, line") && !strings.Contains(line, "cents")
			}
		}
	}
	if !found {
		b.t.Errorf("no line of the audit log has the id %s and its position", id)
	}
}

// TestSkipLasts checks that a name and a skip survive the JobManager, and that a record that the
// source drops twice is stored once, for longer than the checkpoints.
func TestSkipLasts(t *testing.T) {
	t.Parallel()
	b := newBank(t, harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 2, Etcd: true}))
	failover := func() {
		leader, _ := b.Leader()
		b.KillLeader()
		b.JobManagers[leader].Start(t)
	}
	b.startWithState("-D", "execution.checkpointing.num-retained=1")
	before := b.Must("savepoint", b.id, b.path("savepoints")).LastLine()
	line := strings.Replace(faulty(9000, "error in accounts"), ",", ","+strings.Repeat(" ", 200<<10), 1)
	b.deliver(2, line)
	named := b.awaitPoison()
	failover()
	if p := b.awaitPoison(); p.ID != named.ID || p.Key != named.Key {
		t.Fatalf("the new leader names %+v instead of %+v", p, named)
	}
	b.skip("--id", named.ID)
	failover()
	b.awaitBooked()
	b.skip("--id", named.ID) // as a script that has missed the response

	checkpoints := filepath.Dir(filepath.Dir(b.Describe(b.id).LastCheckpoint.Path))

	// The job goes back to before the record, into an output without its later results.
	b.Must("stop", b.id, "--savepointPath", b.path("savepoints"))
	b.dropResultsAfter(2 * batchSize)
	b.id = b.Must("start", "-d", b.id, "-s", before).LastLine()
	b.finish()

	harness.Until(t, "all checkpoints are deleted", func() bool {
		left, err := filepath.Glob(filepath.Join(checkpoints, "*", "chk-*"))
		return err == nil && len(left) == 0
	})
	if all := b.skipped(); len(all) != 1 || all[0].ID != named.ID {
		t.Errorf("skipped records: %+v, want only %s", all, named.ID)
	}
	// JSONObject fails at a second line.
	if got := harness.JSONObject(t, b.Must("skip", b.id, "--export", "-").Stdout); got["content"] != line {
		t.Errorf("the export lacks the whole record: %.1000v", got)
	}
	b.checkAudited(named.ID)
}

// dropResultsAfter deletes the published files with the payments from the n-th on.
func (b *bank) dropResultsAfter(n int) {
	files, _ := filepath.Glob(b.path("out", "results-*")) // the pattern is valid
	for _, path := range files {
		var id int
		text, err := os.ReadFile(path)
		if err == nil {
			_, err = fmt.Sscanf(string(text), "booked %d", &id)
		}
		if err == nil && id >= n {
			err = os.Remove(path)
		}
		if err != nil {
			b.t.Fatal(path, err)
		}
	}
}
