//go:build cluster

package main

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

const (
	readsFormat   = "%.2f reads; restored %.2f"
	updatesFormat = "%.1f µs, and %.0f collections for 100,000 records; restored %.1f µs and %.0f"
)

// cost is what a worker spends on a record, with merges and checkpoints.
type cost struct {
	micros, collections float64
	reads, bytes        float64 // of all system calls that read
}

// costOf runs work in a job with one worker. It needs no more from the reports than 437ba448 has.
func (j *job) costOf(work func()) cost {
	sample := func() (c cost, records float64) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", harness.WorkerPID(j.T, j.Describe(j.id))))
		if err == nil {
			_, err = fmt.Sscanf(string(text), "rchar: %f\nwchar: %f\nsyscr: %f", &c.bytes, new(float64), &c.reads)
		}
		if err != nil {
			j.T.Fatal(err)
		}
		r := j.total()
		c.micros = float64(r.CPU.Microseconds())
		c.collections = j.metrics()(`process_gc_cycles_total\{.*process="worker"`)
		return c, float64(r.Stored)
	}
	a, before := sample()
	work()
	j.setRate(0)
	j.awaitStill("the source pauses", time.Second, func() uint64 { return j.total().Stored })
	b, after := sample()
	n := after - before
	return cost{(b.micros - a.micros) / n, (b.collections - a.collections) / n, (b.reads - a.reads) / n, (b.bytes - a.bytes) / n}
}

func (j *job) setRate(rate float64) { j.set(control{Rate: rate, Failures: j.control.Failures}) }

// freshAndRestored fills the state of a job under -limit, and returns the cost of work before and after a restore.
func freshAndRestored(t *testing.T, s shape, keys uint64, work func(*job)) (fresh, restored cost) {
	s.limit = *limit
	j := start(t, s, control{})
	j.fill(keys)
	wait := j.profile(15 * time.Second)
	fresh = j.costOf(func() { work(j) })
	wait()
	j.fail()
	restored = j.costOf(func() { work(j) })
	if now := j.Describe(j.id); now.Restarts != 1 {
		t.Fatalf("the job has restarted %d times: %+v", now.Restarts, now.LastFailure)
	}
	return fresh, restored
}

// lookUp measures a kind of --once in a worker of 32 MiB, whose budget is 12 MiB.
func lookUp(t *testing.T, kind string, keys uint64) (fresh, restored cost) {
	keys = scaled(keys)
	s := shape{taskManagers: 1, slots: 1, memory: "32m", parallelism: 1, args: fmt.Sprint("--shuffles 0 --once ", kind, " --keys ", keys)}
	return freshAndRestored(t, s, keys, func(j *job) {
		goal := j.total().Stored + max(keys/20, 50_000)
		j.setRate(unlimited)
		j.await("keys are looked up", func(r report) bool { return r.Stored >= goal })
	})
}

func readsOf(kind string, keys uint64) func(*testing.T) []float64 {
	return func(t *testing.T) []float64 {
		fresh, restored := lookUp(t, kind, keys)
		return []float64{fresh.reads, restored.reads}
	}
}

// updates reads and rewrites uniform keys of the first of eightOperators, with eight checkpoints.
func updates(keys uint64) func(*testing.T) []float64 {
	return func(t *testing.T) []float64 {
		s := eightOperators(scaled(keys))
		s.s3 = servers.NewFakeS3(t)
		slowDown(s.s3)
		fresh, restored := freshAndRestored(t, s, scaled(keys), func(j *job) {
			goal := j.total().Stored
			j.setRate(20_000)
			for range 8 {
				goal += scaled[uint64](50_000)
				j.await("keys are rewritten", func(r report) bool { return r.Stored >= goal })
				j.checkpoint()
			}
		})
		return []float64{fresh.micros, 1e5 * fresh.collections, restored.micros, 1e5 * restored.collections}
	}
}

// endTaskManagers lets the TaskManagers remove the cgroups of their workers, which killed ones would leave.
func (j *job) endTaskManagers() {
	for _, p := range j.TaskManagers {
		p.Terminate(j.T)
	}
}
