//go:build cluster

package released

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
)

// numbering publishes each number below numbered once, if its state is exact.
const (
	numbering = "./integration/released/numbering"
	numbered  = 30_000
)

// TestReleasedTakeover checks that a current JobManager can continue from the states that a JobManager
// of 0.1 and its commands leave behind. Those commands performed each step of an upgrade themselves,
// and the HA metadata had no lineages. The archive is of one killed cluster with these cases:
//
//	two-upgrades         the third job runs, and still uses state files of the first
//	installed            the job was started with `weir upgrade --install orders`
//	no-successor         an upgrade has stopped the old job, and has not started the new one
//	no-checkpoint        the new job of an upgrade runs, and has no checkpoint yet
//	follower             the old and the new job of a blue/green upgrade are both running
//	follower-after-stop  the old job has stopped, and the new one has not taken over
//
// Its file jobs.json lists the jobs of each case, oldest first, and each case has a folder of results.
func TestReleasedTakeover(t *testing.T) {
	t.Parallel()
	program := harness.Binary(t, numbering)
	c := storedCluster(t, harness.Weir(t), "embedded", storedDir)
	lockStoredDir(t)
	t.Cleanup(c.Close) // the daemons must end before another test gets the folder
	unpackStored(t, filepath.Join("testdata", last01+"-takeover", "upgrades.tar.gz"), storedDir)
	var cases map[string][]string
	if err := json.Unmarshal([]byte(readFile(t, storedDir, "jobs.json")), &cases); err != nil || len(cases) != 6 {
		t.Fatalf("cases %v: %v", cases, err)
	}
	c.Start()
	var jobs []*api.Job
	harness.Until(t, "all jobs and upgrades have ended", func() bool {
		jobs = c.List()
		return !slices.ContainsFunc(jobs, func(j *api.Job) bool {
			return !api.Terminal(j.State) || j.Upgrade != nil && !j.Upgrade.Ended()
		})
	})
	if s := c.Must("list", "--installed", "-o", "name"); s.Stdout != "orders\n" {
		t.Errorf("installed names: %v", s)
	}
	inherited := checkInherited(c, cases["two-upgrades"])
	printed := c.Must("list").Stderr
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		ids := cases[name]
		t.Log(name)
		out, id := filepath.Join(storedDir, name), ids[0]
		if name == "no-successor" { // no job was unfinished, so the user types the upgrade again
			id = c.Must("upgrade", id, program).LastLine()
		} else {
			id = c.Follow(printed, advice.ContinueRebuilt(outdatedOf(c, ids), false), "PROGRAM", program).LastLine()
		}
		if name == "two-upgrades" {
			c.Must("checkpoint", id, "--full")
			harness.Until(t, "the files in "+inherited+" are deleted", func() bool {
				_, err := os.Stat(inherited)
				return os.IsNotExist(err)
			})
		}
		upgrade := []string{"upgrade", id}
		if name == "installed" {
			upgrade = []string{"upgrade", "--install", "orders"}
		}
		c.AwaitFinished(c.Must(append(upgrade, program, "--mode", "last-state", "--", "--out", out)...).LastLine())
		harness.CheckWrittenOnce(t, out, numbered)
	}
	if s := c.Must("list"); strings.Contains(s.Stderr, "too old") {
		t.Errorf("jobs still wait for a rebuilt program: %v", s)
	}
}

// outdatedOf checks that the jobs ids have one lineage, of which exactly one job waits for a rebuilt
// program. It returns the id of that job.
func outdatedOf(c *harness.Cluster, ids []string) string {
	c.T.Helper()
	all, err := c.Client.Lineages(c.T.Context())
	i := slices.IndexFunc(all, func(l api.Lineage) bool { return slices.Contains(l.Jobs, ids[0]) })
	if err != nil || i < 0 || slices.ContainsFunc(ids, func(id string) bool { return !slices.Contains(all[i].Jobs, id) }) {
		c.T.Fatalf("no lineage has all of the jobs %v: %+v, %v", ids, all, err)
	}
	outdated := slices.DeleteFunc(all[i].Jobs, func(id string) bool { return !c.Describe(id).Outdated })
	if len(outdated) != 1 {
		c.T.Fatalf("the lineage of the jobs %v has the outdated jobs %v: %v", ids, outdated, c.Must("list", "-a"))
	}
	return outdated[0]
}

// checkInherited checks that the last of the jobs ids uses state files of the first, and that these
// can't be deleted. It returns their folder.
func checkInherited(c *harness.Cluster, ids []string) (folder string) {
	c.T.Helper()
	left, newest := c.Describe(ids[0]).LastCheckpoint.Path, c.Describe(ids[len(ids)-1]).LastCheckpoint.Path
	folder = filepath.Dir(left)
	if s := c.Must("snapshot", "describe", newest, "-o", "json"); !strings.Contains(s.Stdout, folder) {
		c.T.Fatalf("the last job needs no file of the first: %v", s)
	}
	if s := c.Run("snapshot", "delete", "--yes", left); s.Code == 0 {
		c.T.Errorf("the first job's checkpoint could be deleted while in use: %v", s)
	}
	c.Must("snapshot", "verify", newest)
	return folder
}
