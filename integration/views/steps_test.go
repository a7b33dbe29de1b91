package views

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/weirtest"
)

// This file tests rows with more partners than one step joins.

// partners is the number of rows of table 0 that all refer to row 1 of table 1. A slow join takes a minute for them.
const partners = 300

var joinKinds = []string{"join", "left join", "join on"}

// withPartners returns a database whose row with many partners does not exist yet.
func withPartners() *database {
	db := newDatabase(partners, 0)
	var changes []logged
	for key := range int64(partners) {
		changes = append(changes, logged{0, change{Key: key, Row: row{1, key}}})
	}
	db.add(changes...)
	return db
}

// setPopular returns a change of the row with many partners. It makes a slow join slow.
func setPopular(version int) logged {
	return logged{1, change{Key: 1, Row: row{1, 3 * int64(version)}}}
}

func startJoin(t *testing.T, kind string, whole bool) *run {
	useStepSize(t, 4) // a step of a slow join takes less than a checkpoint's interval
	x := start(&target{t: t, db: withPartners(), whole: whole}, []query{{Kind: kind, Right: 1, N: 2}}, 0,
		"execution.checkpointing.timeout", "10 s", "execution.checkpointing.unaligned.enabled", "false")
	x.awaitFinal()
	x.queries = []query{{Kind: kind, Right: 1, N: 2, Slow: true}}
	x.resume(x.cancel(), "")
	return x
}

// TestStepsBetweenCheckpoints: checkpoints complete while a row is joined, and keep its progress through
// restarts that come faster than the whole row is joined. The target gets the row's transaction whole.
func TestStepsBetweenCheckpoints(t *testing.T) {
	for _, kind := range joinKinds {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := startJoin(t, kind, true)
				x.db.add(setPopular(1), logged{2, change{Key: 7}})
				jobs := 0
				for ; x.published() < 2; jobs++ {
					<-time.After(15 * interval)
					if c := x.view().Checkpoints; c.Completed < 5 || c.Failed > 0 || jobs > 20 {
						t.Fatalf("job %d has completed %d checkpoints, and %d have failed", jobs, c.Completed, c.Failed)
					}
					x.settings["parallelism.default"] = fmt.Sprint(1 + jobs%3)
					x.resume(x.cancel(), "")
				}
				if jobs < 3 {
					t.Errorf("the row was joined by %d jobs, so the test shows nothing", jobs)
				}
				x.awaitFinal()
			})
		})
	}
}

// TestRowNeverRests: a row changes faster than it can be joined. Whole transactions are still published, and
// a reload still ends.
func TestRowNeverRests(t *testing.T) {
	for _, whole := range []bool{true, false} {
		t.Run(fmt.Sprint("whole=", whole), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := startJoin(t, "join", whole)
				x.db.add(setPopular(0), logged{2, change{Key: 7}})
				x.awaitFinal()
				snapshot := x.cancel()
				x.db.add(logged{2, change{Kind: weir.Delete, Key: 7}}) // only the sweep of the reload deletes it
				x.resume(snapshot, "log")
				for version := 1; x.hasRow(2, 7) || whole && x.published() < 50; version++ {
					if version > 300 {
						t.Fatalf("the target is still at transaction %d", x.published())
					}
					x.db.add(setPopular(version))
					<-time.After(10 * interval)
				}
			})
		})
	}
}

// TestDrainFinishesSteps: the input ends during the steps.
func TestDrainFinishesSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startJoin(t, "join on", true)
		x.db.add(setPopular(1))
		<-time.After(5 * interval)
		_, err := x.cluster.JobManager().API().Stop(t.Context(), x.id, api.StopRequest{TargetDirectory: t.TempDir(), Drain: true})
		check(t, err)
		x.await("the job has finished", func() bool { return x.view().State == api.StateFinished })
		if failed := x.view().Checkpoints.Failed; x.published() != 2 || failed > 0 {
			t.Errorf("the target is at transaction %d, and %d checkpoints have failed", x.published(), failed)
		}
	})
}

// TestStepsBeyondMemory: most partners are in the cold tier, and change while they are joined.
func TestStepsBeyondMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 12_000
		r := rand.New(rand.NewPCG(1, 0))
		db := newDatabase(keys, 0)
		some := func(n int) (changes []logged) {
			for range n {
				changes = append(changes, logged{0, change{Kind: oneOf(r, weir.Insert, weir.Insert, weir.Delete), Key: r.Int64N(keys), Row: row{1, r.Int64N(9)}}})
			}
			return changes
		}
		db.add(some(2 * keys)...)
		x := start(&target{t: t, db: db, whole: true}, []query{{Kind: "join", Right: 1, N: 2}, {Kind: "join on", Right: 1, N: 2}}, 1<<20)
		x.awaitFinal()
		db.add(append([]logged{setPopular(1)}, some(keys/10)...)...)
		x.await("state is read from the cold tier", x.readsColdTier)
		db.add(append([]logged{{1, change{Kind: weir.Delete, Key: 1}}, setPopular(2)}, some(keys/10)...)...)
		x.awaitFinal()
	})
}

// TestStepsAreNotLate: a watermark does not pass the results of an earlier change.
func TestStepsAreNotLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		useStepSize(t, 4)
		feed := weirtest.NewFeed(t, change{Key: 1, Row: row{null, 1}})
		for key := range int64(partners) {
			feed.Send(change{Key: 2 + key, Row: row{1, 1}})
		}
		var times []int64
		j := weirtest.Run(t, func(env *weir.Env) error {
			at := func(c change) time.Time { return time.UnixMilli(c.Row.B) }
			rows := weir.AsTable("rows", env.From("changes", feed).EventTime(at, time.Millisecond))
			joined := query{Kind: "join", N: 1, Slow: true}.declare("joined", rows, rows).Changes()
			joined.KeyBy(func(c change) int64 { return c.Key }).Process("times", func(*weir.Setup) lateness { return lateness{} }).Discard("end")
			return nil
		}, weirtest.Capture("end", &times))
		j.AwaitCaptured("end", partners)
		feed.Send(change{Key: 1, Row: row{null, 6}}, change{Key: 0, Row: row{null, 9001}})
		feed.End()
		j.Wait()
		if want := slices.Repeat([]int64{6}, partners); !slices.Equal(times[partners:], want) {
			t.Errorf("got the times %v, want 6", times[partners:])
		}
	})
}

// lateness emits the event time of each record, or -1 for a late one.
type lateness struct{}

func (lateness) Process(c *weir.Ctx[int64], _ change, out *weir.Collector[int64]) error {
	if c.Millis() <= c.WatermarkMillis() {
		out.Emit(-1)
	} else {
		out.Emit(c.Millis())
	}
	return nil
}
