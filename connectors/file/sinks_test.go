package file

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// oneWriter opens a sink with one subtask and without restored state.
func oneWriter[T any](t testing.TB, s *SinkOf[T]) operator.Writer[T] {
	t.Helper()
	setup := operator.NewSetup(operator.SetupOptions{UID: "sales", Declared: declared(t, s), Runtime: sourceContext(t, false).Runtime})
	w, err := s.NewWriter(setup)
	if err == nil {
		err = w.(operator.Opener).Open()
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// TestSinkFormats: sources read the files that sinks write, and the files are in the requested
// subfolders.
func TestSinkFormats(t *testing.T) {
	want := sales(2000)
	for name, c := range map[string]struct {
		sink   func(dir string) *SinkOf[sale]
		source func(dir string) *Source[sale]
	}{
		"json": {
			func(dir string) *SinkOf[sale] {
				return RecordSink(dir, format.JSON[sale](), Suffix(".jsonl"), Compress(Zstd))
			},
			func(dir string) *Source[sale] { return Records(format.JSON[sale](), dir+"/**/*.jsonl.zst") },
		},
		"csv": {
			func(dir string) *SinkOf[sale] { return CSVSink[sale](dir, Compress(Gzip), RollSize(1000)) },
			func(dir string) *Source[sale] { return CSV[sale](dir + "/**/*.csv.gz") },
		},
		"parquet": {
			func(dir string) *SinkOf[sale] { return ParquetSink[sale](dir) },
			func(dir string) *Source[sale] { return Parquet[sale](dir + "/**/*.parquet") },
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			day := time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)
			w := oneWriter(t, c.sink(dir).In(func(s sale) string { return ByHour(day.Add(time.Duration(s.ID) * time.Minute)) }))
			for i, s := range want {
				if err := w.Write(s); err != nil {
					t.Fatal(err)
				}
				if i%700 == 699 || i == len(want)-1 {
					id := stream.CheckpointID(i)
					if err := w.(operator.Preparer).Prepare(id); err != nil {
						t.Fatal(err)
					}
					if err := w.(operator.Committer).Commit(id); err != nil {
						t.Fatal(err)
					}
				}
			}
			if err := w.(operator.Closer).Close(); err != nil {
				t.Fatal(err)
			}
			if hours, err := filepath.Glob(filepath.Join(dir, "day=2026-12-2[45]", "hour=*")); err != nil || len(hours) != 34 {
				t.Errorf("%d folders, want one for each of 34 hours", len(hours))
			}
			got, err := readAll(t, c.source(dir), 1<<30)
			if err != nil {
				t.Fatal(err)
			}
			slices.SortFunc(got, func(a, b sale) int { return int(a.ID - b.ID) })
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("%.2000s", d)
			}
		})
	}
}

// TestBadSinks: invalid options are refused when the job is planned.
func TestBadSinks(t *testing.T) {
	for want, s := range map[string]operator.Sink[sale]{
		"the suffix \"jsonl\" does not begin with a dot": RecordSink(t.TempDir(), format.JSON[sale](), Suffix("jsonl")),
		"leave Compress out":                             ParquetSink[sale](t.TempDir(), Compress(Gzip)),
	} {
		if _, err := s.NewWriter(operator.PlanSetup("x", operator.KeyInfo{})); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
	w := oneWriter(t, RecordSink(t.TempDir(), format.JSON[sale]()).In(func(s sale) string { return s.Item }))
	for _, folder := range []string{"../a", "/a", ".hidden", "a\x00", strings.Repeat("a", 256)} {
		if err := w.Write(sale{Item: folder}); !operator.IsFatal(err) {
			t.Errorf("it writes to %q: %v", folder, err)
		}
	}
	remote := &files{config: sinkConfig{dir: "s3://bucket/sales"}, last: &output{}, outputs: map[string]*output{}}
	if _, err := remote.in("city=Z*"); !operator.IsFatal(err) {
		t.Errorf("a name that the store does not allow is accepted: %v", err)
	}
}

// TestGrowingFile: with RollInterval a file grows over several checkpoints. After a failure its
// part up to the restored checkpoint is published once, even if the lost attempt continues to
// write.
func TestGrowingFile(t *testing.T) {
	for _, how := range []Compression{Plain, Gzip, Zstd} {
		t.Run("packed"+how.suffix(), func(t *testing.T) {
			dir := t.TempDir()
			opts := []SinkOption{RollInterval(time.Hour), Compress(how)}
			a := mustOpen(t, dir, 2, 1, nil, opts...)
			a.write(0, "one")
			a.write(1, "two")
			a.prepare(1)
			a.commit(1)
			a.write(0, "three")
			second := a.prepare(2)
			a.commit(2)
			if names := visibleNames(t, dir); len(names) > 0 {
				t.Fatalf("published %q before the roll interval ended", names)
			}
			a.write(0, "lost")
			a.prepare(3)

			mustOpen(t, dir, 1, 2, second, opts...)
			a.write(0, "zombie")
			_ = a.writers[0].Prepare(4) // an error is fine: its file may be removed
			published := func(want ...string) {
				t.Helper()
				got, err := readAll(t, Lines(dir+"/c*"), 1<<30)
				slices.Sort(got)
				slices.Sort(want)
				if err != nil || !slices.Equal(got, want) {
					t.Fatalf("published %q, %v, want %q", got, err, want)
				}
			}
			published("one", "two", "three")
			b := mustOpen(t, dir, 2, 3, second, opts...) // it fails immediately
			published("one", "two", "three")

			b.write(1, "four")
			third := b.prepare(5)
			b.commit(5)
			// Another job starts from there, and this job continues too.
			fork, err := openIn(t, "aaaa456789abcdef0123456789abcdef", dir, 1, 1, third, opts...)
			if err != nil {
				t.Fatal(err)
			}
			published("one", "two", "three")
			fork.prepare(6)
			fork.commit(6)
			published("one", "two", "three", "four")
			for _, w := range append(b.writers, fork.writers...) {
				if err := w.EndOfInput(); err != nil {
					t.Fatal(err)
				}
			}
			b.write(1, "five")
			b.prepare(6)
			b.commit(6)
			published("one", "two", "three", "four", "four", "five") // each job has its own results
		})
	}
}

// TestGrowingFileIsFinishedAndLost: a growing file is finished after a completed checkpoint, and
// the attempt fails before the next one. The part in the checkpoint is published.
func TestGrowingFileIsFinishedAndLost(t *testing.T) {
	dir := t.TempDir()
	opts := []SinkOption{RollInterval(time.Hour), RollSize(10)}
	a := mustOpen(t, dir, 1, 1, nil, opts...)
	a.write(0, "one")
	first := a.prepare(1)
	a.commit(1)
	a.write(0, strings.Repeat("x", bufferSize))
	if o := a.writers[0].last; o.f != nil {
		t.Fatal("the file was not finished at its size")
	}
	if err := a.writers[0].Close(); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, dir, 1, 2, first, opts...)
	lines, hidden := finished(t, dir)
	same(t, lines, []string{"one"})
	if len(hidden) > 0 {
		t.Errorf("left: %q", hidden)
	}
}

// TestParquetRolls: after a file was finished because of its size, the next ones reach that size
// too.
func TestParquetRolls(t *testing.T) {
	dir := t.TempDir()
	w := oneWriter(t, ParquetSink[sale](dir, RollSize(1)))
	for i := range int64(rowGroup + 10*rowsPerBatch) {
		if err := w.Write(sale{ID: i * 7919}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.(operator.Preparer).Prepare(1); err != nil {
		t.Fatal(err)
	}
	if err := w.(operator.Committer).Commit(1); err != nil {
		t.Fatal(err)
	}
	if names := visibleNames(t, dir); len(names) != 2 {
		t.Errorf("%d files, want one for the first rows and one for the rest", len(names))
	}
}

func visibleNames(t testing.TB, dir string) (names []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// TestManyFolders: a subtask has a limited number of open files.
func TestManyFolders(t *testing.T) {
	testsize.Large(t)
	dir := t.TempDir()
	w := oneWriter(t, LineSink(dir).In(func(line string) string { return "n=" + line })).(*writer[string])
	for n := range 2 * maxOutputs {
		if err := w.Write(fmt.Sprint(n)); err != nil {
			t.Fatal(err)
		}
		if len(w.outputs) > maxOutputs {
			t.Fatalf("%d files are open", len(w.outputs))
		}
	}
	if err := w.Prepare(1); err != nil {
		t.Fatal(err)
	}
	if err := w.Commit(1); err != nil {
		t.Fatal(err)
	}
	if all, err := os.ReadDir(dir); err != nil || len(all) != 2*maxOutputs || len(visibleNames(t, dir)) != 2*maxOutputs {
		t.Errorf("%d folders, %d files, %v", len(all), len(visibleNames(t, dir)), err)
	}
}

// declared returns the states that the sink declares when the job is planned.
func declared[T any](t testing.TB, s *SinkOf[T]) []*metapb.State {
	t.Helper()
	plan := operator.PlanSetup("sales", operator.KeyInfo{})
	if _, err := s.NewWriter(plan); err != nil || plan.Err() != nil {
		t.Fatal(err, plan.Err())
	}
	return plan.Declared()
}
