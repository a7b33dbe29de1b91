//go:build cluster

package released

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/savepoint"
)

const (
	migration = "./integration/released/migration"
	// migrationArchive has a cluster of 0.1 that was killed while it ran both jobs of migration.
	migrationArchive = "testdata/9f1c307-migration/jobs.tar.gz"
)

// The results of the jobs of migration. Each key of retyped has the value that its version has written,
// converted by the later ones.
var (
	movedResults = []string{
		fmt.Sprint("shuffled ", 200_000, 200_000*200_001/2),
		fmt.Sprint("single ", 200_000, 200_000*200_001/2),
		fmt.Sprint("union ", 203_000, 200_000*200_001/2+3_000*3_001/2),
	}
	limits = []string{
		"limits {Version:0 Limit:100}", "limits {Version:1 Limit:0}", "limits {Version:2 Limit:102}", "limits {Version:3 Limit:103}",
	}
	laterPrices = []string{
		"prices {Version:1 Cents:101 Limit:0}", "prices {Version:2 Cents:102 Limit:0}", "prices {Version:3 Cents:103 Limit:7}",
	}
	replayedResults = slices.Concat(limits, []string{"prices {Version:0 Cents:100 Limit:0}"}, laterPrices)
	// A program of 0.1 has skipped the rename for the value of version 0.
	directResults = slices.Concat(limits, []string{"prices {Version:0 Cents:0 Limit:100}"}, laterPrices)
)

// The orders that a refusal of retyped offers. Types that differ only in their tags have one number.
var (
	replayedOrders = []advice.TypeOrder{
		{UID: "limits", State: "value", Types: []int{1, 2, 1}}, {UID: "prices", State: "value", Types: []int{1, 2, 3}},
	}
	directOrders = []advice.TypeOrder{{UID: "limits", State: "value", Types: []int{1}}, {UID: "prices", State: "value", Types: []int{3}}}
)

// TestReleasedStoredMigrations continues two jobs of 0.1 with a rebuilt program, on each path. One has
// records in flight to operators that are now chained, and the other has states whose types have no
// recorded order.
func TestReleasedStoredMigrations(t *testing.T) {
	t.Parallel()
	if *store {
		writeMigrations(t)
		return
	}
	m := migrated{program: harness.Binary(t, migration), snapshots: map[string]string{}}
	weir := harness.Weir(t)
	lockStoredDir(t)
	unpackStored(t, migrationArchive, storedDir)
	m.c = migrationCluster(t, weir)
	stored, all := map[string]string{}, storedSnapshots(t, storedDir) // stored has the ids of the jobs
	for _, name := range []string{"moved", "retyped"} {
		stored[name] = newestJob(m.c, name)
		m.snapshots[name] = all[slices.IndexFunc(all, func(path string) bool { return strings.Contains(path, stored[name]) })]
	}
	requireMovedInFlight(t, m.snapshots["moved"])

	m.c.Must("check", "-s", m.snapshots["moved"], m.program, "--", "--job", "moved", "--out", t.TempDir())
	for _, p := range []string{"1", "3"} { // the failure comes while the records are processed, so before any checkpoint
		args, out := m.args("moved")
		m.c.Must(slices.Concat([]string{"run", "-p", p, "-s", m.snapshots["moved"]}, quickRestarts("200ms"), args)...)
		m.expect(out, movedResults)
	}
	args, out := m.args("moved")
	if r := m.local("moved", "", args); r.Code != 0 {
		t.Fatal(r)
	}
	m.expect(out, movedResults)

	// Such a record can be named and skipped.
	args, out = m.argsWithoutFailure("moved")
	id := m.c.Submit(slices.Concat([]string{"-s", m.snapshots["moved"]}, quickRestarts("200ms"), args, []string{"--poison", "5000"})...)
	poison := m.c.AwaitJob(id, "names a record", func(j *api.Job) bool { return j.Poison != nil }).Poison
	if poison.Source == nil || poison.Source.InFlightTo != "slow" {
		t.Fatalf("the record is %+v", poison)
	}
	m.c.Follow(m.c.Must("describe", id).Stdout, advice.SkipRecord(id, poison.ID))
	m.c.AwaitFinished(newestJob(m.c, "moved"))
	m.expect(out, []string{movedResults[0], fmt.Sprint("single ", 199_999, 200_000*200_001/2-5000), movedResults[2]})

	// The flag -n does not stand in for the order.
	args, out = m.args("retyped")
	m.follow(slices.Concat([]string{"check", "-s", m.snapshots["retyped"]}, args), advice.ReplayTypes(replayedOrders, "Limit"))
	m.follow(slices.Concat([]string{"run", "-n", "-p", "3", "-s", m.snapshots["retyped"]}, quickRestarts("1h"), args), advice.ReadAsLastProgram(directOrders))
	m.expect(out, directResults)
	args, out = m.args("retyped")
	refused := m.local("retyped", "", args)
	_, variable, _ := strings.Cut(refused.Stderr, "repeat the command with:  ")
	variable, _, _ = strings.Cut(variable, "\n")
	if r := m.local("retyped", variable, args); refused.Code != 5 || r.Code != 0 {
		t.Fatalf("%v\nand then %v", refused, r)
	}
	m.expect(out, replayedResults)

	args, out = m.argsWithoutFailure("moved")
	m.c.Must(slices.Concat([]string{"upgrade", stored["moved"], "--mode", "last-state"}, args)...)
	if from := m.c.AwaitFinished(newestJob(m.c, "moved")).StartedFrom; from == nil || from.Path != m.snapshots["moved"] {
		t.Errorf("the job has started from %+v", from)
	}
	m.expect(out, movedResults)

	// The first checkpoint records the order, so the next upgrade needs no setting.
	m.follow([]string{"upgrade", stored["retyped"], "--mode", "last-state", "-p", "1",
		m.program, "--", "--job", "retyped", "--read", "--rate", "20", "--out", t.TempDir()}, advice.ReplayTypes(replayedOrders, "Limit"))
	args, out = m.argsWithoutFailure("retyped")
	m.c.Must(slices.Concat([]string{"upgrade", newestJob(m.c, "retyped"), "-p", "2"}, args)...)
	m.c.AwaitFinished(newestJob(m.c, "retyped"))
	m.expect(out, replayedResults)
}

// quickRestarts makes a job restart immediately after a failure, and take checkpoints at that interval.
func quickRestarts(interval string) []string {
	return []string{
		"-D", "execution.checkpointing.interval=" + interval, "-D", "restart-strategy.type=fixed-delay",
		"-D", "restart-strategy.fixed-delay.delay=10ms", "-D", "restart-strategy.fixed-delay.attempts=1000",
	}
}

// migrated runs the rebuilt program.
type migrated struct {
	c         *harness.Cluster
	program   string
	snapshots map[string]string // by the name of the job
}

// args returns the program and the arguments of a job that fails once, and the folder of its results.
func (m migrated) args(job string) (args []string, out string) {
	out = filepath.Join(m.c.T.TempDir(), "out")
	return []string{m.program, "--", "--job", job, "--read", "--out", out, "--fail-once", out + ".failed"}, out
}

// argsWithoutFailure is args for an upgrade, which a failure would roll back.
func (m migrated) argsWithoutFailure(job string) (args []string, out string) {
	args, out = m.args(job)
	if err := os.WriteFile(out+".failed", nil, 0o600); err != nil {
		m.c.T.Fatal(err)
	}
	return args, out
}

// expect checks that the job which has written to out has these results, and has no failure left to make.
func (m migrated) expect(out string, want []string) {
	m.c.T.Helper()
	got := strings.Split(strings.TrimSpace(strings.Join(harness.Published(m.c.T, out), "")), "\n")
	slices.Sort(got)
	if _, err := os.Stat(out + ".failed"); err != nil || !slices.Equal(got, want) {
		m.c.T.Errorf("results %q, want %q; the failure: %v", got, want, err)
	}
}

// follow types a command that must be refused, and then types it with the flags of a hint.
func (m migrated) follow(typed []string, hint advice.Hint) {
	m.c.T.Helper()
	refused := m.c.Run(typed...)
	harness.CheckError(m.c.T, refused, 5, "does not record the order", "2 is struct{Version int64}")
	hint.Command = advicetest.Command(m.c.T, refused.Stderr, hint)
	if r := m.c.Shell(hint.AddedTo(typed).Command).Await(); r.Code != 0 {
		m.c.T.Fatal(r)
	}
}

// local runs a job in one process. variable is an assignment for the shell, or "".
func (m migrated) local(job, variable string, args []string) harness.Result {
	return m.c.Shell(fmt.Sprintf("WEIR_EXECUTION_STATE_RECOVERY_PATH=%s %s %s",
		exit.Quote(m.snapshots[job]), variable, exit.Quote(slices.Delete(slices.Clone(args), 1, 2)...))).Await()
}

// newestJob returns the id of the job with that name that was submitted last.
func newestJob(c *harness.Cluster, name string) string {
	named := slices.DeleteFunc(c.List(), func(j *api.Job) bool { return j.Name != name })
	return slices.MaxFunc(named, func(a, b *api.Job) int { return a.SubmittedAt.Compare(b.SubmittedAt) }).ID
}

// requireMovedInFlight checks that records are in flight on each edge that today's planner removes.
func requireMovedInFlight(t *testing.T, path string) {
	t.Helper()
	s, err := savepoint.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	records := map[string]uint64{}
	for _, op := range s.Metadata().Operators {
		for _, sub := range op.Subtasks {
			for _, c := range sub.ChannelStates {
				records[c.FromUid] += c.Records
			}
		}
	}
	t.Logf("records in flight, by producer: %v", records)
	if slices.ContainsFunc([]string{"single", "long", "short", "narrow"}, func(uid string) bool { return records[uid] == 0 }) {
		t.FailNow()
	}
}

// migrationCluster starts a cluster of the given weir binary on the data in storedDir.
func migrationCluster(t *testing.T, weir string) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 8, Late: true, Settings: []string{"jobstore.expiration-time=36500 d"}})
	c.CLI = weir
	manager := c.JobManagers[0]
	manager.Args = append(manager.Args, "-D", "high-availability.type=storage", "-D", "high-availability.storageDir="+filepath.Join(storedDir, "storage"))
	for _, p := range []*harness.Process{manager, c.TaskManagers[0]} {
		p.Program = weir
		p.Args = append(p.Args, "--cluster-id", "stored", "--data", filepath.Join(storedDir, p.Name))
		p.Start(t)
	}
	c.AwaitTaskManagers(1)
	return c
}

// writeMigrations writes migrationArchive. Only release 0.1 writes such data.
func writeMigrations(t *testing.T) {
	t.Helper()
	if _, err := os.Stat(migrationArchive); err == nil {
		t.Skipf("%s exists", migrationArchive)
	}
	weir, program := releasedBinary(t, last01, "./cmd/weir"), releasedBinary(t, last01, migration)
	lockStoredDir(t)
	c := migrationCluster(t, weir)
	out := filepath.Join(storedDir, "results")
	settings := []string{"-p", "2", "-D", "execution.checkpointing.interval=500ms"}
	retyped := []string{program, "--", "--job", "retyped", "--rate", "40", "--out", out, "--version"}
	c.AwaitCheckpoints(c.Submit(slices.Concat(settings, retyped, []string{"0"})...), 3)
	for _, version := range []string{"1", "2", "3"} {
		c.Must(slices.Concat([]string{"upgrade", "retyped"}, retyped, []string{version})...)
		c.AwaitCheckpoints(newestJob(c, "retyped"), 3)
	}
	// The records of the union are mixed in 0.1, so they need a wide bound there.
	c.AwaitCheckpoints(c.Submit(slices.Concat(settings, []string{"-D", "execution.checkpointing.aligned-checkpoint-timeout=0s",
		program, "--", "--job", "moved", "--pause", "2ms", "--bound", "1h", "--out", out})...), 3)
	c.JobManagers[0].Kill(t)
	c.TaskManagers[0].Kill(t)
	packStored(t, migrationArchive)
}
