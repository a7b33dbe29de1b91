package file

import (
	"bytes"
	"encoding/csv"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/japanese"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// readIn reads a source in a worker with that much memory. It returns the number of records in each
// batch, and how many bytes were allocated.
func readIn[T any](t *testing.T, memory int64, s *Source[T]) (batches []int, allocated uint64, err error) {
	t.Helper()
	c := sourceContext(t, false)
	c.Memory = memory
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	e := newEnumerator(c, &s.config)
	r, _ := s.NewReader(c)
	defer r.Close()
	if err := e.Start(nil, func() {}); err != nil {
		t.Fatal(err)
	}
	splits, _, _ := e.Next(0, 1, 1000)
	err = r.Start(splits, func() {})
	b := stream.Batch[T]{Values: make([]T, 0, stream.MaxBatch)}
	for p := (operator.Polled{}); err == nil && p.Status != operator.PollIdle; b.Reset() {
		if p, err = r.Poll(&b); len(b.Values) > 0 {
			batches = append(batches, len(b.Values))
		}
	}
	runtime.ReadMemStats(&after)
	return batches, after.TotalAlloc - before.TotalAlloc, err
}

// readKinds read a file as lines, as JSON and as CSV.
var readKinds = map[string]func(t *testing.T, memory int64, path string, opts ...Option) ([]int, uint64, error){
	"lines": func(t *testing.T, memory int64, path string, opts ...Option) ([]int, uint64, error) {
		return readIn(t, memory, Lines(path, opts...))
	},
	"json": func(t *testing.T, memory int64, path string, opts ...Option) ([]int, uint64, error) {
		return readIn(t, memory, Records(format.JSON[string](), path, opts...))
	},
	"csv": func(t *testing.T, memory int64, path string, opts ...Option) ([]int, uint64, error) {
		return readIn(t, memory, CSV[onlyA](path, opts...))
	},
}

func sumOf(all []int) (n int) {
	for _, v := range all {
		n += v
	}
	return n
}

// TestRowLimit: a row beyond the limit is refused with its place, and is read if the worker has four
// times its length.
func TestRowLimit(t *testing.T) {
	testsize.Large(t)
	const length = minRowLimit + 100
	text := []byte("\"a\"\n\"x\"\n\"" + strings.Repeat("y", length-2) + "\"\n\"z\"\n")
	dir := t.TempDir()
	write(t, filepath.Join(dir, "f"), text)
	write(t, filepath.Join(dir, "f.zst"), pack(t, Zstd, text))
	for name, opts := range map[string][]Option{"f": {SplitSize(longRow)}, "f.zst": nil, "./f": {Encoding("windows-1252"), SplitSize(longRow)}} {
		for kind, read := range readKinds {
			path := dir + "/" + name
			_, _, err := read(t, 1<<20, path, opts...)
			for _, want := range []string{filepath.Clean(path), "line 3", "at byte 8", "longer than 16 MiB", "raise taskmanager.memory.process.size"} {
				if !operator.IsFatal(err) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s of %s: %.300v; want a fatal error with %q", kind, name, err, want)
				}
			}
			want := map[string]int{"lines": 4, "json": 4, "csv": 3}[kind]
			if batches, _, err := read(t, rowShare*length, path, opts...); err != nil || sumOf(batches) != want {
				t.Errorf("%s of %s with more memory: batches %v, %.300v", kind, name, batches, err)
			}
		}
	}
}

// TestRefusedInConstantMemory: what is allocated for a row that is refused does not depend on its
// length or on the limit.
func TestRefusedInConstantMemory(t *testing.T) {
	testsize.Large(t)
	const size, enough = 128 << 20, 96 << 20
	dir, row := t.TempDir(), "1,"+strings.Repeat("0", 1021)+"\n"
	rows, line := pack(t, Zstd, bytes.Repeat([]byte(row), 1024)), pack(t, Zstd, bytes.Repeat([]byte("x"), 1<<20))
	for _, c := range []struct {
		kind, head string
		mib        []byte
		tail       string
		memory     int64
		want       string
		opts       []Option
	}{
		{"csv", "a,b\n1,\"5 inch\n", rows, "", 0, "byte 4, line 2: it is not read as CSV: a quote is not closed", nil},
		{"csv", "a,b\r\n\r\n\"1,5 inch\n", rows, "", 0, "line 3: it is not read as CSV: a quote is not closed", nil},
		{"csv", "a,b\n1,\"5 inch\n", rows, "", 0, "a quote is not closed", []Option{Encoding("windows-1252")}},
		{"csv", "a,b\n1,\"5 inch\n", rows, "2,\"x\"\n", 0, "a quote is in the middle of a value", nil},
		{"csv", "a,b\n1,\"5 inch\n", rows, "", 256 << 20, "may be a stray quote; it is longer than 64 MiB", nil},
		{"csv", byteOrderMark + "\"a,b\n", rows, "", 0, "the names of the columns, line 1: it is not read as CSV: a quote is not closed", nil},
		{"csv", "a,b", line, "", 256 << 20, "the names of the columns, line 1: it is not read as CSV: it is longer than 64 MiB", nil},
		{"lines", "a\n", line, "", 400 << 20, "line 2, at byte 2: it is longer than 100 MiB", nil},
	} {
		path := filepath.Join(dir, "f.zst")
		write(t, path, slices.Concat(pack(t, Zstd, []byte(c.head)), bytes.Repeat(c.mib, size>>20), pack(t, Zstd, []byte(c.tail))))
		_, allocated, err := readKinds[c.kind](t, c.memory, path, c.opts...)
		if restOf(t, err); !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %.300v; want a fatal error with %q", c.head, err, c.want)
		}
		if allocated > enough {
			t.Errorf("%q: %d MiB were allocated", c.head, allocated>>20)
		}
	}
}

// TestBatchesCountBytes: large rows make small batches, and several long ones in a compressed file are
// all read.
func TestBatchesCountBytes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f.gz")
	row := func(n int) string { return `"` + strings.Repeat("y", n) + "\"\n" }
	write(t, path, pack(t, Gzip, []byte("\"a\"\n"+strings.Repeat(row(maxBatchBytes/4), 20)+strings.Repeat(row(longRow+blockSize), 2))))
	for kind, read := range readKinds {
		if batches, _, err := read(t, 0, path); err != nil || sumOf(batches) < 22 || slices.Max(batches) > 4 {
			t.Errorf("%s: batches %v, %.300v", kind, batches, err)
		}
	}
}

// TestRangeBeginsInCharacter: the line that a range skips is not decoded.
func TestRangeBeginsInCharacter(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	text, err := japanese.ShiftJIS.NewEncoder().String("日本語\nあめ\n東京\n")
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, []byte(text))
	r := start(t, Lines(path, Encoding("shift_jis"), SplitSize(1)), 2, 10, nil, nil)
	defer r.close()
	same(t, r.finish(), []string{"日本語", "あめ", "東京"})
}

// FuzzRowMeasure: if package csv accepts a row, rowMeasure ends it at the same byte.
func FuzzRowMeasure(f *testing.F) {
	for _, text := range []string{"a,b\nc", "\n\n\"a\"\"\n\",b\nc", "a, \"b\n\"\nc", "a,\u00a0\"b\n\"\nc", "\"a\"§\"\n\"\nc", "\"\"\"\"\n"} {
		for _, comma := range []rune{',', '§', '\t'} {
			f.Add(text, comma, true, 2)
			f.Add(text, comma, false, 3)
		}
	}
	f.Fuzz(func(t *testing.T, text string, comma rune, spaced bool, cut int) {
		text = strings.ReplaceAll(text, "\r", "") + "\n"
		r := csv.NewReader(strings.NewReader(text))
		r.Comma, r.TrimLeadingSpace = comma, spaced
		if _, err := r.Read(); err != nil || cut < 0 || cut > len(text) {
			return
		}
		m := rowMeasure{comma: string(comma)[0]}
		more := m.add([]byte(text[:cut])) && m.add([]byte(text[cut:]))
		if want := len(strings.TrimLeft(text[:r.InputOffset()], "\n")) - 1; more || m.state == misquoted || m.bytes != int64(want) {
			t.Errorf("%q: %+v, want %d bytes", text, m, want)
		}
	})
}
