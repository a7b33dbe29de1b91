package file

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestWarningOfRename moves a known file while another one of the same size and age arrives.
func TestWarningOfRename(t *testing.T) {
	for name, c := range map[string]struct {
		from, to string
		warnings int
	}{
		"file":                 {"in/day/a", "in/day/a.done", 1},
		"subfolder":            {"in/day", "in/done", 1},
		"outside the patterns": {"in/day", "done", 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			move := func(from, to string) {
				if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
					t.Fatal(err)
				}
			}
			write(t, filepath.Join(dir, "in/day/a"), []byte("1\n"))
			write(t, filepath.Join(dir, "b"), []byte("2\n"))
			e, _ := manualWatch(t, filepath.Join(dir, "in"))
			var warnings missLog
			e.c.Monitor = &warnings
			list := func() {
				offerFolder(t, e)
				if err := e.take(); err != nil {
					t.Fatal(err)
				}
				for _, done := range e.fingerprinting {
					<-done
				}
			}
			list()
			move(c.from, c.to)
			move("b", "in/b")
			list()
			if len(warnings) != c.warnings || c.warnings > 0 && !strings.Contains(warnings[0], c.to) {
				t.Errorf("got %q, want %d warnings", warnings, c.warnings)
			}
		})
	}
}
