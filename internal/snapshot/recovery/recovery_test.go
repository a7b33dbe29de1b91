package recovery

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

var seeds = flag.Int("seeds", 150, "number of replicas that TestLaggingReplica tries")

func ok[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// site writes the files of a lineage as a cluster does, and logs the writes and deletions. It deletes
// nothing itself, so a reader that looks outside the replica finds every file.
type site struct {
	t     *testing.T
	root  string
	log   []change
	files map[string][]byte // by name below root
	jobs  []*metapb.Manifest
	runs  []*metapb.Run       // of the newest job's state
	owned []*metapb.OwnedFile // for its next checkpoint
	taken []taken             // oldest first
	next  uint64
	kind  stream.BarrierKind // of the next snapshot
}

// change is the creation or deletion of a file.
type change struct {
	name    string
	deletes bool
}

// taken is a snapshot, with all files that it needs.
type taken struct {
	folder, id string
	job        int // index into site.jobs
	needs      []string
}

func newSite(t *testing.T) *site { return &site{t: t, root: t.TempDir(), files: map[string][]byte{}} }

func put(name string, content []byte) {
	ok(0, os.MkdirAll(filepath.Dir(name), 0o777))
	ok(0, os.WriteFile(name, content, 0o666))
}

func (s *site) write(name string, content []byte) {
	put(filepath.Join(s.root, name), content)
	s.files[name], s.log = content, append(s.log, change{name: name})
}

func (s *site) folder(job int) string { return "checkpoints/" + s.jobs[job].Job.JobId }

func (s *site) program(job int) string {
	return s.folder(job) + "/" + manifest.ProgramName(s.jobs[job].Job.BinarySha256)
}

// describe writes the next revision of a job's manifest.
func (s *site) describe(job int) {
	store := ok(objstore.Parse(filepath.Join(s.root, s.folder(job))))
	defer objstore.Close(store)
	ok(0, manifest.Write(s.t.Context(), store, s.jobs[job]))
	for _, file := range ok(filepath.Glob(filepath.Join(s.root, s.folder(job), "_job/manifest-*"))) {
		if name := ok(filepath.Rel(s.root, file)); s.files[name] == nil {
			s.write(name, ok(os.ReadFile(file)))
		}
	}
}

// start begins the lineage, or upgrades it. Each leader's clock is behind that of the one before.
func (s *site) start() {
	n := len(s.jobs)
	program := fmt.Appendf(nil, "program %d", n)
	sum := sha256.Sum256(program)
	m := &metapb.Manifest{Lineage: strings.Repeat("1", 32), Sinks: []string{"out"}, Job: &metapb.JobRecord{
		JobId: strings.Repeat(fmt.Sprint(n+1), 32), Name: "orders", BinarySha256: sum[:], SubmittedAtMs: int64(100 - n),
	}}
	for _, earlier := range s.jobs {
		m.EarlierJobs = append(m.EarlierJobs, earlier.Job.JobId)
	}
	if n > 0 {
		s.checkpoint(false)
		old := s.jobs[n-1]
		old.State, old.Successor, old.LastCheckpoint = api.StateFinished, m.Job.JobId, s.next
		s.describe(n - 1)
		m.Job.RestoreId = s.taken[len(s.taken)-1].id
		for _, r := range s.runs {
			if r.BasePath == "" {
				r.BasePath = filepath.Join(s.root, s.folder(n-1))
			}
		}
	}
	s.jobs = append(s.jobs, m)
	s.describe(n)
	s.write(s.program(n), program)
}

func (s *site) newRun(folder, below string) *metapb.Run {
	dir := s.t.TempDir()
	w := ok(run.NewWriter(run.Options{ID: fmt.Sprint("r", len(s.log)), Dir: dir, Folder: below, Plain: true, Unsynced: true}))
	ok(0, w.Set([]byte("\x00\x01\x00\x00\x00\x01key"), fmt.Append([]byte{0}, len(s.log))))
	r := ok(w.Finish())
	s.write(path.Join(folder, r.Files[0].Name), ok(os.ReadFile(filepath.Join(dir, r.Files[0].Base()))))
	return r.Proto()
}

// snapshot writes a _metadata with the runs, whose own files are below base.
func (s *site) snapshot(folder, base string, runs []*metapb.Run) {
	job := len(s.jobs) - 1
	m := &metapb.CheckpointMetadata{
		FormatVersion: 1, HashName: stream.HashName, KeyGroups: stream.KeyGroups, JobId: s.jobs[job].Job.JobId,
		JobName: s.jobs[job].Job.Name, Kind: uint32(s.kind), CheckpointId: s.next,
		TriggeredAtMs: int64(s.next) * 1000, SelfContained: folder == base,
		Operators: []*metapb.OperatorSnapshot{{Uid: "count", Parallelism: 1, Subtasks: []*metapb.SubtaskSnapshot{
			{LastGroup: stream.KeyGroups - 1, Runs: runs, Owned: s.owned},
		}}},
	}
	if m.SelfContained {
		m.Type = metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE
	} else {
		m.Folder = filepath.Join(s.root, base)
	}
	s.write(folder+"/_metadata", ok(metapb.EncodeMetadata(m)))
	t := taken{folder: folder, id: m.ID(), job: job, needs: []string{folder + "/_metadata"}}
	for _, r := range runs {
		from := base
		if r.BasePath != "" {
			from = ok(filepath.Rel(s.root, r.BasePath))
		}
		t.needs = append(t.needs, path.Join(from, r.Files[0].Name))
	}
	s.taken = append(s.taken, t)
}

// checkpoint adds a run, after merging the earlier ones into it if merge is set. Three checkpoints are
// retained.
func (s *site) checkpoint(merge bool) {
	if s.next++; merge {
		s.runs = nil
	}
	base := s.folder(len(s.jobs) - 1)
	s.runs = append(s.runs, s.newRun(base, "shared"))
	s.snapshot(fmt.Sprintf("%s/chk-%d", base, s.next), base, s.runs)
	all := slices.DeleteFunc(slices.Clone(s.taken), func(t taken) bool { return strings.HasPrefix(t.folder, "savepoints") })
	if n := len(all) - 4; n >= 0 {
		for _, name := range all[n].needs {
			if !slices.Contains(all[n+1].needs, name) {
				s.log = append(s.log, change{name, true})
			}
		}
	}
}

func (s *site) savepoint() {
	s.next++
	folder := fmt.Sprintf("savepoints/savepoint-%.6s-%d", s.jobs[len(s.jobs)-1].Job.JobId, s.next)
	s.snapshot(folder, folder, []*metapb.Run{s.newRun(folder, "")})
}

// replicate applies the changes up to a random time, of which it loses a part and leaves some half done.
// It returns the names of the files that are intact in the replica.
func (s *site) replicate(r *rand.Rand, to string) (intact map[string]bool) {
	now, lag, deletes := 1+r.IntN(len(s.log)), 1+r.IntN(len(s.log)), r.IntN(3) > 0
	content, intact := map[string][]byte{}, map[string]bool{}
	for i, c := range s.log[:now] {
		file := s.files[c.name]
		switch late := i >= now-lag && r.IntN(4) == 0; {
		case c.deletes && deletes && !late:
			delete(content, c.name)
			delete(intact, c.name)
		case c.deletes:
		case !late:
			content[c.name], intact[c.name] = file, true
		case r.IntN(3) == 0:
			content[c.name] = file[:len(file)/2]
		case r.IntN(2) == 0: // a copy that has its size before its content
			content[c.name] = append(slices.Clone(file[:len(file)/2]), make([]byte, len(file)-len(file)/2)...)
		}
	}
	ok(0, os.MkdirAll(to, 0o777))
	for name, file := range content {
		put(filepath.Join(to, name), file)
	}
	return intact
}

// oracle returns the newest snapshot that can be started from the intact files, or "".
func (s *site) oracle(intact map[string]bool) string {
	for _, t := range slices.Backward(s.taken) {
		if slices.ContainsFunc(t.needs, func(name string) bool { return !intact[name] }) {
			continue
		}
		// The program is that of the snapshot's job, or if that has no manifest, of the next job with one.
		// The job that has started from the snapshot can also continue from it.
		first := true
		for job := t.job; job < len(s.jobs); job++ {
			described := intact[s.folder(job)+"/_job/manifest-1"] || intact[s.folder(job)+"/_job/manifest-2"]
			if described && intact[s.program(job)] && (first || s.jobs[job].Job.RestoreId == t.id) {
				return t.folder
			}
			first = first && !described
		}
	}
	return ""
}

func tree(dir string) map[string]string {
	files := map[string]string{}
	ok(0, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if files[name] = ""; err == nil && !d.IsDir() {
			files[name] = string(ok(os.ReadFile(name)))
		}
		return err
	}))
	return files
}

func lineagesIn(t *testing.T, dir string) []*Lineage {
	return ok(ok(Scan(t.Context(), dir)).Lineages(t.Context(), nil))
}

// TestLaggingReplica compares the choice of a snapshot with an oracle, for replicas that lag, receive
// changes in any order, and have partly written files.
func TestLaggingReplica(t *testing.T) {
	var s *site
	outcomes := map[string]int{}
	for seed := range *seeds {
		if seed%50 == 0 {
			r := rand.New(rand.NewPCG(uint64(seed), 0))
			s = newSite(t)
			for s.start(); len(s.taken) < 14; {
				switch n := r.IntN(8); {
				case n == 0 && len(s.jobs) < 9:
					s.start()
				case n == 1:
					s.savepoint()
				default:
					s.checkpoint(n == 2)
				}
			}
		}
		replica := filepath.Join(t.TempDir(), "replica")
		want := s.oracle(s.replicate(rand.New(rand.NewPCG(uint64(seed), 1)), replica))
		before, got := tree(replica), ""
		for _, l := range lineagesIn(t, replica) {
			if l.Problem != "" {
				continue
			}
			if got != "" || l.ID != s.jobs[0].Lineage || l.State != api.StateRunning && l.State != StateUnknown {
				t.Errorf("seed %d: lineage %+v", seed, l)
			}
			got = ok(filepath.Rel(replica, l.Snapshot))
			if !slices.Equal(l.Sinks, []string{"out"}) {
				t.Errorf("seed %d: the sinks %q repeat results", seed, l.Sinks)
			}
			if l.SnapshotJob != l.Job {
				outcomes["earlier job"]++
			}
			if len(l.PassedOver) > 0 {
				outcomes["older snapshot"]++
			}
		}
		if got != want {
			t.Errorf("seed %d: chosen %q, want %q", seed, got, want)
		}
		if !maps.Equal(before, tree(replica)) {
			t.Errorf("seed %d: the replica has changed", seed)
		}
		kind, _, _ := strings.Cut(got, "/")
		outcomes[kind]++
	}
	if t.Log(outcomes); len(outcomes) != 5 {
		t.Errorf("the seeds do not reach all outcomes")
	}
}

// TestOwnedFiles checks that a sink's file that has not arrived is not taken for one that it has published.
func TestOwnedFiles(t *testing.T) {
	s := newSite(t)
	s.start()
	for _, name := range []string{"taskowned/1", "taskowned/2"} {
		s.owned = []*metapb.OwnedFile{{Name: name, Size: 1, Digest: make([]byte, 32)}}
		s.checkpoint(false)
	}
	if l := lineagesIn(t, s.root)[0]; l.Checkpoint != 1 || l.Doubt != "" {
		t.Errorf("checkpoint 2 shows that file 1 is published, but nothing shows it of file 2: %+v", l)
	}
	ok(0, os.RemoveAll(filepath.Join(s.root, s.taken[0].folder)))
	if l := lineagesIn(t, s.root)[0]; l.Checkpoint != 2 || !strings.Contains(l.Doubt, "taskowned/2") {
		t.Errorf("with no other checkpoint: %+v", l)
	}
}

func TestStates(t *testing.T) {
	s := newSite(t)
	s.start()
	s.checkpoint(false)
	s.jobs[0].State, s.jobs[0].LastCheckpoint = api.StateCanceled, 1
	s.describe(0)
	s.checkpoint(false) // it never completes
	if l := lineagesIn(t, s.root)[0]; l.State != api.StateCanceled || l.Checkpoint != 1 {
		t.Errorf("cancelled: %+v", l)
	}

	s = newSite(t)
	s.start()
	s.start()
	ok(0, os.RemoveAll(filepath.Join(s.root, s.folder(1))))
	if l := lineagesIn(t, s.root)[0]; l.State != StateUnknown || l.Problem != "" {
		t.Errorf("the job that followed may have ended: %+v", l)
	}
	ok(0, os.RemoveAll(filepath.Join(s.root, s.folder(0), "_job")))
	if l := lineagesIn(t, s.root)[0]; l.State != StateUnknown || l.Name != "orders" || l.Checkpoint != 1 || l.Problem == "" {
		t.Errorf("without a manifest: %+v", l)
	}

	s = newSite(t)
	s.start()
	s.checkpoint(false)
	other := strings.Repeat("a", 32)
	s.jobs = append(s.jobs, &metapb.Manifest{Lineage: other, Job: &metapb.JobRecord{
		JobId: other, Name: "payments", SubmittedAtMs: 5000, RestoreId: s.taken[0].id,
	}})
	s.describe(1)
	if all := lineagesIn(t, s.root); all[0].State != StateUnknown || all[1].State != api.StateRunning {
		t.Errorf("weir run -s has continued the job after the HA store was lost: %+v, %+v", all[0], all[1])
	}
}
