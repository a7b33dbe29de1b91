package local

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/weirtest"
)

// countBy returns a job that counts records by key, and emits the length of the key with its count.
func countBy(records []string, key func(string) string) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.FromSlice("in", records).KeyBy(key).
			Fold("count", 0, func(n int, _ string) int { return n + 1 }, func(k string, n int) string { return fmt.Sprint(len(k), " ", n) }).
			To("out", sink{})
		return nil
	}
}

// TestKeyDiffersOnce: the key selector gives the receiver another key for one record among many. The job
// fails without a restart, and commits no count of that key.
func TestKeyDiffersOnce(t *testing.T) {
	t.Parallel()
	records := slices.Repeat([]string{"a"}, 100)
	records[50] = "odd"
	var calls atomic.Int32
	var got []string
	j := weirtest.Run(t, countBy(records, func(v string) string {
		if v == "odd" && calls.Add(1) == 1 {
			return "a"
		}
		return v
	}), weirtest.Capture("out", &got), weirtest.Setting("parallelism.default", "1"))
	if cause := j.WaitFailed(); !strings.Contains(cause, "the key selector is not deterministic") || slices.Contains(got, "3 1") {
		t.Errorf("cause %q, results %q", cause, got)
	}
}

// TestKeyTooLong: a new key above the limit fails the job. A stored one still counts.
func TestKeyTooLong(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("k", 2<<20)
	build := countBy([]string{"a", long, "a"}, weir.Self)
	var got []string
	cause := weirtest.Run(t, build, weirtest.Capture("out", &got)).WaitFailed()
	if !strings.Contains(cause, "the key is too long: it has 2097154 bytes, the limit is 1048576") || len(cause) > 5000 {
		t.Errorf("cause %.1000q", cause)
	}

	dir := t.TempDir()
	w, err := savepoint.Create(t.Context(), dir, "job")
	if err != nil {
		t.Fatal(err)
	}
	counts, err := w.Operator("count", 2).Values[string, int]("value")
	if err == nil {
		err = counts.Put(long, 7)
	}
	if _, finished := w.Finish(); err != nil || finished != nil {
		t.Fatal(err, finished)
	}
	for _, backend := range []string{"heap", "pebble"} {
		var got []string
		weirtest.Run(t, build, weirtest.Capture("out", &got), weirtest.From(&weirtest.Savepoint{Path: dir}),
			weirtest.Setting("state.backend.type", backend)).Wait()
		if slices.Sort(got); !slices.Equal(got, []string{"1 1", "1 2", "2097152 8"}) {
			t.Errorf("%s, with the stored key: %q", backend, got)
		}
	}
}
