package local

import (
	"bytes"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/savepoint"
)

// The table has 9 MiB, so two copies exceed the size of a Deploy message.
const tableRows, tableRowSize = 9, 1 << 20

func tableRow(i uint64) []byte { return bytes.Repeat([]byte{byte(i)}, tableRowSize) }

// withTable passes records on and keeps the table as broadcast state.
type withTable struct {
	table *operator.BroadcastMap[uint64, []byte]
}

func (withTable) Process(_ *weir.Ctx[uint64], r rec, out *weir.Collector[rec]) error {
	out.Emit(r)
	return nil
}

func (w withTable) OnBroadcast(i uint64, _ *weir.Collector[rec]) error {
	w.table.Set(i, tableRow(i))
	return nil
}

// TestLargeOperatorState checks that large broadcast state, and the inline runs stored with it,
// survive a restart, a rescale, a start from a savepoint with another uid, and a start from another
// job's checkpoint.
func TestLargeOperatorState(t *testing.T) {
	t.Parallel()
	for _, storage := range []string{"filesystem", "jobmanager"} {
		t.Run(storage, func(t *testing.T) {
			var renamed atomic.Bool
			var restored atomic.Int64
			build := func(env *weir.Env, s *testCluster) {
				uid, key := "old", func(r rec) uint64 { return r.Key }
				if renamed.Load() {
					uid = "new"
				}
				table := env.From("table", generator.Range(tableRows, weir.Self[uint64]), weir.Parallelism(1))
				env.From("events", s.events(recordCount)).KeyBy(key).ConnectBroadcast(uid, table.Broadcast(),
					func(s *weir.Setup) withTable {
						w := withTable{s.BroadcastMap[uint64, []byte]("table")}
						if s.Restored() {
							restored.Add(1)
							for i := range uint64(tableRows) {
								if row, _ := w.table.Get(i); !bytes.Equal(row, tableRow(i)) {
									t.Errorf("row %d is restored with %d wrong bytes", i, len(row))
								}
							}
						}
						return w
					}).KeyBy(key).Process("count", newCount).To("sums", sums(""))
			}
			s := newTestClusterOf(t, 3, 4*time.Minute, build)
			s.pause = 200 * time.Millisecond // the input must last through many slow checkpoints
			submit := func(parallelism int, from api.Restore) job.ID {
				plan, _, err := weir.Program(func(env *weir.Env) error { build(env, s); return nil })
				if err != nil {
					t.Fatal(err)
				}
				id, _, err := s.c.SubmitFrom(s.ctx, plan, map[string]string{
					"parallelism.default": fmt.Sprint(parallelism), "execution.checkpointing.interval": "50 ms",
					"execution.checkpointing.min-pause":                  "200 ms",
					"execution.checkpointing.storage":                    storage,
					"execution.checkpointing.savepoint-dir":              filepath.Join(s.dir, "savepoints"),
					"restart-strategy.exponential-delay.initial-backoff": "100 ms",
				}, from)
				if err != nil {
					t.Fatal(err)
				}
				s.awaitCheckpoints(id, 1)
				return id
			}

			a := submit(6, api.Restore{})
			for s.job(a).LastCheckpoint.Bytes < tableRows*tableRowSize {
				s.awaitCheckpoints(a, 1)
			}
			s.killWorkerOf(a)
			for restored.Load() < 6 {
				s.awaitCheckpoints(a, 1)
			}
			s.awaitOperation(a)(s.api.Rescale(s.ctx, a, api.RescaleRequest{Parallelism: 7}))
			stop := s.awaitOperation(a)(s.api.Stop(s.ctx, a, api.StopRequest{}))
			snapshot, err := savepoint.Open(s.ctx, stop.Location)
			if err != nil {
				t.Fatal(err)
			}
			defer snapshot.Close()
			if got := snapshot.Describe().Bytes; got < tableRows*tableRowSize {
				t.Errorf("the savepoint is described with %d bytes", got)
			}

			renamed.Store(true)
			b := submit(6, api.Restore{Path: stop.Location, MapUIDs: map[string]string{"old": "new"}})
			s.awaitOperation(b)(s.api.Savepoint(s.ctx, b, api.SavepointRequest{CancelJob: true}))
			if r, err := s.c.Wait(s.ctx, b); err != nil || r.State != api.StateCanceled {
				t.Fatalf("cancelled job: %v, %v", r, err)
			}
			s.finishAndCheck(submit(6, api.Restore{Path: s.job(b).LastCheckpoint.Path}))
			if got := restored.Load(); got < 6+7+6+6 {
				t.Errorf("%d subtasks were restored", got)
			}
		})
	}
}
