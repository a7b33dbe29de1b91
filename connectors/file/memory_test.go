package file

import (
	"encoding/hex"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func newMemory() *memory { return &memory{files: map[string][]knownFile{}} }

// take compares a listing, and remembers all its new files.
func (m *memory) take(listed []watchedFile, at time.Time, modified func(*knownFile, *watchedFile) bool) []foundFile {
	return m.remember(m.compare(listed, at, modified))
}

func ignoreChange(*knownFile, *watchedFile) bool { return false }

// again returns m after encoding and decoding.
func again(t *testing.T, m *memory) *memory {
	t.Helper()
	r := newMemory()
	if err := r.decode(m.encode()); err != nil {
		t.Fatal(err)
	}
	return r
}

// TestKnownFiles: files that are missing or replaced for a while are not new when they come back. A
// new file is read even if an earlier one had its name.
func TestKnownFiles(t *testing.T) {
	a, b := watchedFile{foundFile{"/d/a", 2, 100}, origin{born: 90}}, watchedFile{foundFile{"/d/b", 2, 200}, origin{born: 190}}
	with := func(f watchedFile, change func(*watchedFile)) watchedFile { change(&f); return f }
	written := with(a, func(f *watchedFile) { f.size, f.mtime = 3, 300 })
	replaced := with(a, func(f *watchedFile) { f.mtime, f.born = 300, 290 })
	renumbered := with(a, func(f *watchedFile) { f.born, f.inode = 0, 7 })
	emptied := with(a, func(f *watchedFile) { f.size, f.mtime = 0, 250 })
	old, older := watchedFile{foundFile{"/d/a", 2, 100}, origin{inode: 5}}, watchedFile{foundFile{"/d/a", 3, 100}, origin{inode: 5}}
	x, y, longer := watchedFile{foundFile: foundFile{path: "s3://b/x", size: 2}}, watchedFile{foundFile: foundFile{path: "s3://b/y", size: 2}}, watchedFile{foundFile: foundFile{path: "s3://b/y", size: 3}}
	type looks [][]watchedFile
	for name, c := range map[string]struct {
		looks looks
		found string // number of new files in each listing
	}{
		"a share is unavailable":               {looks{{a, b}, {}, {}, {a, b}}, "2000"},
		"a part of it is":                      {looks{{a, b}, {b}, {a, b}}, "200"},
		"another is mounted":                   {looks{{a, b}, {replaced}, {a, b}}, "210"},
		"it numbers its files again":           {looks{{a}, {}, {renumbered}, {renumbered}}, "1000"},
		"a file is written to":                 {looks{{a}, {written}, {written}}, "100"},
		"a file is written to meanwhile":       {looks{{a}, {}, {written}}, "100"},
		"another has its name":                 {looks{{a}, {}, {replaced}}, "101"},
		"another has its name immediately":     {looks{{a}, {replaced}, {replaced}}, "110"},
		"a file is emptied and written":        {looks{{a}, {emptied}, {written}}, "101"},
		"another has its inode":                {looks{{old}, {}, {older}}, "101"},
		"it has grown, by its inode":           {looks{{old}, {older}}, "10"},
		"a bucket is unavailable":              {looks{{x, y}, {}, {x, y}}, "200"},
		"an object is deleted and written":     {looks{{x, y}, {x}, {x, y}}, "201"},
		"all are, one after another":           {looks{{x, y}, {}, {x}, {x, y}}, "2011"},
		"all are, and one has another size":    {looks{{x, y}, {}, {x, longer}}, "202"},
		"the only object is deleted and put":   {looks{{x}, {}, {x}}, "101"},
		"files that can't be read yet are not": {looks{{emptied}, {a}}, "01"},
	} {
		for _, restored := range []bool{false, true} {
			m, found := newMemory(), ""
			for i, files := range c.looks {
				n := len(m.take(files, time.UnixMilli(int64(1000+i)), ignoreChange))
				found += string(rune('0' + n))
				if restored {
					m = again(t, m)
				}
			}
			if found != c.found {
				t.Errorf("%s (restored each time: %v): numbers of new files in each listing are %s, want %s", name, restored, found, c.found)
			}
		}
	}
}

// TestForgottenFiles: the number of remembered files is limited, but a share that is unavailable for long
// does not make its files new.
func TestForgottenFiles(t *testing.T) {
	m, now := newMemory(), time.UnixMilli(1)
	look := func(files ...watchedFile) int {
		now = now.Add(time.Hour)
		return len(m.take(files, now, ignoreChange))
	}
	a, b := watchedFile{foundFile{"/d/a", 2, 100}, origin{born: 90}}, watchedFile{foundFile{"/d/b", 2, 200}, origin{born: 190}}
	look(a, b)
	look()
	now = now.Add(100 * rememberGone)
	if look(); look(a, b) != 0 {
		t.Error("files that were read are seen as new after their share was unreachable for long")
	}
	look(b)
	now = now.Add(rememberGone)
	if look(b); len(m.files) != 1 {
		t.Errorf("%d files are remembered, want only the file that still exists", len(m.files))
	}
	for i := range int64(10 * maxSameName) {
		b.mtime, b.born = 300+i, 300+i
		if look(b) != 1 {
			t.Fatal("a file that replaced another is not seen as new")
		}
	}
	if n := len(m.files[b.path]); n != maxSameName {
		t.Errorf("%d files of one name are remembered, want %d", n, maxSameName)
	}
}

// TestMemoryGolden fixes the persisted layouts. That of the first release has only names.
func TestMemoryGolden(t *testing.T) {
	m := newMemory()
	m.files["/d/a"] = []knownFile{{size: 258, mtime: 5, origin: origin{inode: 9}, gone: 300}, {size: 2, mtime: 1000, origin: origin{born: 990}}}
	m.files["/d/b"] = []knownFile{{size: unknownSize}}
	const want = "82" + "00042f642f61" + "8302" + "0a" + "0a" + "09" + "ac02" + "0400" + "03" + "d00f" + "14" + "00" + "00" + "030162" + "00" + "00" + "00" + "00" + "00"
	stored, _ := hex.DecodeString(want)
	released := newMemory()
	if err := released.decode(stored); err != nil || !maps.EqualFunc(released.files, m.files, slices.Equal) {
		t.Errorf("decoded %+v, %v; want %+v", released.files, err, m.files)
	}
	if got := again(t, m); !maps.EqualFunc(got.files, m.files, slices.Equal) {
		t.Errorf("decoded %+v, want %+v", got.files, m.files)
	}
	b := m.encode()
	for n := 1; n < len(b); n++ {
		_ = newMemory().decode(b[:n]) // no panic
	}
	names, _ := hex.DecodeString("81" + "00042f642f61" + "030162")
	m = newMemory()
	if err := m.decode(names); err != nil || len(m.files) != 2 {
		t.Fatalf("%+v, %v", m.files, err)
	}
	a, b2 := watchedFile{foundFile{"/d/a", 2, 100}, origin{}}, watchedFile{foundFile{"/d/b", 2, 200}, origin{}}
	if n := len(m.take([]watchedFile{a}, time.Unix(1, 0), nil)); n != 0 {
		t.Error("a file that the released version has read is read again")
	}
	if n := len(m.take([]watchedFile{a, b2}, time.Unix(2, 0), nil)); n != 0 {
		t.Error("a file that the released version has read, and that was away, is read again")
	}
}

// TestShareIsAway: a mount point is empty for some listings, and then has the same files again.
func TestShareIsAway(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "share")
	m := newMemory()
	found := func() string {
		t.Helper()
		files, _, err := list(t.Context(), []string{dir}, true)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, f := range m.take(withOrigins(files), time.Now(), ignoreChange) {
			names = append(names, filepath.Base(f.path))
		}
		return strings.Join(names, " ")
	}
	want := func(names string) {
		t.Helper()
		if got := found(); got != names {
			t.Fatalf("new files %q, want %q", got, names)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write(t, filepath.Join(dir, "a"), []byte("1\n"))
	write(t, filepath.Join(dir, "below", "b"), []byte("1\n"))
	want("a b")
	must(os.Rename(dir, dir+".away"))
	must(os.Mkdir(dir, 0o777))
	want("")
	must(os.Remove(dir))
	must(os.Rename(dir+".away", dir))
	want("")
	write(t, filepath.Join(dir, ".new"), []byte("2\n"))
	must(os.Chtimes(filepath.Join(dir, ".new"), time.Time{}, time.Unix(1, 0)))
	must(os.Rename(filepath.Join(dir, ".new"), filepath.Join(dir, "a")))
	want("a") // another file replaced it between two listings
	must(os.Chtimes(filepath.Join(dir, "a"), time.Time{}, time.Unix(2, 0)))
	want("")
}

// TestUnifyRoot checks that an object is not new because the program names its bucket in another way.
func TestUnifyRoot(t *testing.T) {
	for _, c := range []struct {
		before, after string
		found         int
	}{
		{"s3a://b", "s3://b", 0},
		{"wasbs://box@acct.blob.core.windows.net", "abfss://box@acct.dfs.core.windows.net", 0},
		{"s3://b", "s3://other", 1},
		{"abfss://box@acct.dfs.core.windows.net", "abfss://box@other.dfs.core.windows.net", 1},
	} {
		m := newMemory()
		look := func(root string) int {
			return len(m.take([]watchedFile{{foundFile: foundFile{path: root + "/in/x", size: 1}}}, time.Now(), nil))
		}
		look(c.before)
		m.respell(newSelection([]string{"/local", c.after + "/in"}))
		if found := look(c.after); found != c.found {
			t.Errorf("%s, then %s: %d new files, want %d", c.before, c.after, found, c.found)
		}
	}
}
