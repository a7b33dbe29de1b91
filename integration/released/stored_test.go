//go:build cluster

package released

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/savepoint"
)

// storedDir is the data folder of the clusters that are archived as test data. The path is fixed,
// because their HA metadata contains it.
const storedDir = "/tmp/weir-stored"

// store makes the tests whose names begin with TestReleasedStored create the test data instead of
// checking it. They then run the newest release, and archive its clusters:
//
//	go test -tags cluster -count=1 -run TestReleasedStored ./integration/released -store
//
// Existing archives are never overwritten.
var store = flag.Bool("store", false, "write data of the release to released/testdata/COMMIT-KIND, which must not exist")

// storedKinds maps each archived high-availability.type to the state backend that its jobs use. The
// heap backend writes its state files in the plain format (format 3), and so does pebble since 0.2
// while the state fits into memory. Savepoints have SSTables.
var storedKinds = map[string]string{"embedded": "pebble", "storage": "heap"}

// TestReleasedStored checks that a current JobManager can start on the data folder of each release.
// The folder holds one unfinished job and two that have ended. The test then restores everystate from
// each stored savepoint and from each job's newest checkpoint, and checks that no state is lost. At
// least one checkpoint must be unaligned and contain in-flight records. At last a rebuilt program
// continues the unfinished job, with the command that weir prints.
func TestReleasedStored(t *testing.T) {
	t.Parallel()
	if *store {
		for kind := range storedKinds {
			t.Run(kind, func(t *testing.T) { writeStored(t, filepath.Join("testdata", Newest()[:7]+"-"+kind), kind) })
		}
		// The new snapshots cannot be checked yet: their processing-time timers are due in a
		// minute.
		return
	}
	for _, archive := range storedArchives(t) {
		name := filepath.Base(filepath.Dir(archive))
		commit, kind, _ := strings.Cut(name, "-")
		t.Run(name, func(t *testing.T) {
			lockStoredDir(t)
			unpackStored(t, archive, storedDir)
			c := storedCluster(t, harness.Weir(t), kind, storedDir)
			c.JobManagers[0].Start(t)
			c.AwaitSlots(0)
			printed, hint := endUnfinished(c)
			c.TaskManagers[0].Start(t)
			c.AwaitSlots(2)
			var inFlight uint64
			snapshots := storedSnapshots(t, storedDir)
			for _, path := range snapshots {
				inFlight += inspectSnapshot(t, path, storedKinds[kind] == "heap" || commit != first01 && commit != last01)
				c.Must("snapshot", "verify", path)
				out := filepath.Join(c.Dir, "results of "+filepath.Base(filepath.Dir(path))+" "+filepath.Base(path))
				storage := "filesystem"
				if kind == "storage" && strings.HasPrefix(filepath.Base(path), "savepoint-") {
					storage = "jobmanager" // the JobManager reads the files for the workers
				}
				c.Must("run", "-p", "2", "-s", path, "-D", "execution.checkpointing.storage="+storage,
					harness.Binary(t, everyState), "--", "--out", out)
				checkResults(t, out)
			}
			if len(snapshots) != 4 || inFlight == 0 {
				t.Errorf("%d snapshots, %d records in flight: %q", len(snapshots), inFlight, snapshots)
			}
			// The job's own arguments slow it down, and name a folder that has results.
			out := filepath.Join(c.Dir, "continued")
			next := c.Follow(printed, hint, "PROGRAM", harness.Binary(t, everyState), "last-state", "last-state -- --out "+out)
			checkContinued(c, next.LastLine(), out)
		})
	}
}

// endUnfinished checks the jobs of a stored cluster, and waits until the unfinished one has ended. It
// returns what weir prints about continuing that job, and the hint in it.
func endUnfinished(c *harness.Cluster) (printed string, _ advice.Hint) {
	c.T.Helper()
	jobs := c.List() // newest first
	if len(jobs) != 3 || jobs[1].State != api.StateCanceled || jobs[2].State != api.StateFinished || jobs[1].Outdated {
		c.T.Fatal(c.Must("list"))
	}
	id := jobs[0].ID
	if weirpb.MinorOf(jobs[0].WeirVersion) < weirpb.MinorOf(weirpb.OldestVersion) {
		c.AwaitJob(id, "is outdated", func(j *api.Job) bool { return j.Outdated })
		hint := advice.ContinueRebuilt(id, false)
		advicetest.Command(c.T, c.Must("describe", id).Stdout, hint)
		return c.Must("list").Stderr, hint
	}
	// The cluster would run the job's own program, which the archive lacks.
	c.AwaitJob(id, "has proved its stored checkpoint whole", func(j *api.Job) bool {
		return j.LastCheckpoint != nil && len(j.Vertices) > 0 && j.Integrity != nil && j.Integrity.ProvedAt != nil
	})
	c.Must("cancel", id)
	return c.Run("upgrade", id, harness.Binary(c.T, everyState)).Stderr,
		advice.UpgradeFromLastState(id, "to continue from its last state with the new program")
}

// storedArchives returns the archives of the stored clusters. Each release must have one.
func storedArchives(t *testing.T) []string {
	t.Helper()
	archives, err := filepath.Glob(filepath.Join("testdata", "*", "cluster.tar.gz"))
	for _, commit := range Commits() {
		if err != nil || !strings.Contains(strings.Join(archives, " "), commit[:7]+"-") {
			t.Fatalf("no stored cluster of %s in testdata, %v", commit, err)
		}
	}
	return archives
}

// inspectSnapshot opens a snapshot of everystate with package savepoint, checks the state of the
// operator "books", and returns the number of in-flight records. The argument plain says whether a
// checkpoint is expected to have state files in the plain format (format 3).
func inspectSnapshot(t *testing.T, path string, plain bool) (n uint64) {
	t.Helper()
	s, err := savepoint.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, o := range s.Describe().Operators {
		n += o.InFlight
	}
	found := false
	for _, op := range s.Metadata().Operators {
		for _, sub := range op.Subtasks {
			found = found || slices.ContainsFunc(sub.Runs, (*metapb.Run).GetPlain)
		}
	}
	if found != plain && !s.Metadata().SelfContained {
		t.Errorf("%s has runs of format 3: %t, want %t", path, found, plain)
	}
	books, err := s.Operator("books")
	if err != nil {
		t.Fatal(err)
	}
	type total struct{ Orders, Cents int64 }
	users := 0
	err = books.Values(t.Context(), "total", func(user string, v total) error {
		if users++; v.Orders == 0 || v.Cents < v.Orders {
			t.Errorf("%s: %s has %+v", path, user, v)
		}
		return nil
	})
	if err != nil || users != 7 {
		t.Errorf("%s: books of %d users, %v", path, users, err)
	}
	return n
}

// storedSnapshots returns the paths of all savepoints below root, and of each job's newest
// checkpoint.
func storedSnapshots(t *testing.T, root string) (paths []string) {
	t.Helper()
	newest := map[string]string{}
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Name() == "_metadata" {
			dir := filepath.Dir(path)
			job := filepath.Dir(dir)
			if strings.HasPrefix(filepath.Base(dir), "savepoint-") {
				job = dir
			}
			// Compare the lengths first, so that chk-10 sorts after chk-9.
			if old := newest[job]; cmp.Or(cmp.Compare(len(dir), len(old)), cmp.Compare(dir, old)) > 0 {
				newest[job] = dir
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range newest {
		paths = append(paths, path)
	}
	return paths
}

// lockStoredDir gives the test exclusive use of storedDir through a file lock. It deletes the
// folder before and after the test.
func lockStoredDir(t *testing.T) {
	t.Helper()
	lock, err := os.OpenFile(storedDir+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(storedDir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(os.RemoveAll(storedDir), lock.Close()); err != nil {
			t.Error(err)
		}
	})
}

// storedCluster returns a cluster that runs the given weir binary and keeps its data in dir.
// The kind is a key of storedKinds. No process is started.
func storedCluster(t *testing.T, program, kind, dir string) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Late: true,
		Settings: []string{"jobstore.expiration-time=36500 d"}}) // the archives get older
	for _, p := range []*harness.Process{c.JobManagers[0], c.TaskManagers[0]} {
		p.Program = program
		p.Args = append(p.Args, "--cluster-id", "stored", "--data", filepath.Join(dir, p.Name))
	}
	if m := c.JobManagers[0]; kind == "storage" {
		m.Args = append(m.Args, "-D", "high-availability.type=storage",
			"-D", "high-availability.storageDir="+filepath.Join(dir, "storage"))
	}
	c.CLI = program
	return c
}

// startStored starts a released cluster whose data will be archived in dir.
func startStored(t *testing.T, dir, kind string) *harness.Cluster {
	t.Helper()
	if _, err := os.Stat(dir); err == nil {
		t.Fatalf("%s already exists, and the data of a release must not be overwritten", dir)
	}
	lockStoredDir(t)
	c := storedCluster(t, releasedBinary(t, Newest(), "./cmd/weir"), kind, storedDir)
	c.JobManagers[0].Start(t)
	c.TaskManagers[0].Start(t)
	c.AwaitSlots(2)
	return c
}

// writeStored runs jobs on a released cluster, kills the cluster, and archives its data in dir.
func writeStored(t *testing.T, dir, kind string) {
	t.Helper()
	c := startStored(t, dir, kind)
	program := releasedBinary(t, Newest(), everyState)
	out := filepath.Join(storedDir, "results")
	c.Must("run", program, "--", "--out", out)
	checkResults(t, out)
	// With "--alarm 1m", the processing-time timers are still pending in the snapshots, and are
	// overdue when a test restores the snapshots later.
	begin := func(setting string, args ...string) string {
		settings := []string{"-D", "execution.checkpointing.interval=500ms",
			"-D", "state.backend.type=" + storedKinds[kind], "-D", setting}
		id := c.Submit(slices.Concat(settings, []string{program, "--", "--out", out, "--alarm", "1m"}, args)...)
		c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(5))
		return id
	}
	// An inline threshold of 0 puts all state into separate files.
	id := begin("execution.checkpointing.data-inline-threshold=0", "--rate", "100")
	saved := filepath.Join(storedDir, "savepoints")
	c.Must("savepoint", id, saved)
	c.Must("savepoint", id, saved, "--type", "native")
	c.Must("cancel", id)
	// The pause makes records queue up, so that the unaligned checkpoints contain in-flight
	// records.
	begin("execution.checkpointing.aligned-checkpoint-timeout=0s", "--rate", "150", "--pause", "50ms")
	// Kill the JobManager first, so that the HA metadata still lists the job as running.
	c.JobManagers[0].Kill(t)
	c.TaskManagers[0].Kill(t)
	packStored(t, filepath.Join(dir, "cluster.tar.gz"))
}

// packStored archives storedDir. It omits large files that the test does not need: the
// TaskManager's data, job binaries, and etcd's preallocated WAL file.
func packStored(t *testing.T, archive string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(archive), 0o700); err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(archive)
	if err != nil {
		t.Fatal(err)
	}
	packed, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(packed)
	err = filepath.WalkDir(storedDir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || strings.Contains(path, "/taskmanager-0/") ||
			strings.Contains(path, "/objects/") || strings.Contains(path, "/_job/program-") || e.Name() == "0.tmp" {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(storedDir, path)
		if err != nil {
			return err
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(text))}); err != nil {
			return err
		}
		_, err = w.Write(text)
		return err
	})
	if err = errors.Join(err, w.Close(), packed.Close(), file.Close()); err != nil {
		t.Fatal(err)
	}
}

func unpackStored(t *testing.T, archive, dir string) {
	t.Helper()
	file, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	packed, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := UnpackTar(packed, dir); err != nil {
		t.Fatal(err)
	}
}
