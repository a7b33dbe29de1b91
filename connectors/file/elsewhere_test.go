//go:build servers

package file

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
	_ "github.com/weirstream/weir/stores/gcs"
)

// TestFolderChanges restores a snapshot with an unpublished file into a sink with another folder,
// for each pair of kinds of folders. The file must be published once, in the previous folder.
func TestFolderChanges(t *testing.T) {
	servers.Login(t)
	for _, variable := range servers.StartGCS(t, "weir").Environ() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	s3 := servers.StartS3(t, "weir", "other")
	if err := stores.Use(map[string]string{"s3.endpoint": s3.Endpoint}); err != nil {
		t.Fatal(err)
	}
	roots := map[string]string{"local": t.TempDir(), "s3": "s3://weir", "other": "s3://other", "gs": "gs://weir"}
	for from := range roots {
		for to := range roots {
			before, after := roots[from]+"/before-"+from+to, roots[to]+"/after-"+from+to
			a := mustOpen(t, before, 1, 1, nil)
			a.write(0, "payment")
			snapshot := a.prepare(1)
			for incarnation := range uint64(2) {
				mustOpen(t, after, 1, 2+incarnation, snapshot).commit(1)
			}
			if got := [2]int{countObjects(t, before), countObjects(t, after)}; got != [2]int{1, 0} {
				t.Errorf("from %s to %s: the folders have %v files, want [1 0]", from, to, got)
			}
		}
	}
	onDisk := map[string]string{roots["local"]: roots["local"], "s3://weir": s3.Bucket("weir"), "s3://other": s3.Bucket("other")}
	t.Run("copies", func(t *testing.T) { recoverInCopies(t, onDisk) })
	t.Run("shared", func(t *testing.T) {
		recoverInPlace(t, "s3://weir/shared")
		recoverInPlace(t, "gs://weir/shared")
	})
}

// loseSite leaves a published file, a pending one, and one of a checkpoint that has not completed.
func loseSite(t *testing.T, dir string) *sinkLineage {
	l := newSinkLineage(t, dir, func(dir string) *SinkOf[string] { return LineSink(dir).In(strings.ToUpper) })
	l.publish("a")
	l.write(1, "b")
	l.snapshot(false)
	l.write(0, "c")
	l.prepare(l.id + 1)
	l.nextJob()
	return l
}

// recoverInCopies copies the output between the roots, whose files are in the given folders.
func recoverInCopies(t *testing.T, onDisk map[string]string) {
	n := 0
	for from := range onDisk {
		l := loseSite(t, from+"/first")
		image := l.image(onDisk[from] + "/first")
		for to := range onDisk {
			for _, lost := range []string{"", "a", "b"} {
				n++
				name := fmt.Sprint("/replica", n)
				l.dir = to + name
				replica := maps.Clone(image)
				maps.DeleteFunc(replica, func(_, content string) bool { return content == lost+"\n" })
				l.replicate(replica, onDisk[to]+name)
				if err := l.start(1, inDrill); lost == "" && !operator.IsFatal(err) {
					t.Errorf("a drill in %s: %v", l.dir, err)
				}
				lacks := l.check()
				l.must(l.start(1, l.onCopy))
				l.must(l.start(1, l.onCopy))
				want := map[string]int{"a": 1, "b": 1}
				delete(want, lost)
				got := l.image(onDisk[to] + name).lines()
				if !maps.Equal(got, want) || (lacks == "") != (lost == "") || len(l.warnings) != 2-len(want) {
					t.Errorf("from %s to %s without %q: lines %v, lacks %q, warnings %q", from, to, lost, got, lacks, l.warnings)
				}
			}
		}
		l.dir = from + "/drill"
		l.must(l.start(1, inDrill))
		l.publish("d")
		if countObjects(t, l.dir) != 1 || !maps.Equal(l.image(onDisk[from]+"/first"), image) {
			t.Errorf("%s has changed, or the drill has its results", from)
		}
	}
}

// recoverInPlace continues in a bucket that both sites share.
func recoverInPlace(t *testing.T, dir string) {
	l := loseSite(t, dir)
	lacks := l.check()
	l.must(l.start(1, l.onCopy))
	if n := countObjects(t, dir); n != 2 || lacks != "" || len(l.warnings) > 0 {
		t.Errorf("%s has %d files and lacks %q; warnings %q", dir, n, lacks, l.warnings)
	}
	for o, err := range l.writers[0].at.(*bucket).store.Staged(t.Context(), "") {
		t.Errorf("%s is left in %s: %v", o.Name, dir, err)
	}
}

func countObjects(t *testing.T, location string) (n int) {
	t.Helper()
	s, err := objstore.Parse(location)
	if err != nil {
		t.Fatal(err)
	}
	defer objstore.Close(s)
	for _, err := range s.List(t.Context(), "") {
		if n++; err != nil {
			t.Fatal(err)
		}
	}
	return n
}
