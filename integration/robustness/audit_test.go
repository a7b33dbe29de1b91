//go:build cluster && servers

package robustness

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

// ledgerKeys is the number of distinct keys in the ledger job (jobs/ledger).
const ledgerKeys = 500

// auditResult counts the entries that the ledger job has published, and the problems among them.
type auditResult struct {
	entries, lost, doubled, damaged int
	first                           string // describes the first problem found
}

func (v auditResult) String() string {
	return fmt.Sprintf("entries=%d lost=%d doubled=%d damaged=%d %s", v.entries, v.lost, v.doubled, v.damaged, v.first)
}

func (v *auditResult) count(n *int, format string, args ...any) {
	*n++
	if v.first == "" {
		v.first = fmt.Sprintf(format, args...)
	}
}

// auditEntry holds the record id and the checksum from one line of the ledger job's output.
type auditEntry struct {
	id  int32 // -1 if the line has not been found
	sum uint64
}

// checksum adds an id to the order-dependent checksum of a key, as the ledger job does.
func checksum(sum uint64, id int) uint64 { return (sum ^ uint64(id+1)) * 0x9e3779b97f4a7c15 >> 11 }

// audit checks the output in dir of a ledger job that has processed n records. Each id must appear
// exactly once, with the key id % ledgerKeys. The entries of each key must be numbered 1, 2, 3 and
// so on, and each must have the checksum of the key's ids so far. A wrong checksum means that the
// job's state disagreed with the entries that it had published before.
func audit(dir string, n int) (v auditResult, err error) {
	seen := make([]bool, n)
	numbers := make([][]auditEntry, ledgerKeys)
	for k := range numbers {
		numbers[k] = make([]auditEntry, (n-k+ledgerKeys-1)/ledgerKeys)
		for i := range numbers[k] {
			numbers[k][i].id = -1
		}
	}
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || strings.HasPrefix(d.Name(), ".") { // a leading dot means unpublished
			if d != nil && d.IsDir() && err == nil && path != dir {
				return fs.SkipDir
			}
			return err
		}
		if d.IsDir() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		lines := bufio.NewScanner(f)
		for lines.Scan() {
			v.entries++
			key, number, id, sum, err := parseEntry(lines.Text())
			switch {
			case err != nil || id < 0 || id >= n || key != id%ledgerKeys || number < 1 || number > len(numbers[key]):
				v.count(&v.damaged, "%s has %.80q", path, lines.Text())
				continue
			case seen[id] || numbers[key][number-1].id >= 0:
				v.count(&v.doubled, "%s has %q again", path, lines.Text())
			}
			seen[id], numbers[key][number-1] = true, auditEntry{int32(id), sum}
		}
		return lines.Err()
	})
	for id, there := range seen {
		if !there {
			v.count(&v.lost, "record %d is missing", id)
		}
	}
	for key, all := range numbers {
		sum := uint64(0)
		for i, l := range all {
			if l.id < 0 {
				v.count(&v.lost, "number %d of key %d is missing", i+1, key)
				break // the later checksums of this key cannot be verified
			}
			if sum = checksum(sum, int(l.id)); sum != l.sum {
				v.count(&v.damaged, "number %d of key %d has checksum %d, but its ids up to %d give %d", i+1, key, l.sum, l.id, sum)
				break
			}
		}
	}
	return v, err
}

// parseEntry parses one line of the ledger job's output. It avoids fmt.Sscan, which takes ten times
// as long.
func parseEntry(text string) (key, number, id int, sum uint64, err error) {
	parts := strings.Fields(text)
	if len(parts) != 4 {
		return 0, 0, 0, 0, fmt.Errorf("%d numbers, want 4", len(parts))
	}
	var bad [4]error
	key, bad[0] = strconv.Atoi(parts[0])
	number, bad[1] = strconv.Atoi(parts[1])
	id, bad[2] = strconv.Atoi(parts[2])
	sum, bad[3] = strconv.ParseUint(parts[3], 10, 64)
	return key, number, id, sum, errors.Join(bad[:]...)
}

// TestAudit checks that audit detects a single missing, duplicated, swapped or damaged record.
func TestAudit(t *testing.T) {
	const n = 5000
	var good []string
	sums := make([]uint64, ledgerKeys)
	entry := func(key, number, id int) string {
		sums[key] = checksum(sums[key], id)
		return fmt.Sprintf("%d %d %d %d", key, number, id, sums[key])
	}
	for id := range n {
		good = append(good, entry(id%ledgerKeys, id/ledgerKeys+1, id))
	}
	for name, c := range map[string]struct {
		change func(lines []string) []string
		want   func(v auditResult) bool
	}{
		"nothing is wrong": {func(l []string) []string { return l }, func(v auditResult) bool { return v.lost+v.doubled+v.damaged == 0 }},
		"one is missing":   {func(l []string) []string { return slices.Delete(l, 777, 778) }, func(v auditResult) bool { return v.lost > 0 }},
		"the last is":      {func(l []string) []string { return l[:n-1] }, func(v auditResult) bool { return v.lost > 0 }},
		"one comes twice":  {func(l []string) []string { return append(l, l[42]) }, func(v auditResult) bool { return v.doubled > 0 }},
		"one missing, one twice": {func(l []string) []string { l[100] = l[600]; return l }, func(v auditResult) bool {
			return v.lost > 0 && v.doubled > 0
		}},
		"counted twice":  {func(l []string) []string { l[4999] = "499 11 4999 1"; return l }, func(v auditResult) bool { return v.lost > 0 }},
		"of another key": {func(l []string) []string { l[5] = "6 1 5 1"; return l }, func(v auditResult) bool { return v.damaged > 0 && v.lost > 0 }},
		"two change places": {func(l []string) []string {
			l[0], l[500] = strings.Replace(l[0], " 1 0 ", " 1 500 ", 1), strings.Replace(l[500], " 2 500 ", " 2 0 ", 1)
			return l
		}, func(v auditResult) bool { return v.damaged > 0 && v.lost+v.doubled == 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			lines := c.change(slices.Clone(good))
			half := len(lines) / 2
			for file, part := range map[string][]string{"a": lines[:half], "b": lines[half:], ".unfinished": good[:10]} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(strings.Join(part, "\n")+"\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			v, err := audit(dir, n)
			if err != nil || !c.want(v) {
				t.Errorf("audit: %v, error: %v", v, err)
			}
		})
	}
}

// TestSabotage runs the ledger job without a cluster, and makes it drop, duplicate or swap a
// record. It checks that audit, on which the chaos tests rely, detects each of these errors.
func TestSabotage(t *testing.T) {
	t.Parallel()
	program, dir := harness.Binary(t, "./integration/robustness/jobs/ledger"), harness.Folder(t)
	const n = 20_000
	for sabotage, want := range map[string]func(v auditResult) bool{
		"":       func(v auditResult) bool { return v.lost+v.doubled+v.damaged == 0 && v.entries == n },
		"drop":   func(v auditResult) bool { return v.lost > 0 && v.entries == n-1 },
		"double": func(v auditResult) bool { return v.doubled > 0 && v.entries == n+1 },
		"swap":   func(v auditResult) bool { return v.damaged > 0 && v.entries == n },
	} {
		out := filepath.Join(dir, "out-"+sabotage)
		cmd := exec.CommandContext(t.Context(), program, "--n", strconv.Itoa(n), "--rate", "1000000", "--out", out,
			"--sabotage", sabotage)
		cmd.Env = harness.CleanEnv()
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", sabotage, err, output)
		}
		if v, err := audit(out, n); err != nil || !want(v) {
			t.Errorf("sabotage %q: audit: %v, error: %v", sabotage, v, err)
		}
	}
}
