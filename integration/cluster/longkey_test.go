//go:build cluster

package cluster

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
)

// TestSkipLongKey: a job fails at a record whose key is too long, and continues with the printed skip.
func TestSkipLongKey(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	in, out := t.TempDir(), t.TempDir()
	order := func(shop string) string { return fmt.Sprintf(`{"shop":%q,"at":"2026-03-02T12:00:00Z"}`+"\n", shop) }
	if err := os.WriteFile(filepath.Join(in, "orders"), []byte(order("a")+order(strings.Repeat("x", 1<<20))+order("a")), 0o600); err != nil {
		t.Fatal(err)
	}
	id := c.Submit(harness.Binary(t, "./integration/released/localday"), "--", in, out)
	c.AwaitJob(id, "the failure", func(j *api.Job) bool { return j.State == "FAILED" })
	described := c.Must("describe", id).Stdout
	if !strings.Contains(described, "the key is too long: it has 1048589 bytes, the limit is 1048576") {
		t.Errorf("the length and the limit are not in\n%s", described)
	}
	c.Follow(described, advice.SkipRecord(id, advicetest.Any))
	harness.Until(t, "the other counts", func() bool { return len(harness.Published(t, out)) >= 2 })
	if got := harness.Published(t, out); !slices.Equal(slices.Sorted(slices.Values(got)), []string{"a/2026-03-02 1\n", "a/2026-03-02 2\n"}) {
		t.Errorf("published %.200q", got)
	}
}
