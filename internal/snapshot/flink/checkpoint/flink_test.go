//go:build servers

package checkpoint

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/savepoint"
)

// reasonOf returns the name by which err refuses a snapshot.
func reasonOf(t *testing.T, err error) string {
	t.Helper()
	for _, reason := range []string{
		"version 2, of Flink before 1.11", "records in flight", "a changelog", "$TestSerializerSnapshot", `NonPojoType" in Kryo`,
	} {
		if errors.Is(err, savepoint.ErrForeign) && strings.Contains(err.Error(), reason) {
			return "refused: " + reason
		}
	}
	t.Error(err)
	return "failed"
}

func wantCounts(t *testing.T, got, want map[string]int) {
	t.Helper()
	for _, outcome := range slices.Sorted(maps.Keys(got)) {
		t.Logf("%3d %s", got[outcome], outcome)
	}
	if !maps.Equal(got, want) {
		t.Errorf("want %v", want)
	}
}

// TestFlinkSnapshots reads the snapshots with which Flink tests its own upgrades.
func TestFlinkSnapshots(t *testing.T) {
	jar, root := servers.FlinkTestFiles(t, "flink-tests"), t.TempDir()
	counts := map[string]int{}
	check(t, fs.WalkDir(jar, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != metadataFile {
			return err
		}
		files, err := fs.Sub(jar, path.Dir(name))
		check(t, err)
		folder := filepath.Join(root, path.Dir(name))
		check(t, os.CopyFS(folder, files))
		v, err := Verify(t.Context(), folder, Options{})
		for _, p := range v.Problems {
			reasonOf(t, p.Err)
			err = cmp.Or(err, p.Err)
		}
		switch {
		case err != nil:
			counts[reasonOf(t, err)]++
		case v.Raw > 0:
			counts["read, with values of Java's serialization as bytes"]++
			if all, _ := readAll(t.Context(), folder, Options{}); int64(strings.Count(strings.Join(all, ""), "(JavaSerializer)")) != v.Raw {
				t.Errorf("%s has other values that are bytes: %q", name, all)
			}
		default:
			counts["read"]++
			checkContents(t, folder)
		}
		return nil
	}))
	wantCounts(t, counts, map[string]int{
		"read": 124, "read, with values of Java's serialization as bytes": 26, "refused: version 2, of Flink before 1.11": 18,
		"refused: $TestSerializerSnapshot": 6, "refused: a changelog": 1, "refused: records in flight": 1,
	})
}

// checkContents compares the state with what the job of Flink's test has stored.
func checkContents(t *testing.T, folder string) {
	c := open(t, folder)
	switch name := filepath.Base(folder); {
	case strings.HasPrefix(name, "legacy-raw-state-heap-timers"):
		if all, _ := readAll(t.Context(), folder, Options{}); !slices.Equal(all, []string{"_timer_state/event_user-timers 0 2", "emittedCount@0 1"}) {
			t.Errorf("%s has %q", name, all)
		}
	case strings.HasPrefix(name, "new-stateful-udf"):
		wantLines(t, c.Operator("CheckpointingKeyedStateFlatMap1"), "state-name [0] 0\nstate-name [1] 1\nstate-name [2] 2\nstate-name [3] 3")
		all, err := lines(t.Context(), c.Operator("CheckpointingTimelyStatefulOperator2"))
		// The job sets its event timers to 10 ms after the least watermark.
		if err != nil || len(all) != 12 || all[3] != "_timer_state/event_timer [3] 3 -9223372036854775798" || all[11] != "state-name [3] 3 3" {
			t.Errorf("%s has %q, %v", name, all, err)
		}
	case strings.HasPrefix(name, "new-stateful-broadcast"):
		all, err := lines(t.Context(), c.Operator("BrProcess2"))
		if err != nil || len(all) != 16 || all[15] != `broadcast-state-3@3 3 "3"` {
			t.Errorf("%s has %q, %v", name, all, err)
		}
	}
}

// errLegacy stands for a form of state that no _metadata of version 3 or later can refer to.
var errLegacy = errors.New("state in a form of Flink before 1.3")

// bareHandles reads the state of a subtask as Flink's tests of operators store it, without a _metadata.
func bareHandles(t *testing.T, b []byte) (*Operator, error) {
	o := &Operator{Parallelism: 1, MaxParallelism: 1, files: newFiles("", Options{})}
	p := parser{Reader: javaio.FromBytes(b), o: o, version: 3}
	version, s := p.Int32(), &subtask{}
	if p.stream() != nil {
		return nil, errLegacy
	}
	p.each(func() { p.Damaged("raw operator state") })
	p.each(func() { s.lists = p.lists() })
	p.each(func() { s.timers = p.keyed() })
	p.each(func() { s.keyed = p.keyed() })
	if version == 3 {
		p.each(p.inFlight)
		p.each(p.inFlight)
	}
	if o.subtasks = []*subtask{s}; p.End() != nil {
		return nil, p.Err()
	}
	return o, cmp.Or(o.readHeaders(t.Context()), o.Unreadable)
}

// TestFlinkWindows reads the states with which Flink tests upgrades of its window operator.
func TestFlinkWindows(t *testing.T) {
	jar := servers.FlinkTestFiles(t, "flink-streaming-java")
	names, err := fs.Glob(jar, "win-op-migration-test-*")
	check(t, err)
	counts := map[string]int{}
	for _, name := range names {
		b, err := fs.ReadFile(jar, name)
		check(t, err)
		var all []string
		o, err := bareHandles(t, b)
		if err == nil {
			all, err = lines(t.Context(), o)
		}
		switch job, _, _ := strings.Cut(strings.TrimPrefix(name, "win-op-migration-test-"), "-flink"); {
		case err == errLegacy:
			counts["not read: "+err.Error()]++
		case err != nil:
			counts[reasonOf(t, err)]++
		default:
			counts["read"]++
			if want, known := windowContents[job]; known && strings.Join(all, "\n") != strings.TrimSpace(want) {
				t.Errorf("%s has %q, want%s", name, all, want)
			}
		}
	}
	wantCounts(t, counts, map[string]int{"read": 96, `refused: NonPojoType" in Kryo`: 16, "not read: " + errLegacy.Error(): 2})
}

// windowContents has the state of some jobs, which is the same for all releases.
var windowContents = map[string]string{
	"session-with-stateful-trigger-mint": "",
	"apply-processing-time": `
_timer_state/processing_window-timers "key2" {"start":3000,"end":6000} 5999
_timer_state/processing_window-timers "key3" {"start":3000,"end":6000} 5999
window-contents "key2" {"start":3000,"end":6000} [["key2",1]]
window-contents "key3" {"start":3000,"end":6000} [["key3",1]]`,
	"reduce-event-time": `
_timer_state/event_window-timers "key1" {"start":0,"end":3000} 2999
_timer_state/event_window-timers "key2" {"start":0,"end":3000} 2999
_timer_state/event_window-timers "key2" {"start":3000,"end":6000} 5999
window-contents "key1" {"start":0,"end":3000} ["key1",3]
window-contents "key2" {"start":0,"end":3000} ["key2",3]
window-contents "key2" {"start":3000,"end":6000} ["key2",2]`,
	"session-with-stateful-trigger": `
_timer_state/event_window-timers "key1" {"start":10,"end":4000} 3999
_timer_state/event_window-timers "key2" {"start":0,"end":6500} 6499
count "key1" {"start":10,"end":4000} 2
merging-window-set "key1" [[{"start":10,"end":4000},{"start":10,"end":3010}]]
merging-window-set "key2" [[{"start":0,"end":6500},{"start":0,"end":3000}]]
window-contents "key1" {"start":10,"end":3010} [["key1",1],["key1",2]]`,
}
