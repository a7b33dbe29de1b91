package minicluster_test

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	nethttp "net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/connectors/http"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/testutil/testsize"
)

const backlog = 6000 // the channels hold all of these records

// jam is a job whose input waits before one slow operator. Its last operator panics at one value.
type jam struct {
	slow   string // "keyed" or "last"
	poison uint64
	twice  bool         // the next record has that value too
	each   atomic.Int64 // time for a record
	mended atomic.Bool  // nothing panics any more
}

func (j *jam) wait(uid string, v uint64) {
	const batch = 20 // fewer timers make the test faster
	if uid == j.slow && v%batch == 0 {
		<-time.After(batch * time.Duration(j.each.Load())) // in virtual time
	}
}

func (j *jam) input(i uint64) uint64 {
	if j.twice && i == j.poison+1 {
		return j.poison
	}
	return i
}

func (j *jam) build(env *weir.Env) error {
	env.From("in", generator.Range(backlog, j.input), weir.Parallelism(1)).
		KeyBy(func(v uint64) uint64 { return v % 101 }).
		Process("keyed", func(*weir.Setup) check { return func(v uint64) error { j.wait("keyed", v); return nil } }).
		Rebalance().
		Map("last", func(v uint64) uint64 {
			if j.wait("last", v); v == j.poison && !j.mended.Load() {
				panic("bad")
			}
			return v
		}).To("out", sums{})
	return nil
}

// run starts the job, which hardly moves until a checkpoint has stored its input in flight.
func (j *jam) run(t *testing.T, settings map[string]string, test func(c *cluster)) {
	j.each.Store(int64(100 * time.Millisecond))
	withJob(t, j.build, settings, func(c *cluster) {
		c.until("a checkpoint", func() bool { return c.view().LastCheckpoint != nil })
		j.each.Store(int64(4 * time.Millisecond))
		test(c)
	})
}

// finishes checks that the job finishes with all of its input, except that many poison records, and
// that these are stored.
func (j *jam) finishes(c *cluster, dropped int) {
	c.t.Helper()
	c.ends(api.StateFinished)
	sum := -uint64(dropped) * j.poison
	for i := range uint64(backlog) {
		sum += j.input(i)
	}
	if got := c.view().Result.Sums; got["results"] != uint64(backlog-dropped) || got["checksum"] != sum {
		c.t.Errorf("sums %v, want %d results with checksum %d", got, backlog-dropped, sum)
	}
	skips := c.skips()
	for _, k := range skips {
		r, err := c.JobManager().API().SkippedRecord(c.t.Context(), c.id, k.ID)
		if c.must(err); !r.Stored || string(r.Source.Content) != strconv.FormatUint(j.poison, 10) || r.Source.InFlightTo == "" {
			c.t.Errorf("skipped %+v at %+v", r, r.Source)
		}
	}
	if len(skips) != dropped {
		c.t.Errorf("%d skips, want %d", len(skips), dropped)
	}
}

// disturb applies one fault or operation to a running job.
func (c *cluster) disturb(rng *rand.Rand) {
	c.until("the job runs", func() bool { return c.view().State == api.StateRunning })
	p := 1 + rng.IntN(3)
	switch rng.IntN(5) {
	case 0:
		c.depose()
	case 1:
		c.KillWorker(rng.IntN(2))
	case 2:
		c.startAt(p)
	default:
		before := c.view().Checkpoints.Completed
		c.until("a checkpoint", func() bool { return c.view().Checkpoints.Completed > before })
	}
}

// startAt cancels the job, and starts it again with another parallelism.
func (c *cluster) startAt(parallelism int) {
	c.must(c.JobManager().API().Cancel(c.t.Context(), c.id))
	c.ends(api.StateCanceled)
	s, err := c.JobManager().API().StartAgain(c.t.Context(), c.id, api.StartRequest{
		Settings: map[string]string{"parallelism.default": strconv.Itoa(parallelism)},
	})
	c.must(err)
	c.id = job.ID(s.JobID)
}

func jamSettings() map[string]string {
	return map[string]string{
		"execution.checkpointing.interval": "4 s", "execution.checkpointing.aligned-checkpoint-timeout": "100 ms",
		"restart-strategy.type": "fixed-delay", "restart-strategy.fixed-delay.attempts": "100",
		"taskmanager.network.memory.buffer-debloat.target": "0",
	}
}

// TestSkipInFlight skips one of two equal records in flight, to the operator that fails or to one
// before it. Then the job nearly stands still, so that the record would be stored again and again while
// the job is disturbed. Nothing panics by then, so a skip that has missed its record, or has hit both,
// shows in the result.
func TestSkipInFlight(t *testing.T) {
	for seed := range testsize.Seeds(uint64(6)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			j := &jam{slow: []string{"keyed", "last"}[seed%2], poison: 3000 + rng.Uint64N(2000), twice: true}
			j.run(t, jamSettings(), func(c *cluster) {
				p := c.named()
				if p.Source == nil || p.Operator != "last" || p.Source.InFlightTo == "" || p.Restarts > 3 {
					c.t.Fatalf("named %+v at %+v", p, p.Source)
				}
				_, err := c.skip(p.ID)
				c.must(err)
				j.each.Store(int64(100 * time.Millisecond))
				j.mended.Store(true)
				if rng.IntN(2) == 0 { // from the checkpoint in which the record was named
					c.startAt(1 + 2*rng.IntN(2))
				}
				for range 4 {
					c.disturb(rng)
				}
				j.each.Store(0)
				j.finishes(c, 1)
			})
		})
	}
}

// TestAutomaticSkipInFlight checks that the next record in flight decides the trial of a skip.
func TestAutomaticSkipInFlight(t *testing.T) {
	settings := jamSettings()
	settings["restart-strategy.skip-records.max-per-hour"] = "5"
	settings["parallelism.default"] = "1"
	t.Run("upheld", func(t *testing.T) {
		j := &jam{slow: "keyed", poison: 2500}
		j.run(t, settings, func(c *cluster) {
			c.until("a skip", func() bool { return c.view().Skipped > 0 })
			if skip := c.skips()[0]; skip.SkippedAt.Sub(skip.FoundAt) >= 20*time.Second {
				c.t.Errorf("no record has ended the trial of %+v", skip)
			}
			j.finishes(c, 1)
		})
	})
	t.Run("taken back", func(t *testing.T) {
		j := &jam{slow: "keyed", poison: 2500, twice: true}
		j.run(t, settings, func(c *cluster) {
			c.until("the skip is taken back", func() bool {
				f := c.view().LastFailure
				return f != nil && strings.Contains(f.Cause, "two records in a row")
			})
			j.mended.Store(true)
			j.finishes(c, 0)
		})
	})
}

// TestOutageInFlightIsNoPoison checks that the name of a record in flight is withdrawn when the job
// has passed it.
func TestOutageInFlightIsNoPoison(t *testing.T) {
	j := &jam{slow: "keyed", poison: 4000}
	j.run(t, jamSettings(), func(c *cluster) {
		id := c.named().ID
		j.mended.Store(true)
		c.until("the careful replay ends", func() bool { return !c.view().Careful })
		c.refused(id, "NO_POISON_RECORD")
		j.finishes(c, 0)
	})
}

// TestRefusedRecordIsNamed checks that a job names the record that its sink refuses before it fails.
func TestRefusedRecordIsNamed(t *testing.T) {
	dir := t.TempDir()
	withJob(t, func(env *weir.Env) error {
		in := env.From("in", generator.Range(inputs, func(i uint64) uint64 { return i }, generator.Rate(100)))
		in.To("out", sums{})
		in.Map("root", func(v uint64) float64 { return math.Sqrt(math.Abs(float64(v)-bad) - 0.5) }).
			To("files", file.RecordSink(dir, format.JSON[float64]()))
		return nil
	}, nil, func(c *cluster) {
		c.ends(api.StateFailed)
		j := c.view()
		if j.Poison == nil || j.Poison.Source == nil || j.Restarts > 3 || !strings.Contains(j.LastFailure.Cause, "NaN") {
			c.t.Fatalf("named %+v after %d restarts: %s", j.Poison, j.Restarts, j.LastFailure.Cause)
		}
		_, err := c.skip(j.Poison.ID)
		c.must(err)
		c.startAgain()
		c.finishesWithout(bad)
	})
}

// refusing is a webhook that refuses the record bad.
type refusing struct{}

func (refusing) RoundTrip(r *nethttp.Request) (*nethttp.Response, error) {
	body, err := io.ReadAll(r.Body)
	status := nethttp.StatusOK
	if string(body) == strconv.Itoa(bad) {
		status = nethttp.StatusUnprocessableEntity
	}
	return &nethttp.Response{StatusCode: status, Body: nethttp.NoBody, Request: r}, err
}

// TestRecordThatAWebhookRefuses checks that it is named when the failed job is started again.
func TestRecordThatAWebhookRefuses(t *testing.T) {
	withJob(t, func(env *weir.Env) error {
		in := env.From("in", generator.Range(inputs, func(i uint64) uint64 { return i }, generator.Rate(100)))
		in.To("out", sums{})
		in.To("hook", http.Webhook("http://127.0.0.1", format.JSON[uint64](), http.Batch(1), http.Client(&nethttp.Client{Transport: refusing{}})))
		return nil
	}, nil, func(c *cluster) {
		if c.ends(api.StateFailed); c.view().Restarts != 0 {
			c.t.Errorf("%d restarts", c.view().Restarts)
		}
		c.startAgain()
		c.ends(api.StateFailed)
		_, err := c.skip(c.named().ID)
		c.must(err)
		c.startAgain()
		c.finishesWithout(bad)
	})
}
