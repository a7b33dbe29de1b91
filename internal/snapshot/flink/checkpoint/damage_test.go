package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/savepoint"
)

// refusal reports whether err is classified, and its text is safe to print in a terminal.
func refusal(err error) bool {
	return (errors.Is(err, savepoint.ErrDamaged) || errors.Is(err, savepoint.ErrForeign)) && !strings.ContainsFunc(err.Error(), unicode.IsControl)
}

// outcome verifies a snapshot and returns its problems. It ignores those caused by the Kryo values
// in the heap samples.
func outcome(t *testing.T, folder string) (v Verified, problems []error) {
	v, err := Verify(t.Context(), folder, Options{})
	if err != nil {
		return v, []error{err}
	}
	for _, p := range v.Problems {
		if !strings.Contains(p.Err.Error(), `"Samples$Secret"`) {
			problems = append(problems, p.Err)
		}
	}
	return v, problems
}

// TestDamage truncates and alters the files of the samples. Each truncation must be refused. An
// alteration may go unnoticed without a checksum, but must not lose or add an entry.
func TestDamage(t *testing.T) {
	const truncations, alterations = 20, 60
	for i, name := range samples {
		root, folder := sample(t, name)
		want, problems := outcome(t, folder)
		if len(problems) > 0 || want.Entries < 34 {
			t.Fatalf("%s has %d entries and the problems %v", name, want.Entries, problems)
		}
		files := filesInUse(t, root, open(t, folder))
		random, refused := rand.New(rand.NewPCG(37, uint64(i))), 0
		for round := range truncations + alterations {
			file := files[random.IntN(len(files))]
			whole, err := os.ReadFile(file)
			check(t, err)
			at, truncate := random.IntN(len(whole)), round < truncations
			changed := slices.Clone(whole)
			switch {
			case truncate:
				changed = changed[:at]
			case round%2 == 0:
				changed[at] ^= 1 << random.IntN(8)
			default:
				copy(changed[at:], "\x7f\xff\xff\xf0") // as a length or a count, 2 GiB
			}
			check(t, os.WriteFile(file, changed, 0o644))
			got, problems := outcome(t, folder)
			check(t, os.WriteFile(file, whole, 0o644))
			noticed := len(problems) > 0 || got.Raw > want.Raw
			if !noticed && got.Entries != want.Entries || slices.ContainsFunc(problems, func(err error) bool { return !refusal(err) }) ||
				truncate && !strings.Contains(fmt.Sprint(problems), filepath.Base(file)) {
				t.Errorf("%s, round %d, byte %d of %s: %d of %d entries, and the problems %q", name, round, at, file, got.Entries, want.Entries, problems)
			}
			if noticed {
				refused++
			}
		}
		t.Logf("%s: %d truncations and %d of %d alterations were noticed", name, truncations, refused-truncations, alterations)
	}
}

// filesInUse returns the paths of the files below root that c refers to, with _metadata.
func filesInUse(t *testing.T, root string, c *Checkpoint) (files []string) {
	used := map[string]bool{}
	for _, o := range c.Operators {
		for _, h := range o.handles {
			used[filepath.Base(h.name())] = true
		}
	}
	check(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && (used[d.Name()] || d.Name() == metadataFile) {
			files = append(files, path)
		}
		return err
	}))
	return files
}

func TestRefusals(t *testing.T) {
	header, key := valueHeader("Int", "VoidNamespace", "Int"), java(7, byte(0))
	one := func(tag byte, data []byte) []byte { return metadata(keyedSubtask(0, inline(tag, 0, header, data))) }
	second := func(group byte, key int) []byte {
		return metadata(java(-1), keyedSubtask(1, inline(tagCanonical, 1, header, onePair(group, java(key, byte(0)), java(5)))))
	}
	raw := java(byte(tagLists), 0, byte(tagInline), "name", blob{1})
	damaged, foreign := savepoint.ErrDamaged, savepoint.ErrForeign
	for _, c := range []struct {
		metadata []byte
		class    error
		want     string
	}{
		{[]byte("another format"), foreign, "if it is a snapshot of Weir, it needs no import"},
		{java(metadataMagic, 2), foreign, "version 2, of Flink before 1.11"},
		{java(metadataMagic, 7), foreign, "version 7, of Flink after 2.3"},
		{java(metadataMagic, 3, int64(1), 0, 1<<27), damaged, "ends 16 bytes too early"},
		{java(metadata(java(-1)), byte(0)), damaged, "continues after its end"},
		{metadata(java(-1), java(-1)), damaged, "subtask 0 occurs twice"},
		{one(tagCanonical, onePair(0, java(key, byte(0)), java(5))), damaged, `state "v", data in file`},
		{one(tagCanonical, onePair(0, key, java(5, byte(0)))), damaged, "the value of key 7: damaged at byte 4: the data continues"},
		{one(tagCanonical, java(onePair(0, key, java(5)), byte(0))), damaged, "key group 0: damaged"},
		{one(tagCanonical, java(uint16(0), 1<<31-1)), damaged, `state "v": damaged at byte 6: a length of 2147483647 bytes`},
		{one(tagCanonical, java(uint16(1))), damaged, "state number 1, of 1 states"},
		{one(tagKeyGroups, java(0, uint16(0), 1<<27)), damaged, "too early"},
		{second(0, keyIn(1, 2)), damaged, "claims to be in key group 0"},
		{second(1, keyIn(0, 2)), damaged, "belongs to key group 0"},
		{metadata(keyedSubtask(0, slices.Repeat(java(byte(tagChangelog), 0, 1, int64(0), 1), 1000))), damaged, "levels of nesting"},
		{metadata(java(0, 0, 1, raw, byte(tagNone), byte(tagNone), 0, 0)), foreign, "raw operator state"},
		{metadata(java(0, 0, 0, byte(tagNone), inline(tagKeyGroups, 0, nil, text("not timers")), 0, 0)), foreign, "raw keyed state"},
		{metadata(java(0, 0, 0, byte(tagNone), byte(tagNone), 1, 0, 0, 0, 0, int64(0), byte(tagNone), 0)), foreign, "records in flight"},
	} {
		_, err := readAll(t.Context(), folderWith(t, c.metadata), Options{})
		wantError(t, err, c.class, c.want)
	}
	_, err := Open(t.Context(), t.TempDir(), Options{})
	wantError(t, err, savepoint.ErrNotFound, "has no _metadata")
}

// FuzzCheckpoint reads snapshots whose states are all inside _metadata.
func FuzzCheckpoint(f *testing.F) {
	for _, name := range []string{"canonical-compressed", "native-heap-compressed"} {
		_, folder := sample(f, name)
		b, err := os.ReadFile(filepath.Join(folder, metadataFile))
		check(f, err)
		f.Add(b)
	}
	header := valueHeader("String", "String", "Long")
	f.Add(metadata(keyedSubtask(0, inline(tagCanonical, 0, header, onePair(0, java(text("a"), byte(2), text("b"), byte(2)), java(int64(1)))))))
	f.Add(metadata(keyedSubtask(0, inline(tagKeyGroups, 0, header, java(0, uint16(0), 1, text("b"), text("a"), int64(1))))))
	timers := java([]byte(rawTimersMagic), 2, 1, "user-timers", simple("Int"), simple("VoidNamespace"), 1, 7, byte(0), int64(1), 0)
	f.Add(metadata(java(0, 0, 0, byte(tagNone), inline(tagKeyGroups, 0, nil, timers), 0, 0)))
	list := java(5, uint16(0), uint16(1), "b", backendBroadcast, 0, 2, "KEY_SERIALIZER", simple("Int"), "VALUE_SERIALIZER", simple("Int"))
	f.Add(metadata(java(0, 1, byte(tagLists), 1, "b", byte(2), 1, int64(len(list)), byte(tagInline), "name", blob(java(list, 1, 2, 3)),
		0, byte(tagNone), byte(tagNone), 0, 0)))
	empty := filepath.Join(f.TempDir(), "chk-1")
	f.Fuzz(func(t *testing.T, b []byte) {
		c, r := &Checkpoint{files: newFiles(empty, Options{})}, javaio.FromBytes(b)
		defer c.Close()
		if c.readMetadata(r); r.End() != nil {
			return
		}
		for _, o := range c.Operators {
			err := o.readHeaders(t.Context())
			if err == nil {
				o.describe()
				_, err = lines(t.Context(), o)
			}
			if err != nil && !refusal(err) {
				t.Errorf("%q is no refusal", err)
			}
		}
	})
}
