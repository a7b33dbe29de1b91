package jobmaster_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/proto/metapb"
)

// TestRestartNeedsSource checks the new job of an upgrade that must restart under a new leader before its
// first checkpoint. It waits for a snapshot that is unavailable, fails if that is lost, and never starts
// without state.
func TestRestartNeedsSource(t *testing.T) {
	for _, c := range []struct {
		name string
		put  func(at string) error // puts something in the place of _metadata
		lost bool
	}{
		{"deleted", func(string) error { return nil }, true},
		{"damaged", func(at string) error { return os.WriteFile(at, []byte("WEIR"), 0o600) }, true},
		{"unavailable", func(at string) error { return os.Symlink(at, at) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				program := &counting{}
				old := w.submit(program.as("count"), withFiles(), nil)
				old.nextCheckpoint()
				j := standbyJobOf(old, program, withFiles("execution.checkpointing.interval", "1 h"))
				path := old.handOver()
				j.setDropCommands(true) // the results stay exact if no subtask runs before the restart
				w.check(j.Promote(w.t.Context(), path, j.Accepted()))
				w.until("the deployment", func() bool { return j.metadata().Incarnation != nil })
				at := filepath.Join(path, metapb.MetadataFile)
				w.check(errors.Join(os.Rename(at, at+"-away"), c.put(at)))
				opened := program.opened.Load()
				j.newLeader()
				j.setDropCommands(false)
				w.until("a failure that names the snapshot", func() bool {
					return slices.ContainsFunc(j.metadata().Failures, func(f *metapb.FailureRecord) bool {
						return strings.Contains(f.Cause, "started from cannot be read") && strings.Contains(f.Cause, path)
					})
				})
				if failed := j.metadata().Result.GetState() == api.StateFailed; failed != c.lost || program.opened.Load() != opened {
					w.t.Fatalf("the result is %v; %d operators were opened", j.metadata().Result, program.opened.Load()-opened)
				}
				if !c.lost {
					w.check(os.Rename(at+"-away", at))
					program.exact(w)
				}
			})
		})
	}
}
