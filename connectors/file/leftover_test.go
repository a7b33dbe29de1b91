package file

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
)

// foreignStore lists any names, as the stores do for a source.
type foreignStore struct {
	objstore.Store
	names []string
}

func (s foreignStore) List(_ context.Context, prefix string) iter.Seq2[objstore.Info, error] {
	return func(yield func(objstore.Info, error) bool) {
		for _, name := range s.names {
			if strings.HasPrefix(name, prefix) && !yield(objstore.Info{Name: name, Size: 1}, nil) {
				return
			}
		}
	}
}

// TestLeftovers checks which files each pattern finds, in a folder and in a store, with and without
// Watch, and that a restore continues the same ones.
func TestLeftovers(t *testing.T) {
	names := newNamer("out", ".json", &operator.Runtime{JobID: "0123456789abcdef0123456789abcdef", Incarnation: 1})
	finished := names.next()
	files := map[string]string{
		"data": finished, "log": "_log/a", "dot": ".dot", "sum": "a.crc", "below": "day=1/_SUCCESS/a",
		"draft": "." + finished, "marker": "day=1/." + partName(finished, 7) + closedSuffix, "probe": objstore.TempName(), "held": ".weir-held/1/a",
		"success": "_SUCCESS", "crc": "._SUCCESS.crc", "task": "_temporary/0/_temporary/1/a.json", "taskcrc": "_temporary/.a.crc",
	}
	dir, store := t.TempDir(), foreignStore{Store: objstore.NewMemory("s3://b")}
	for _, name := range files {
		write(t, filepath.Join(dir, "out", name), []byte("x"))
		store.names = append(store.names, "out/"+name)
	}
	objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
	for pattern, want := range map[string]string{
		"":                  "below data dot log sum",
		"/":                 "below data dot log sum",
		"/**":               "below data dot log sum",
		"/*":                "data dot sum",
		"/[!x]*":            "data dot sum",
		"/**/*.json":        "data",
		"/*/*/*/*/*":        "",
		"/_SUCCESS":         "success",
		"/_*":               "success",
		"/*.crc":            "crc sum",
		"/**/.*.crc":        "crc",
		"/.*":               "crc dot draft probe",
		"/.out-*":           "draft",
		"/_temporary":       "task",
		"/**/_temporary/**": "task",
		"/_temporary/.*":    "taskcrc",
	} {
		for _, root := range []string{dir + "/out", "s3://b/out"} {
			for _, watch := range []bool{false, true} {
				found, _, err := list(t.Context(), []string{root + pattern}, watch)
				if err != nil {
					t.Fatal(err)
				}
				for kind, name := range files {
					path, wanted := root+"/"+name, slices.Contains(strings.Fields(want), kind)
					if _, named := newSelection([]string{root + pattern}).spell(path); named != wanted {
						t.Errorf("%s names %s: %v", root+pattern, name, named)
					}
					wanted = wanted && !(watch && kind == "dot" && pattern != "/.*")
					if slices.ContainsFunc(found, func(f foundFile) bool { return f.path == path }) != wanted {
						t.Errorf("%s, Watch %v, finds %s: %v", root+pattern, watch, name, !wanted)
					}
				}
			}
		}
	}
}

// TestLeftoversAreLogged: a folder that has only leftovers is empty input. They are logged once each,
// up to a limit.
func TestLeftoversAreLogged(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "_SUCCESS"), nil)
	var log bytes.Buffer
	c := sourceContext(t, false)
	c.Log = slog.New(slog.NewTextHandler(&log, nil))
	e := newEnumerator(c, &Lines(dir).config)
	if err := e.Start(nil, func() {}); err != nil {
		t.Fatal(err)
	}
	for i := range 3 * maxLogged {
		write(t, filepath.Join(dir, fmt.Sprintf(".%d.crc", i)), []byte("x"))
		if files, err := e.list([]string{dir, dir + "/.0.crc"}, true); err != nil || len(files) != 1 {
			t.Fatal(files, err)
		}
	}
	for text, want := range map[string]int{"_SUCCESS": 1, "/.0.crc": 0, "is skipped": maxLogged, "further leftovers": 1} {
		if n := strings.Count(log.String(), text); n != want {
			t.Errorf("%q is logged %d times, want %d", text, n, want)
		}
	}
}
