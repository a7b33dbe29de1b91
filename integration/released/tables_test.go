//go:build cluster

package released

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/snapshot/recovery"
	"github.com/weirstream/weir/savepoint"
)

// TestReleasedStoredTables opens the storage folder of a released cluster with two jobs of tableload:
// "loading" is within the load of its table, and "loaded" is after it. Each job has a manifest,
// checkpoints and a scheduled savepoint. The current program must continue from each snapshot.
func TestReleasedStoredTables(t *testing.T) {
	t.Parallel()
	if *store {
		writeStoredTables(t, tablesArchive(Newest()))
		return
	}
	for _, commit := range since(first03) {
		t.Run(commit[:7], func(t *testing.T) {
			lockStoredDir(t)
			unpackStored(t, tablesArchive(commit), storedDir)
			c := storedCluster(t, harness.Weir(t), "storage", storedDir)
			lineages := checkManifests(c)
			c.JobManagers[0].Start(t)
			c.AwaitSlots(0)
			scheduled := map[string]string{} // by the name of the lineage
			for _, l := range lineages {
				scheduled[l.Name] = endScheduled(c, l.Job)
			}
			c.TaskManagers[0].Start(t)
			c.AwaitSlots(2)
			for _, l := range lineages {
				for _, path := range []string{l.Snapshot, scheduled[l.Name]} {
					checkLoad(t, path, l.Name == "loaded")
					out := filepath.Join(c.Dir, l.Name+" "+filepath.Base(path))
					c.Must("run", "-p", "2", "-s", path, harness.Binary(t, tableLoad), "--", "--out", out)
					checkTotals(t, out)
				}
			}
			checkScheduleContinues(c, "loading", scheduled["loading"])
		})
	}
}

func tablesArchive(commit string) string {
	return filepath.Join("testdata", commit[:7]+"-tables", "tables.tar.gz")
}

// endScheduled waits until a stored job has ended, and returns its only scheduled savepoint. The cluster
// ends a job whose program is too old, and the test cancels any other.
func endScheduled(c *harness.Cluster, id string) string {
	c.T.Helper()
	paths, err := filepath.Glob(filepath.Join(storedDir, "savepoints", "savepoint-"+id[:6]+"-scheduled-*"))
	if err != nil || len(paths) != 1 {
		c.T.Fatalf("job %s has the scheduled savepoints %q, %v", id, paths, err)
	}
	j := c.AwaitJob(id, "has its schedule, or is outdated", func(j *api.Job) bool { return j.Schedule != nil || j.Outdated })
	if !j.Outdated {
		if j.Schedule.Kept != 1 || j.Schedule.IntervalMS != 5000 || j.Schedule.Newest != paths[0] {
			c.T.Fatalf("the schedule of job %s is %+v", id, j.Schedule)
		}
		c.Must("cancel", id)
	}
	return paths[0]
}

// checkManifests checks what `weir recover` reads from the stored manifests, and returns it.
func checkManifests(c *harness.Cluster) (lineages []recovery.Lineage) {
	c.T.Helper()
	listed := c.Must("recover", filepath.Join(storedDir, "storage"), "-o", "json")
	if err := json.Unmarshal([]byte(listed.Stdout), &lineages); err != nil {
		c.T.Fatalf("%v: %v", err, listed)
	}
	var got []string
	for _, l := range lineages {
		kind, _, _ := strings.Cut(filepath.Base(l.Snapshot), "-")
		got = append(got, fmt.Sprint(l.Name, " ", l.State, " ", kind, " ", l.Args))
	}
	slices.Sort(got)
	want := []string{
		"loaded RUNNING chk [--out " + storedDir + "/loaded --orders 10]",
		"loading RUNNING chk [--out " + storedDir + "/loading --changes 10]",
	}
	if !slices.Equal(got, want) {
		c.T.Fatalf("lineages %q, want %q: %v", got, want, listed)
	}
	return lineages
}

// checkLoad checks that a snapshot of tableload has rows of the table, and that it has joined orders
// exactly if the table is loaded.
func checkLoad(t *testing.T, path string, loaded bool) {
	t.Helper()
	s, err := savepoint.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	totals, err := s.Operator("totals")
	if err != nil {
		t.Fatal(err)
	}
	sums := map[string]int64{}
	err = totals.Values(t.Context(), "value", func(name string, sum int64) error {
		sums[strings.Fields(name)[0]] += sum
		return nil
	})
	if err != nil || sums["customers"] == 0 || (sums["cents"] > 0) != loaded {
		t.Errorf("%s has the totals %v, want loaded=%t: %v", path, sums, loaded, err)
	}
}

// checkTotals compares the output of tableload with a batch computation.
func checkTotals(t *testing.T, dir string) {
	t.Helper()
	totals := map[string]int{}
	for customer := range 300 {
		if customer%10 == 0 {
			continue
		}
		totals[fmt.Sprint("customers in ", customer%4)]++
		for order := customer; order < 1000; order += 300 {
			totals[fmt.Sprint("cents in ", customer%4)] += order + 1
		}
	}
	var want []string
	for name, sum := range totals {
		want = append(want, fmt.Sprintf("%s: %d\n", name, sum))
	}
	slices.Sort(want)
	if d := cmp.Diff(want, harness.Published(t, dir)); d != "" {
		t.Errorf("results in %s differ (-want +got):\n%s", dir, d)
	}
}

// checkScheduleContinues continues a stored lineage, and checks that the cluster recognizes the
// release's scheduled savepoint as its own, and replaces it.
func checkScheduleContinues(c *harness.Cluster, name, stored string) {
	c.T.Helper()
	id := installTableLoad(c, name, harness.Binary(c.T, tableLoad), "--changes", "1")
	harness.Until(c.T, stored+" is deleted", func() bool {
		_, err := os.Stat(stored)
		return os.IsNotExist(err)
	})
	c.Must("cancel", id)
}

// installTableLoad starts or continues a lineage of tableload with scheduled savepoints, and returns the
// id of its job.
func installTableLoad(c *harness.Cluster, name, program string, args ...string) string {
	c.T.Helper()
	return c.Must(slices.Concat([]string{
		"upgrade", "--install", name, program, "--mode", "last-state", "-p", "1",
		"-D", "execution.checkpointing.interval=500ms",
		"-D", "execution.checkpointing.savepoint-interval=5s",
		"-D", "execution.checkpointing.savepoint-retention=1",
		"-D", "execution.checkpointing.savepoint-dir=" + filepath.Join(storedDir, "savepoints"),
		"--", "--out", filepath.Join(storedDir, name),
	}, args)...).LastLine()
}

// writeStoredTables runs the two jobs on a released cluster, kills the cluster, and archives its data.
func writeStoredTables(t *testing.T, archive string) {
	t.Helper()
	c := startStored(t, filepath.Dir(archive), "storage")
	program := releasedBinary(t, Newest(), tableLoad)
	loaded := installTableLoad(c, "loaded", program, "--orders", "10")
	loading := installTableLoad(c, "loading", program, "--changes", "10")
	for _, id := range []string{loaded, loading} {
		j := c.AwaitJob(id, "has a scheduled savepoint", func(j *api.Job) bool {
			return j.Schedule != nil && j.Schedule.Newest != ""
		})
		checkLoad(t, j.Schedule.Newest, id == loaded)
	}
	c.AwaitCheckpoints(loading, 1)
	c.JobManagers[0].Kill(t)
	c.TaskManagers[0].Kill(t)
	packStored(t, archive)
}
