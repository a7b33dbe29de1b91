//go:build cluster && servers

package web

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/exit"
)

// TestDemoPage opens the address that `weir demo` prints on a terminal. The page must work without a
// login, and must neither leave that address nor reload while each JobManager is killed.
func TestDemoPage(t *testing.T) {
	t.Parallel()
	dir := harness.Folder(t)
	log := filepath.Join(dir, "terminal")
	cmd := exec.Command("script", "--quiet", "--return", "--flush", "--command", exit.Quote("exec", harness.Weir(t), "demo"), log)
	keys, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	demo := harness.BeginProgram(t, dir, cmd, "weir demo")
	t.Cleanup(func() { demo.Signal(os.Kill) })
	awaitPrinted := func(text string, times int) (printed string) {
		harness.Until(t, "the demo prints "+text, func() bool {
			b, _ := os.ReadFile(log) // script may not have created it yet
			printed = string(b)
			return strings.Count(printed, text) >= times
		})
		return printed
	}
	press := func(key byte) {
		if _, err := keys.Write([]byte{key}); err != nil {
			t.Fatal(err)
		}
	}

	address := regexp.MustCompile(`web UI: (\S+)`).FindStringSubmatch(awaitPrinted("q ends the job", 1))[1]
	d := &browser{t: t, address: address}
	d.start()
	checkNoReload := d.watchReloads(t)
	for kills := range 2 {
		d.awaitShown(t, expectation{"main", 1, []string{"demo", "running", "2 of 3 in use"}})
		press('j')
		awaitPrinted("has taken over", kills+1)
	}
	d.awaitShown(t, expectation{"header", 1, []string{"leads", "live"}})
	d.open(t, "/cluster")
	d.awaitShown(t, expectation{".plainlist li", 1, []string{"127.0.0.1:"}})
	checkNoReload()
	d.clearProblems() // requests fail while there is no leader
	press('q')
	if r := demo.Await(); r.Code != 0 || !strings.Contains(r.Stdout, "lost=0 duplicated=0") {
		t.Error(r)
	}
}
