package main

import (
	"os"
	"strings"
	"testing"
)

// TestMain lets the test binary be the child process of a trial.
func TestMain(m *testing.M) {
	if os.Getenv(envTrial) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// TestTable runs all rows, which compares the checksums. An interval has more changes than fit into
// Pebble's first memtable, so a cut that is not exact may have some of them.
func TestTable(t *testing.T) {
	var out strings.Builder
	if err := compare(t.Context(), strings.Fields("-keys 4000 -interval 2500 -warmup 1 -checkpoints 2 -rounds 1"), &out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2+12 {
		t.Fatalf("want a header and 12 rows:\n%s", &out)
	}
	for _, row := range lines[2:] {
		const uploadedByChanged = 6
		if cells := strings.Split(row, "|"); len(cells) != len(strings.Split(lines[0], "|")) || cells[uploadedByChanged] == " 0.0 " {
			t.Errorf("the row lacks cells or uploads: %s", row)
		}
	}
}

func TestBadFlags(t *testing.T) {
	for _, args := range []string{"-keys 0", "-rounds 0", "-only zipf", "uniform"} {
		var out strings.Builder
		if err := compare(t.Context(), strings.Fields(args), &out); err == nil || out.Len() > 0 {
			t.Errorf("%s: error %v, output %q", args, err, &out)
		}
	}
}

func TestWrongChecksum(t *testing.T) {
	for _, r := range []result{{Checksum: 1, Recovered: 2}, {Checksum: 2, Recovered: 1}} {
		if r.check(1) == nil {
			t.Errorf("%+v was accepted", r)
		}
	}
}

// TestChangedBytes checks that an entry counts once for each measured checkpoint.
func TestChangedBytes(t *testing.T) {
	w := workload{Keys: 3, Interval: 100, Warmup: 2, Checkpoints: 5}
	if _, changed := w.expect(); changed != int64(3*5*entryBytes) {
		t.Errorf("%d bytes have changed, want %d", changed, 3*5*entryBytes)
	}
}
