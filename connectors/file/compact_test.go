package file

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// checkpoints is a checkpoint folder in memory, for task-owned files.
type checkpoints struct{ *objstore.Memory }

func (c checkpoints) Put(ctx context.Context, name string, b []byte) error {
	return objstore.Put(ctx, c.Memory, name, bytes.NewReader(b))
}

func (c checkpoints) Get(ctx context.Context, f *metapb.OwnedFile) ([]byte, error) {
	b, err := objstore.Get(ctx, c.Memory, f.Name, int64(f.Size))
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, operator.ErrNotOwned
	}
	return b, err
}

func (c checkpoints) List(ctx context.Context, prefix string) (names []string, err error) {
	for o, err := range c.Memory.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		names = append(names, o.Name)
	}
	return names, nil
}

func (c checkpoints) names(t testing.TB) []string {
	t.Helper()
	names, err := c.List(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	return names
}

const head = "a header"

// holding returns a sink of lines that holds back results as ParquetSink does.
func holding(dir string, opts ...SinkOption) *SinkOf[string] {
	s := LineSink(dir, append(opts, Header(head+"\n"))...).In(func(line string) string { return "n=" + line[:1] })
	text := s.writer
	s.writer = func(f *files, in func(string) string) operator.Writer[string] {
		f.ending = func(*output) error { return nil }
		return text(f, in)
	}
	return s
}

// compacted returns the lines of the finished files. Each file must begin with exactly one header.
func compacted(t testing.TB, dir string) (lines []string, files int) {
	t.Helper()
	files = len(visibleNames(t, dir))
	if files == 0 {
		return nil, 0
	}
	lines, err := readAll(t, Lines(dir+"/*/counts*"), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	all := len(lines)
	if lines = slices.DeleteFunc(lines, func(l string) bool { return l == head }); all-len(lines) != files {
		t.Fatalf("%d headers in %d files", all-len(lines), files)
	}
	return lines, files
}

// TestHeldExactlyOnce (I24) is TestExactlyOnce for results that are held back. Attempts that die do
// not clean up, and files that they have begun remain.
func TestHeldExactlyOnce(t *testing.T) {
	seed := uint64(0)
	for _, every := range []time.Duration{1, 5 * time.Millisecond, time.Hour} {
		for _, size := range []int64{1, 100_000, 1 << 30} {
			seed++
			t.Run(fmt.Sprint(every, size), func(t *testing.T) { heldExactlyOnce(t, rand.New(rand.NewPCG(seed, 12)), every, size) })
		}
	}
}

func heldExactlyOnce(t *testing.T, rnd *rand.Rand, every time.Duration, size int64) {
	dir, owned := t.TempDir(), checkpoints{objstore.NewMemory(t.Name())}
	opts := []SinkOption{RollInterval(every), RollSize(size), Compress(Compression(rnd.IntN(3)))}
	filler := strings.Repeat("x", []int{0, 20_000}[rnd.IntN(2)])
	var (
		incarnation uint64
		id          stream.CheckpointID
		complete    *snapshotOf // the last completed checkpoint
		covered     []string    // results that complete contains
		written     []string    // all results so far, without those that a restore has discarded
		dead        []*attempt
		a           *attempt
	)
	start := func(p int) {
		t.Helper()
		incarnation++
		var err error
		if a, err = openSink(t, holding(dir, opts...), owned, testJob, p, incarnation, complete); err != nil {
			t.Fatal(err)
		}
		written = slices.Clone(covered)
	}
	write := func(n int) {
		t.Helper()
		line := fmt.Sprintf("%d %d.%d.%d %s", rnd.IntN(3), incarnation, id, n, filler)
		a.write(rnd.IntN(len(a.writers)), line)
		written = append(written, line)
	}
	start(1 + rnd.IntN(3))
	for step := range 100 {
		switch rnd.IntN(13) {
		default:
			write(step)
			continue
		case 6: // many checkpoints without files to publish
			for n := 0; n < 2*smallBatches && every == time.Hour && size == 1<<30; n++ {
				write(n * 1000)
				id++
				complete, covered = a.prepare(id), slices.Clone(written)
				a.commit(id)
			}
		case 0, 1, 2: // a checkpoint that completes; some subtasks may not be notified
			id++
			complete, covered = a.prepare(id), slices.Clone(written)
			if rnd.IntN(3) == 0 { // a late notification, after the barrier of a failed checkpoint, which already contains files with these results
				for _, w := range a.writers {
					if w.compact.merge != nil {
						<-w.compact.merge.over
					}
				}
				id++
				a.prepare(id)
			}
			for _, w := range a.writers {
				if rnd.IntN(3) > 0 {
					if err := w.Commit(complete.id); err != nil {
						t.Fatal(err)
					}
				}
			}
		case 3: // a checkpoint that is aborted after some subtasks have prepared it
			id++
			for _, w := range a.writers[:rnd.IntN(len(a.writers)+1)] {
				if err := w.Prepare(id); err != nil {
					t.Fatal(err)
				}
			}
		case 4: // a failure
			if rnd.IntN(3) == 0 {
				a.close()
			} else {
				dead = append(dead, a)
			}
			start(1 + rnd.IntN(3))
		case 5: // a lost attempt that is still running
			if len(dead) > 0 {
				z := dead[rnd.IntN(len(dead))]
				w := z.writers[rnd.IntN(len(z.writers))]
				_ = w.Write("0 zombie " + filler)
				_ = w.Prepare(id + 1)
			}
		}
		lines, _ := compacted(t, dir)
		once := map[string]bool{}
		for _, l := range lines {
			if once[l] || !slices.Contains(covered, l) {
				t.Fatalf("step %d: %.20q is published twice, or without a checkpoint", step, l)
			}
			once[l] = true
		}
	}
	for _, z := range dead {
		z.close()
	}
	for _, w := range a.writers {
		if err := w.EndOfInput(); err != nil {
			t.Fatal(err)
		}
	}
	id++
	complete, covered = a.prepare(id), written
	a.commit(id)
	lines, _ := compacted(t, dir)
	same(t, lines, written)
	start(1)
	if files := owned.names(t); len(files) > 0 {
		t.Errorf("left in the folder, besides the checkpoints: %q", files)
	}
}

func (a *attempt) close() {
	a.t.Helper()
	for _, w := range a.writers {
		if err := w.Close(); err != nil {
			a.t.Fatal(err)
		}
	}
}

// TestHeldByContinuingSubtask: a subtask whose input had ended does not get EndOfInput again after a
// restore. So it must not take over results that other subtasks have held back.
func TestHeldByContinuingSubtask(t *testing.T) {
	dir, owned := t.TempDir(), checkpoints{objstore.NewMemory(t.Name())}
	start := func(incarnation uint64, from *snapshotOf) *attempt {
		a, err := openSink(t, holding(dir, RollInterval(time.Hour)), owned, testJob, 2, incarnation, from)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	a := start(1, nil)
	a.write(0, "a")
	a.write(1, "b")
	if err := a.writers[0].EndOfInput(); err != nil {
		t.Fatal(err)
	}
	b := start(2, a.prepare(1))
	b.write(1, "c")
	if err := b.writers[1].EndOfInput(); err != nil {
		t.Fatal(err)
	}
	b.prepare(2)
	b.commit(2)
	lines, _ := compacted(t, dir)
	same(t, lines, []string{"a", "b", "c"})
}

// TestMuchIsHeld: results that exceed a batch, or the limit for held results, are written early, to
// files of the requested size.
func TestMuchIsHeld(t *testing.T) {
	testsize.Large(t)
	dir, owned := t.TempDir(), checkpoints{objstore.NewMemory(t.Name())}
	a, err := openSink(t, holding(dir, RollInterval(time.Hour), RollSize(3<<20)), owned, testJob, 1, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for id := range stream.CheckpointID(6) {
		for n := range 100 {
			line := fmt.Sprintf("%d %d %0100000d", n%10/9, id, n)
			want = append(want, line)
			a.write(0, line)
		}
		a.prepare(id + 1)
		a.commit(id + 1)
		var size int64
		for _, b := range a.writers[0].compact.buffered {
			size += b.Size
		}
		if size >= maxBufferedFiles*3<<20 {
			t.Errorf("%d bytes wait after checkpoint %d", size, id+1)
		}
	}
	if _, files := compacted(t, dir); files == 0 {
		t.Error("no file is published")
	}
	if err := a.writers[0].EndOfInput(); err != nil {
		t.Fatal(err)
	}
	a.prepare(7)
	a.commit(7)
	lines, files := compacted(t, dir)
	if same(t, lines, want); files > 25 { // of 60 MB
		t.Errorf("%d files", files)
	}
}

// TestHeldWithoutInterval: a program without RollInterval publishes results that an earlier one has
// held back.
func TestHeldWithoutInterval(t *testing.T) {
	dir, owned := t.TempDir(), checkpoints{objstore.NewMemory(t.Name())}
	a, err := openSink(t, holding(dir, RollInterval(time.Hour)), owned, testJob, 1, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	a.write(0, "a")
	b, err := openSink(t, holding(dir), owned, testJob, 1, 2, a.prepare(1))
	if err != nil {
		t.Fatal(err)
	}
	b.write(0, "b")
	b.prepare(2)
	b.commit(2)
	lines, files := compacted(t, dir)
	if same(t, lines, []string{"a", "b"}); files != 2 || len(owned.names(t)) > 0 {
		t.Errorf("%d files, and besides the checkpoints %q", files, owned.names(t))
	}
}

// TestSections: the layout of a batch never changes, and a truncated batch is an error.
func TestSections(t *testing.T) {
	b := appendSection(appendSection(nil, "", []byte("ab\n")), "n=1", []byte("c\n"))
	if got := fmt.Sprintf("%x", b); got != "000361620a036e3d3102630a" {
		t.Errorf("batch %s", got)
	}
	for n := range len(b) + 1 {
		var got []string
		var bad error
		for s, err := range sections(b[:n]) {
			if bad = err; err == nil {
				got = append(got, s.folder+":"+string(s.text))
			}
		}
		if whole := n == 0 || n == 5 || n == len(b); whole != (bad == nil) || n == len(b) && !slices.Equal(got, []string{":ab\n", "n=1:c\n"}) {
			t.Errorf("%d of %d bytes: %q, %v", n, len(b), got, bad)
		}
	}
}
