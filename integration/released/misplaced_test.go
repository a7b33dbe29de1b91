//go:build cluster

package released

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
)

const (
	localDay         = "./integration/released/localday"
	misplacedArchive = "testdata/" + first05 + "-misplaced/savepoint.tar.gz"
	storedOrders     = 720
)

// TestReleasedStoredMisplaced repairs a savepoint of 0.5 with the commands that weir prints. In 0.5 an
// order lost its zone on the way to another worker, where it got another key than it was sent by.
func TestReleasedStoredMisplaced(t *testing.T) {
	t.Parallel()
	if *store {
		writeMisplaced(t)
		return
	}
	lockStoredDir(t) // the savepoint has the path of its input
	unpackStored(t, misplacedArchive, storedDir)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	stored, program := storedSnapshots(t, storedDir)[0], harness.Binary(t, localDay)
	in, out, regrouped := filepath.Join(storedDir, "in"), t.TempDir(), filepath.Join(c.Dir, "regrouped")
	writeOrders(t, filepath.Join(in, "none"), "")

	for _, backend := range []string{"heap", "pebble"} {
		id := c.Submit("-s", stored, "-D", "state.backend.type="+backend, program, "--", in, out)
		c.AwaitJob(id, "the failure", func(j *api.Job) bool { return j.State == "FAILED" })
		c.Follow(c.Must("describe", id).Stdout, advice.Regroup("LAST"), "LAST", stored, " TO", " "+regrouped+backend)
	}
	found := c.Run("snapshot", "verify", stored)
	harness.CheckError(t, found, 5, "wrong key group", "ENTRIES_MISPLACED")
	repair := c.Follow(found.Stderr, advice.Regroup(stored), " TO", " "+regrouped)
	c.Must("snapshot", "verify", regrouped)

	counts, total := map[string]int{}, 0
	displaced := readCounts(t, readFile(t, "", regrouped+".displaced.jsonl"))
	for _, e := range append(readCounts(t, c.Must("snapshot", "state", regrouped, "days", "-o", "jsonl").Stdout), displaced...) {
		counts[e.Key], total = counts[e.Key]+e.Value, total+e.Value
	}
	if total != storedOrders || len(displaced) == 0 {
		t.Fatalf("the savepoint and %d displaced entries count %d of %d orders", len(displaced), total, storedOrders)
	}
	first, combined := displaced[0], filepath.Join(c.Dir, "combined")
	c.Follow(repair.Stderr, advice.SetCombined(regrouped, "days", first.State, fmt.Sprintf("%q", first.Key), ""),
		" TO", " "+combined, "--set JSON", fmt.Sprint("--set ", counts[first.Key]))

	shop, day, _ := strings.Cut(first.Key, "/")
	writeOrders(t, filepath.Join(in, "more"), fmt.Sprintf(`{"shop":%q,"at":"%sT12:00:00Z"}`+"\n", shop, day))
	c.Submit("-s", combined, program, "--", in, out)
	harness.Until(t, "the next count", func() bool { return len(harness.Published(t, out)) > 0 })
	if got, want := harness.Published(t, out), fmt.Sprintln(first.Key, counts[first.Key]+1); !slices.Equal(got, []string{want}) {
		t.Errorf("published %q, want %q", got, want)
	}
}

// dayCount is an entry of the state of localday.
type dayCount struct {
	State, Key string
	Value      int
}

func readCounts(t *testing.T, text string) (all []dayCount) {
	t.Helper()
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		var e dayCount
		if err := d.Decode(&e); err != nil {
			t.Fatalf("%v in %s", err, text)
		}
		all = append(all, e)
	}
	return all
}

func writeOrders(t *testing.T, path, text string) {
	t.Helper()
	temporary := filepath.Join(storedDir, "new")
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(temporary, []byte(text), 0o600), os.Rename(temporary, path)); err != nil {
		t.Fatal(err)
	}
}

// writeMisplaced runs localday of 0.5 on two TaskManagers of 0.5, and archives its savepoint.
func writeMisplaced(t *testing.T) {
	t.Helper()
	if _, err := os.Stat(misplacedArchive); err == nil {
		t.Skip("only 0.5 writes such a savepoint, and it is stored already")
	}
	commit := since(first05)[0]
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Late: true})
	c.CLI = releasedBinary(t, commit, "./cmd/weir")
	lockStoredDir(t)
	for _, p := range slices.Concat(c.JobManagers, c.TaskManagers) {
		p.Program = c.CLI
		p.Start(t)
	}
	c.AwaitSlots(2)
	var orders strings.Builder
	noon := time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("", 3600))
	for i := range storedOrders {
		fmt.Fprintf(&orders, `{"shop":"shop%d","at":%q}`+"\n", i%10, noon.Add(time.Duration(2*i)*time.Minute).Format(time.RFC3339))
	}
	in, out := filepath.Join(storedDir, "in"), filepath.Join(storedDir, "out")
	writeOrders(t, filepath.Join(in, "orders"), orders.String())
	if err := os.Mkdir(out, 0o700); err != nil {
		t.Fatal(err)
	}
	id := c.Submit("-D", "execution.checkpointing.savepoint-dir="+storedDir, releasedBinary(t, commit, localDay), "--", in, out)
	harness.Until(t, "all counts", func() bool { return len(harness.Published(t, out)) == storedOrders })
	c.Must("stop", id)
	if err := errors.Join(os.RemoveAll(in), os.RemoveAll(out)); err != nil { // a copy of the input would be read again
		t.Fatal(err)
	}
	packStored(t, misplacedArchive)
}
