package file_test

import (
	"encoding/hex"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

type reading struct {
	ID   int
	Site string
}

// TestParquetOverCheckpoints: with RollInterval, rows wait beside the checkpoints in few files, and
// then make one file for each folder.
func TestParquetOverCheckpoints(t *testing.T) {
	dir := t.TempDir()
	h := weirtest.Sink(t, file.ParquetSink[reading](dir, file.RollInterval(time.Minute)).In(func(r reading) string { return r.Site }))
	var want []reading
	push := func(n int) {
		for range n {
			r := reading{len(want), fmt.Sprint("site=", len(want)%2)}
			want = append(want, r)
			h.Push(weirtest.Start, r)
		}
	}
	checkpoint := func() { h.Complete(h.Snapshot()) }
	for range 59 {
		push(3)
		checkpoint()
		h.Advance(time.Second)
	}
	if files := published(t, dir); len(files) > 0 {
		t.Fatalf("published too early: %q", files)
	}
	if files := h.OwnedFiles(); len(files) > 33 {
		t.Errorf("59 checkpoints have %d files", len(files))
	}
	h.Advance(time.Second)
	tooLate := time.After(time.Minute)
	for len(published(t, dir)) == 0 { // the files are written in a goroutine
		select {
		case <-time.After(time.Millisecond):
			checkpoint()
		case <-tooLate:
			t.Fatal("nothing is published")
		}
	}
	if files := published(t, dir); len(files) != 2 {
		t.Errorf("published %q, want a file for each folder", files)
	}

	for range 40 {
		push(1)
		checkpoint()
	}
	old := h.Snapshot()
	h.RestoreAt(3, old)
	push(10)
	h.EndOfInput()
	last := h.Snapshot()
	h.Restore(last)
	if files := published(t, dir); len(files) > 2+2*3 {
		t.Errorf("published %q, want a file for each folder and subtask", files)
	}
	if files := h.OwnedFiles(); len(files) > 0 {
		t.Errorf("left in the folder, besides the checkpoints: %q", files)
	}
	sameRows(t, dir, want)
	// An older checkpoint contains batches that were removed when their rows were published.
	h.Restore(old)
	h.EndOfInput()
	checkpoint()
}

// TestHeldOverStop: a stop publishes the results that are held back, and the next job does not repeat them.
func TestHeldOverStop(t *testing.T) {
	dir := t.TempDir()
	var want []reading
	feed := weirtest.NewFeed[reading](t)
	send := func() {
		for range 100 {
			want = append(want, reading{ID: len(want)})
			feed.Send(want[len(want)-1])
		}
	}
	build := func(env *weir.Env) error {
		env.From("rows", feed).To("out", file.ParquetSink[reading](dir, file.RollInterval(time.Hour)))
		return nil
	}
	j := weirtest.Run(t, build)
	send()
	j.AwaitCheckpoint(2)
	s, _ := j.Stop()
	sameRows(t, dir, want)
	j = weirtest.Run(t, build, weirtest.From(s))
	send()
	feed.End()
	j.Wait()
	sameRows(t, dir, want)
}

// rationed is a source whose readers wait while its ration of records is used up.
type rationed struct {
	*file.Source[reading]
	left *atomic.Int64
}

func (s rationed) NewReader(c *operator.SourceContext) (operator.Reader[reading], error) {
	r, err := s.Source.NewReader(c)
	return rationedReader{r, s.left}, err
}

type rationedReader struct {
	operator.Reader[reading]
	left *atomic.Int64
}

func (r rationedReader) Poll(b *stream.Batch[reading]) (operator.Polled, error) {
	if r.left.Load() <= 0 {
		return operator.Polled{Status: operator.PollWait, Wake: time.Millisecond}, nil
	}
	p, err := r.Reader.Poll(b)
	r.left.Add(-int64(len(b.Values)))
	return p, err
}

// TestParquetEventTime: no row of a divided file that is ordered by time is late, with ranges that
// have no row group, and over rescales.
func TestParquetEventTime(t *testing.T) {
	rows := make([]reading, 60_000)
	for i := range rows {
		rows[i] = reading{i, "a name that makes the file large enough"}
	}
	path := filepath.Join(t.TempDir(), "a.parquet")
	if err := parquet.WriteFile(path, rows, parquet.MaxRowsPerRowGroup(5000)); err != nil {
		t.Fatal(err)
	}
	noneLate(t, file.Parquet[reading](path, file.SplitSize(100<<10)), len(rows))
}

// TestCSVEventTime: no row of a divided file that is ordered by time is late, also over rescales.
func TestCSVEventTime(t *testing.T) {
	const rows = 60_000
	path, text := filepath.Join(t.TempDir(), "a.csv"), []byte("id,site\n")
	for i := range rows {
		text = fmt.Appendf(text, "%d,\"two\n0,lines\"\n", i)
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	noneLate(t, file.CSV[reading](path, file.SplitSize(100<<10)), rows)
}

// noneLate fails unless windows count all rows of a source over rescales. The IDs of the rows are
// their times, which are assigned after the source, and in another job after a keyed operator.
func noneLate(t *testing.T, source *file.Source[reading], rows int) {
	t.Run("after the source", func(t *testing.T) { countInWindows(t, source, rows, false) })
	t.Run("after a keyed operator", func(t *testing.T) { countInWindows(t, source, rows, true) })
}

func countInWindows(t *testing.T, source *file.Source[reading], rows int, mixed bool) {
	var left atomic.Int64
	var counts []int
	j := weirtest.Run(t, func(env *weir.Env) error {
		s := env.From("rows", rationed{source, &left})
		if mixed {
			s = s.KeyBy(func(r reading) string { return r.Site }).Reduce("last", func(_, r reading) reading { return r })
		}
		s.EventTime(func(r reading) time.Time { return time.UnixMilli(int64(r.ID)) }, 0).
			KeyBy(func(r reading) string { return r.Site }).
			Window(window.Tumbling(100*time.Millisecond)).
			Aggregate("count", func() int { return 0 }, func(n int, _ reading) int { return n + 1 }, func(a, b int) int { return a + b },
				func(_ string, _ window.Span, n int) int { return n }).
			Print()
		return nil
	}, weirtest.Options(weir.Parallelism(4)), weirtest.Capture("count-print", &counts))
	for _, parallelism := range []int{2, 3, 1, 2} {
		left.Store(7000)
		for left.Load() > 0 {
			j.AwaitCheckpoint(1)
		}
		j.Rescale(parallelism)
	}
	left.Store(1 << 30)
	j.Wait()
	if len(counts) != rows/100 || slices.Min(counts) != 100 || slices.Max(counts) != 100 {
		t.Errorf("%d windows, want %d of 100 rows each: %v", len(counts), rows/100, counts)
	}
}

// sameRows fails unless the files below a folder have exactly these rows.
func sameRows(t *testing.T, dir string, want []reading) {
	t.Helper()
	var got []reading
	weirtest.Run(t, func(env *weir.Env) error {
		env.From("rows", file.Parquet[reading](dir+"/**")).Print()
		return nil
	}, weirtest.Capture("rows-print", &got)).Wait()
	slices.SortFunc(got, func(a, b reading) int { return a.ID - b.ID })
	if !slices.Equal(got, want) {
		t.Errorf("%d rows, want %d", len(got), len(want))
	}
}

// published returns the names of the finished files below a folder.
func published(t *testing.T, dir string) (names []string) {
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

// TestHeldOverUpgrade: results that wait keep their columns when the program's type has others.
func TestHeldOverUpgrade(t *testing.T) {
	type first struct {
		Amount float64
		Times  map[string]time.Time
	}
	type second struct{ Euros float64 }
	dir, v := t.TempDir(), first{12.5, map[string]time.Time{"a": time.Unix(1, 0).UTC()}}
	before := weirtest.NewFeed[first](t)
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("rows", before).To("out", file.ParquetSink[first](dir, file.RollInterval(time.Hour)))
		return nil
	}, weirtest.Options(weir.Parallelism(1)))
	before.Send(v)
	j.AwaitCheckpoint(2)
	s := j.Savepoint()
	j.Cancel()
	after := weirtest.NewFeed[second](t)
	after.Send(second{}) // the savepoint's position is behind it
	j = weirtest.Run(t, func(env *weir.Env) error {
		env.From("rows", after).To("out", file.ParquetSink[second](dir, file.RollInterval(time.Hour)))
		return nil
	}, weirtest.Options(weir.Parallelism(1)), weirtest.From(s))
	after.Send(second{7})
	after.End()
	j.Wait()
	type both struct {
		first
		second
	}
	var got []both
	weirtest.Run(t, func(env *weir.Env) error {
		env.From("rows", file.Parquet[both](dir)).Print()
		return nil
	}, weirtest.Capture("rows-print", &got)).Wait()
	slices.SortFunc(got, func(a, b both) int { return int(a.Euros - b.Euros) })
	if want := []both{{first: v}, {second: second{7}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("published %+v, want %+v", got, want)
	}
}

// TestParquetRollSize: files of large rows have about RollSize, also if the rows were held back.
func TestParquetRollSize(t *testing.T) {
	testsize.Large(t)
	const size, rows = 2 << 20, 1000
	for _, interval := range []time.Duration{0, time.Hour} {
		dir, rnd := t.TempDir(), rand.NewChaCha8([32]byte{})
		h := weirtest.Sink(t, file.ParquetSink[reading](dir, file.RollSize(size), file.RollInterval(interval)))
		var want []reading
		for i := range rows {
			b := make([]byte, 10_000)
			_, _ = rnd.Read(b) // it never fails
			want = append(want, reading{i, hex.EncodeToString(b)})
			h.Push(weirtest.Start, want[i])
		}
		h.EndOfInput()
		h.Complete(h.Snapshot())
		names := published(t, dir)
		for _, name := range names {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Size() > 2*size || len(names) > rows*20_000/(size*7/8)+1 {
				t.Errorf("interval %v: %d files, one of which is %+v, %v", interval, len(names), info, err)
			}
		}
		sameRows(t, dir, want)
	}
}

// TestHeldForOtherFormat: waiting Parquet rows are not written to a text file.
func TestHeldForOtherFormat(t *testing.T) {
	dir, feed := t.TempDir(), weirtest.NewFeed[row](t)
	run := func(sink *file.SinkOf[row], opts ...weirtest.Option) *weirtest.Job {
		return weirtest.Run(t, func(env *weir.Env) error {
			env.From("rows", feed).To("out", sink)
			return nil
		}, append(opts, weirtest.Options(weir.Parallelism(1)))...)
	}
	parquet := file.ParquetSink[row](dir, file.RollInterval(time.Hour))
	j := run(parquet)
	feed.Send(row{"a"})
	j.AwaitCheckpoint(2)
	s := j.Savepoint()
	j.Cancel()
	err := run(file.CSVSink[row](dir), weirtest.From(s)).WaitFailed()
	if !strings.Contains(err, "start the previous program") || len(published(t, dir)) > 0 {
		t.Fatalf("%v, and %q is published", err, published(t, dir))
	}
	run(parquet, weirtest.From(s)).Stop()
	if got := allRows(t, dir); !slices.Equal(got, []string{"a"}) {
		t.Errorf("published %q", got)
	}
}
