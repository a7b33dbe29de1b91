//go:build cluster && servers

package released

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/coordinator/ha/storageha"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestReleasedLogInBucket passes the leadership back and forth between a released and a current
// JobManager whose HA metadata is in S3. Each leader compacts the log while the other stands by. A
// released TaskManager, and the commands of both versions, find each leader through the bucket.
func TestReleasedLogInBucket(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	const at = "s3://weir/storage"
	server := servers.StartS3(t, "weir")
	storage := filepath.Join(server.Bucket("weir"), "storage")
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 1, Slots: 2, Late: true,
		Env: []string{
			"AWS_ACCESS_KEY_ID=" + servers.S3Access, "AWS_SECRET_ACCESS_KEY=" + servers.S3Secret,
			"AWS_EC2_METADATA_DISABLED=true", "WEIR_S3_ENDPOINT=" + server.Endpoint,
		},
		Settings: []string{"high-availability.type=storage", "high-availability.storageDir=" + at}})
	args := c.TaskManagers[0].Args
	args[slices.Index(args, "--jobmanager")+1] = at
	fillLog(t, storage, 900) // so that the second leader enters the next block
	startReleased(c)
	c.AwaitSlots(2)
	out := filepath.Join(c.Dir, "results")
	program := []string{releasedBinary(t, Newest(), everyState), "--", "--out", out, "--rate"}
	id := c.Submit(slices.Concat([]string{"-p", "2", "-D", "execution.checkpointing.interval=50ms"}, program,
		[]string{"1"})...)
	for round := range 3 {
		leader, standby := round%2, 1-round%2
		c.JobManagers[standby].Start(t)
		c.AwaitStandby(standby, leader)
		_, epoch := c.Leader()
		harness.Until(t, "the leader has compacted the log", func() bool {
			snapshots, _ := filepath.Glob(filepath.Join(storage, "ha", "weir", "log", "*.snapshot"))
			return len(snapshots) > 0 && filepath.Base(snapshots[0]) > fmt.Sprintf("%020d", max(epoch, 1000*uint64(leader)))
		})
		for _, cli := range []string{c.CLI, harness.Weir(t)} {
			r, err := harness.Execute(t.Context(), cli, append(harness.CleanEnv(), c.Env...), []string{"-m", at, "list"})
			if err != nil || r.Code != 0 || !strings.Contains(r.Stdout, id[:8]) {
				t.Errorf("%s list: %v, %v", cli, r, err)
			}
		}
		before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
		c.JobManagers[leader].Kill(t)
		c.CheckUnharmed(before, "a leader of the other version")
	}
	c.AwaitFinished(c.Resume(id, append(program, "5000")...))
	checkResults(t, out)
}

// fillLog writes an HA log with n entries and no metadata into the folder of a storageDir.
func fillLog(t *testing.T, storage string, n int) {
	t.Helper()
	objects := objstore.NewMemory("log")
	s, err := storageha.Open(storageha.Options{Objects: objects})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	l, err := s.Campaign(t.Context(), &metapb.LeaderRecord{})
	for i := 0; i < n && err == nil; i++ {
		err = s.Commit(t.Context(), l, ha.Txn{Deletes: []string{"nothing"}})
	}
	if err == nil {
		err = l.Resign(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for o, err := range objects.List(t.Context(), "") {
		var b []byte
		path := filepath.Join(storage, "ha", "weir", o.Name)
		if err == nil {
			b, err = objstore.Get(t.Context(), objects, o.Name, 1<<20)
		}
		if err == nil {
			err = os.MkdirAll(filepath.Dir(path), 0o777)
		}
		if err == nil {
			err = os.WriteFile(path, b, 0o666)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
