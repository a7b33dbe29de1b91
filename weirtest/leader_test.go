package weirtest

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
)

// tally counts words in a queryable state, and its records in a counter. It fails at "poison".
type tally struct {
	n    *weir.Value[int]
	seen *weir.Counter
}

func newTally(s *weir.Setup) *tally {
	return &tally{n: s.Value[int]("n", weir.Queryable), seen: s.Counter("seen")}
}

func (c *tally) Process(_ *weir.Ctx[string], w string, out *weir.Collector[string]) error {
	if w == "poison" {
		return errors.New("the word is poison")
	}
	n, _ := c.n.Get()
	c.n.Set(n + 1)
	c.seen.Add(1)
	out.Emit(word(w, n+1))
	return nil
}

func tallyWords(env *weir.Env) error {
	env.From("lines", weir.Source[string](never{})).
		FlatMapSeq("split", strings.FieldsSeq).
		KeyBy(weir.Self).
		Process("count", newTally).
		To("out", weir.Sink[string](nowhere{}))
	return nil
}

// tallyJob is a job of tallyWords with its input and output.
type tallyJob struct {
	*Job
	feed *Feed[string]
	sent []string
	got  []string
}

// runTally starts a job, and sends it some lines.
func runTally(t *testing.T, opts ...Option) *tallyJob {
	t.Helper()
	j := &tallyJob{feed: NewFeed[string](t)}
	j.Job = Run(t, tallyWords, append(opts, ReplaceSource("lines", j.feed), Capture("out", &j.got))...)
	j.send()
	return j
}

func (j *tallyJob) send() {
	more := lines(500)
	j.sent = append(j.sent, more...)
	j.feed.Send(more...)
}

// words returns the number of words that were sent.
func (j *tallyJob) words() int { return 3 * len(j.sent) }

// check checks that the job, which has ended, has committed each update once.
func (j *tallyJob) check() {
	j.t.Helper()
	slices.Sort(j.got)
	if want := updates(j.sent); !slices.Equal(want, j.got) {
		j.t.Errorf("%d updates (-want +got):\n%.2000s", len(j.got), cmp.Diff(want, j.got))
	}
}

// finish ends the input, waits for the job and checks its output.
func (j *tallyJob) finish() Result {
	j.t.Helper()
	j.feed.End()
	r := j.Wait()
	j.check()
	return r
}

func (j *tallyJob) leader() api.Leader {
	j.t.Helper()
	l, err := j.cluster.JobManager().API().Leader(j.t.Context())
	if err != nil {
		j.t.Fatal(err)
	}
	return l
}

// killLeader calls KillLeader, checks that another JobManager has taken over, and returns its
// report.
func (j *tallyJob) killLeader() *api.Takeover {
	j.t.Helper()
	old := j.cluster.JobManager()
	epoch := j.leader().Epoch
	j.KillLeader()
	if old.Leads() {
		j.t.Fatal("the old JobManager still leads")
	}
	l := j.leader()
	if !l.Self || l.Epoch <= epoch {
		j.t.Fatalf("the leader after epoch %d is %+v", epoch, l)
	}
	if l.Takeover != nil && l.Takeover.Open > 0 {
		j.t.Fatalf("the job has not been taken over: %+v", l.Takeover)
	}
	return l.Takeover
}

// TestKillLeaderAdopts checks that each new leader adopts the subtasks, and serves their
// checkpoints, counters and state.
func TestKillLeaderAdopts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := runTally(t, TaskManagers(3))
		for range 3 {
			j.AwaitCaptured("out", j.words())
			if r := j.killLeader(); r == nil || r.Adopted == 0 || r.Restarted > 0 {
				t.Fatalf("the takeover is %+v, want all subtasks adopted", r)
			}
			if got, want := j.Query("count", "n", "all"), strconv.Itoa(len(j.sent)); got != want {
				t.Errorf("the count is %s, want %s", got, want)
			}
			j.send()
			j.AwaitCheckpoint(2)
			j.AwaitCounter("seen", uint64(j.words()))
		}
		if r := j.finish(); r.Restarts != 0 || r.RestoredFrom != 0 {
			t.Errorf("the job has restarted: %+v", r)
		}
	})
}

// TestKillLeaderAndTaskManagers checks that no update is lost or repeated, and that no restart is
// forgotten, when kills follow each other without a pause.
func TestKillLeaderAndTaskManagers(t *testing.T) {
	test := func(t *testing.T) {
		const rounds = 3
		j := runTally(t, TaskManagers(3))
		j.AwaitCheckpoint(1)
		j.killLeader()
		for i := range rounds {
			j.send()
			j.KillTaskManager(i % 2)
			j.killLeader()
			j.AddTaskManager()
			j.send()
			j.killLeader()
		}
		if r := j.finish(); r.Restarts < rounds || r.RestoredFrom == 0 {
			t.Errorf("%+v, want at least %d restarts from checkpoints", r, rounds)
		}
	}
	t.Run("real time", test)
	t.Run("virtual time", func(t *testing.T) { synctest.Test(t, test) })
}

// TestKillLeaderWithoutSlots kills the leader of a job that waits for a TaskManager.
func TestKillLeaderWithoutSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := runTally(t)
		j.AwaitCheckpoint(1)
		j.KillTaskManager(0)
		j.killLeader()
		j.AddTaskManager()
		j.send()
		if r := j.finish(); r.Restarts != 1 {
			t.Errorf("%d restarts, want 1", r.Restarts)
		}
	})
}

// TestKillLeaderAtTheStart kills the leader of a job that may not be deployed yet.
func TestKillLeaderAtTheStart(t *testing.T) {
	j := runTally(t, TaskManagers(3))
	j.killLeader()
	j.killLeader()
	j.AwaitCheckpoint(1)
	j.finish()
}

// TestKillLeaderAtTheEnd kills leaders while the job ends.
func TestKillLeaderAtTheEnd(t *testing.T) {
	j := runTally(t, TaskManagers(3), Setting(keyInterval, "1 h"))
	j.running()
	j.feed.End()
	j.killLeader()
	j.AwaitCaptured("out", 1) // only the terminal checkpoint commits
	j.killLeader()
	j.Wait()
	j.check()
}

// TestKillLeaderAfterTheEnd checks that a job keeps its result and its counters.
func TestKillLeaderAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := runTally(t)
		want := j.finish()
		j.killLeader()
		j.killLeader()
		j.AwaitCounter("seen", uint64(j.words()))
		if d := cmp.Diff(want, j.Wait()); d != "" {
			t.Errorf("result (-want +got):\n%s", d)
		}
		j.check()
	})
}

// TestKillLeaderOfFailingJob checks that the cause of a failure outlives the leader.
func TestKillLeaderOfFailingJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := runTally(t, Setting("restart-strategy.type", "none"))
		j.AwaitCheckpoint(1)
		j.feed.Send("poison")
		for range 2 {
			j.killLeader()
			if cause := j.WaitFailed(); !strings.Contains(cause, "the word is poison") {
				t.Errorf("failed with %q", cause)
			}
			j.LastCheckpoint()
		}
	})
}

// TestKillLeaderBeforeOperation checks that a new leader accepts each operation immediately.
func TestKillLeaderBeforeOperation(t *testing.T) {
	for name, end := range map[string]func(*tallyJob){
		"Stop":     func(j *tallyJob) { j.Stop() },
		"Drain":    func(j *tallyJob) { j.Drain() },
		"Cancel":   func(j *tallyJob) { j.Cancel() },
		"Retained": func(j *tallyJob) { j.Retained() },
		"Savepoint": func(j *tallyJob) {
			j.Savepoint()
			j.killLeader()
			j.NativeSavepoint()
			j.Cancel()
		},
		"Rescale": func(j *tallyJob) {
			j.Rescale(3)
			j.killLeader()
			j.send()
			j.finish()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := runTally(t, TaskManagers(3))
				j.AwaitCaptured("out", j.words())
				j.killLeader()
				end(j)
				j.check()
			})
		})
	}
}
