package file

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// note is a row with a number and a text.
type note = abc[string, int, string]

// noteLines is a source of notes, as lines for a run. They sort by their numbers.
func noteLines(path string, opts ...Option) *Source[string] {
	s := CSV[note](path, opts...)
	return &Source[string]{config: s.config, newReader: func(config *sourceConfig, c *operator.SourceContext) rangeReader[string] {
		return noteReader{s.newReader(config, c).(*rowReader[note])}
	}}
}

type noteReader struct{ *rowReader[note] }

func (r noteReader) Poll(b *stream.Batch[string]) (operator.Polled, error) {
	rows := stream.Batch[note]{Values: make([]note, 0, cap(b.Values))}
	p, err := r.rowReader.Poll(&rows)
	for _, n := range rows.Values {
		b.Values = append(b.Values, noteLine(n))
	}
	return p, err
}

func noteLine(n note) string { return fmt.Sprintf("%06d %q %q", n.B, n.A, n.C) }

// trickyNotes returns a file whose values look like rows, with lines between them that readers
// skip. It needs SkipLines(1).
func trickyNotes(rnd *rand.Rand, n int) (text string, lines []string) {
	end := pickOne(rnd, "\n", "\r\n", "\r")
	head := "Title" + end + "a,b,c" + end
	b := []byte(pickOne(rnd, "", byteOrderMark) + head)
	value := func() (value, text string) {
		value = pickOne(rnd, "x", "y z", "é", "\nx,1,y\nx,2,y\n", "\",3,\"\n\"x\",4,\"", "\nb,a,c\n", `"`, "\r", ",")
		if strings.ContainsAny(value, "\",\r\n") || rnd.IntN(4) == 0 {
			return value, `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
		}
		return value, value
	}
	for i := range n {
		a, aText := value()
		c, cText := value()
		b, lines = fmt.Appendf(b, "%s,%d,%s%s", aText, i, cText, end), append(lines, noteLine(note{a, i, c}))
		b = append(b, pickOne(rnd, "", "", "", "", "", end, ",,"+end, `"",,`+end, head, byteOrderMark+head)...)
	}
	return strings.TrimSuffix(string(b), pickOne(rnd, "", end)), lines
}

// TestEachCSVRowOnce (I22): for any split size, parallelism and restores, each row is read once. In
// each attempt every reader moves forward in the file, which event time relies on.
func TestEachCSVRowOnce(t *testing.T) {
	path, shared := filepath.Join(t.TempDir(), "a.csv"), 0
	for seed := range uint64(60) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		text, want := trickyNotes(rnd, rnd.IntN(80))
		write(t, path, []byte(text))
		s := noteLines(path, SkipLines(1), Separator(','), SplitSize(1+rnd.Int64N(300)))
		var got []string
		var state, splits [][]byte
		for over := false; !over; {
			rnd.Shuffle(len(splits), func(i, j int) { splits[i], splits[j] = splits[j], splits[i] })
			r := start(t, s, 1+rnd.IntN(4), 1+rnd.IntN(5), state, splits)
			pollForward(t, r, rnd, seed)
			got, over = append(got, r.lines...), r.over()
			state, splits = r.snapshot()
			shared = max(shared, len(splits))
			r.close()
		}
		same(t, got, want)
	}
	if shared < 4 {
		t.Errorf("at most %d readers have shared a file", shared)
	}
}

// csvRanges returns all ranges that the enumerator of s assigns.
func csvRanges[T any](t *testing.T, s *Source[T]) (all []fileRange) {
	t.Helper()
	c := sourceContext(t, false)
	c.Log = slog.New(slog.DiscardHandler)
	e := newEnumerator(c, &s.config)
	if err := e.Start(nil, nil); err != nil {
		t.Fatal(err)
	}
	splits, none, err := e.Next(0, 2, math.MaxInt)
	if err != nil || !none {
		t.Fatal(none, err)
	}
	for _, b := range splits {
		if all, err = decodeSplit(all, b); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// sameDivided fails unless the ranges of a file, read in order, give the rows and the error of the
// undivided file.
func sameDivided(t *testing.T, path, text string, size int64, opts ...Option) {
	t.Helper()
	write(t, path, []byte(text))
	read := func(size int64) (lines []string, err error) {
		r := start(t, noteLines(path, append(opts, SplitSize(size))...), 1, 1, nil, nil)
		defer r.close()
		for err == nil && !r.over() {
			err = r.poll(0)
		}
		return r.lines, err
	}
	want, wantErr := read(math.MaxInt64)
	if got, err := read(size); !slices.Equal(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
		t.Fatalf("%.1000q in ranges of %d:\n%d rows, %v; want\n%d rows, %v", text, size, len(got), err, len(want), wantErr)
	}
}

// TestDividedCSV: dividing a file changes neither its rows nor its first error, with its line.
func TestDividedCSV(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.csv")
	for seed := range uint64(150) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		text, opts := randomCSV(rnd, "sis", 30, pickOne(rnd, 10, 40))
		sameDivided(t, path, text, 1+rnd.Int64N(200), opts...)
	}
	text, _ := trickyNotes(rand.New(rand.NewPCG(1, 0)), 20_000) // ranges that are longer than the buffer
	sameDivided(t, path, text+"\nx,y,z\n", maxCSVBuffer+1000, SkipLines(1), Separator(','))
}

// FuzzDividedCSV is TestDividedCSV for any rows.
func FuzzDividedCSV(f *testing.F) {
	f.Add("x,1,\"\ny,2,z\n\"\r\n\n,,\nx,2,y\na,b,c\nx,3,\"\"\"\"\rx,4,5\" disk\nx,5,y", uint8(1))
	f.Fuzz(func(t *testing.T, rows string, size uint8) {
		sameDivided(t, filepath.Join(t.TempDir(), "a.csv"), "a,b,c\n"+rows, int64(size))
	})
}

// TestNoRangeAfterDoubt: no range begins after a line that makes the following ones uncertain, so
// none of them becomes a record.
func TestNoRangeAfterDoubt(t *testing.T) {
	path, rows := filepath.Join(t.TempDir(), "a.csv"), strings.Repeat("x,1,y\n", 20)
	for _, line := range []string{"x,1,5\" disk\n", "x,1,\"5\" disk\n", "x,1,\"open\n", "c,b,a\n", "\ufeff\"A\",c,b\n", "x,1,y\rc,b,a\n", "x,1," + strings.Repeat("y", 2*maxCSVOverhang) + "\n"} {
		write(t, path, []byte("a,b,c\n"+rows+line+rows+"x,1,\"z\n"+rows+"\"\n"))
		all := csvRanges(t, CSV[note](path, SplitSize(20)))
		if last := all[len(all)-1]; len(all) < 3 || last.next > int64(len("a,b,c\n"+rows+"x,1,y\r")) || last.end != last.size {
			t.Errorf("%.20q: %d ranges, the last one %+v", line, len(all), last)
		}
	}
}

// TestLookaheadInChangedFile: an end that was found before the file changed is not used.
func TestLookaheadInChangedFile(t *testing.T) {
	const head = "a,b,c\nx,1,y\nx,2,y\n"
	path := filepath.Join(t.TempDir(), "a.csv")
	write(t, path, []byte(head+strings.Repeat("x,3,y\n", 10)))
	e := newEnumerator(sourceContext(t, false), &CSV[note](path, SplitSize(10)).config)
	if err := e.Start(nil, nil); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	e.cutRange()
	e.done.Wait()
	text := head + strings.Repeat("x,3,yy\n", 10)
	write(t, path, []byte(text))
	if r := e.cutRange(); r.next != int64(len(head)) || text[r.end-1] != '\n' {
		t.Errorf("the range has %q", text[r.next:r.end])
	}
}

// TestWhichCSVIsDivided tests the conditions that the documentation lists.
func TestWhichCSVIsDivided(t *testing.T) {
	text := []byte("a,b,c\n" + strings.Repeat("x,1,y\n", 100))
	for name, c := range map[string]struct {
		files map[string][]byte
		opts  []Option
		want  int
	}{
		"one file":          {map[string][]byte{"a": text}, nil, 3},
		"and an empty one":  {map[string][]byte{"a": text, "_SUCCESS": nil}, nil, 3},
		"two files":         {map[string][]byte{"a": text, "b": text}, nil, 2},
		"within split size": {map[string][]byte{"a": text}, []Option{SplitSize(int64(len(text)))}, 1},
		"compressed":        {map[string][]byte{"a.gz": pack(t, Gzip, text)}, []Option{SplitSize(10)}, 1},
		"a code page":       {map[string][]byte{"a": text}, []Option{Encoding("shift_jis")}, 1},
		"spaces":            {map[string][]byte{"a": bytes.ReplaceAll(text, []byte(","), []byte(", "))}, nil, 1},
	} {
		dir := t.TempDir()
		for name, b := range c.files {
			write(t, filepath.Join(dir, name), b)
		}
		if all := csvRanges(t, CSV[note](dir, append([]Option{SplitSize(200)}, c.opts...)...)); len(all) != c.want {
			t.Errorf("%s: %d ranges, want %d", name, len(all), c.want)
		}
	}
	store := objstore.NewMemory("s3://b")
	objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
	if err := objstore.Put(t.Context(), store, "a.csv", bytes.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	if all := csvRanges(t, CSV[note]("s3://b/a.csv", SplitSize(200))); len(all) != 1 {
		t.Errorf("an object has %d ranges", len(all))
	}
}

// TestStoredCSVPositions: a position that a release has stored in an undivided file is continued,
// although the file would be divided now. A range that no longer ends with a row fails the job.
func TestStoredCSVPositions(t *testing.T) {
	const text = "a,b,c\nx,0,y\nx,1,y\nx,2,y\n"
	path, size := filepath.Join(t.TempDir(), "a.csv"), uint64(len(text))
	write(t, path, []byte(text))
	split := func(version byte, next, end uint64, rest ...byte) []byte {
		b := append(binary.AppendUvarint([]byte{version, 0}, uint64(len(path))), path...)
		for _, n := range []uint64{next, end, size, 0} {
			b = binary.AppendUvarint(b, n)
		}
		return append(b, rest...)
	}
	s, all := noteLines(path, SplitSize(1)), []string{noteLine(note{"x", 0, "y"}), noteLine(note{"x", 1, "y"}), noteLine(note{"x", 2, "y"})}
	for _, c := range []struct {
		split []byte
		want  []string
	}{
		{split(2, 0, size, 3), all},
		{split(2, 12, size, 3), all[1:]},
		{split(2, size, size, 3), nil},
		{split(3, 12, size, 5, 0), all[1:]},
	} {
		for _, r := range []*run{start(t, s, 2, 10, [][]byte{{2}}, [][]byte{c.split}), start(t, s, 2, 10, [][]byte{{2}, c.split}, nil)} {
			same(t, r.finish(), c.want)
			r.close()
		}
	}
	for _, batch := range []int{1, 10} {
		r := start(t, s, 1, batch, [][]byte{{2}}, [][]byte{split(3, 12, 15, 5, 0)})
		if err := r.poll(0); !operator.IsFatal(err) || !strings.Contains(err.Error(), "a row ended at byte 15") {
			t.Errorf("a range that ends within a row: %v", err)
		}
		r.close()
	}
}
