package file

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
)

// cutOfJob is the state of a source with one reader, and the records that it has emitted.
type cutOfJob struct {
	enumerator, splits [][]byte
	got                []sale
}

// oneSkip is a skip filter that skips what an error has named.
type oneSkip struct{ *operator.DecodeError }

func (s oneSkip) Wants(split string, first, last int64) bool {
	return split == s.Position.Split && first <= s.Position.Offset && s.Position.Offset <= last
}

func (s oneSkip) Skip(at operator.Position, raw []byte) bool {
	return at == s.Position && bytes.Equal(raw, s.Raw)
}

// readFrom reads a bounded source from a cut to its end or an error, and returns the cuts before each
// poll. The last one has all records.
func readFrom(t *testing.T, s *Source[sale], from cutOfJob, batch int, skipFilter operator.Screen) (cuts []cutOfJob, _ error) {
	t.Helper()
	c := sourceContext(t, from.enumerator != nil)
	c.Screen = skipFilter
	e, err1 := s.NewEnumerator(c)
	r, err2 := s.NewReader(c)
	if err := errors.Join(err1, err2, e.Start(from.enumerator, func() {}), r.Start(from.splits, func() {})); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	defer r.Close()
	for got := slices.Clip(from.got); ; {
		enumerator, err1 := e.Snapshot(nil)
		splits, err2 := r.Snapshot(nil)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		cuts = append(cuts, cutOfJob{enumerator, splits, got})
		b := stream.Batch[sale]{Values: make([]sale, 0, batch)}
		p, err := r.Poll(&b)
		if err != nil {
			return cuts, err
		}
		if got = append(got, b.Values...); p.Status != operator.PollIdle {
			continue
		}
		given, _, err := e.Next(0, 1, 1)
		if err = errors.Join(err, r.AddSplits(given)); err != nil || len(given) == 0 {
			return append(cuts, cutOfJob{got: got}), err
		}
	}
}

// breakable is a format, and a way to break a file of it.
type breakable struct {
	name   string
	open   func(pattern string, opts ...Option) *Source[sale]
	encode func([]sale) []byte
	damage func([]byte) []byte
	unread bool // no record precedes the damage
}

func jsonSales(pattern string, opts ...Option) *Source[sale] {
	return Records(format.JSON[sale](), pattern, opts...)
}

func breakables(t *testing.T) []breakable {
	text := func(head, row string) func([]sale) []byte {
		return func(all []sale) []byte {
			b := []byte(head)
			for _, s := range all {
				b = fmt.Appendf(b, row, s.ID, s.Item, s.Price)
			}
			return b
		}
	}
	lines, rows := text("", `{"id":%d,"item":%q,"price":%v}`+"\n"), text("id,item,price\r\n", "%d,%s,%v\r\n")
	packed := func(how Compression, encode func([]sale) []byte) func([]sale) []byte {
		return func(all []sale) []byte { return pack(t, how, encode(all)) }
	}
	wide := func(encode func([]sale) []byte) func([]sale) []byte {
		return func(all []sale) []byte {
			b := []byte("\xff\xfe")
			for _, c := range encode(all) {
				b = append(b, c, 0)
			}
			return b
		}
	}
	table := func(all []sale) []byte {
		var b bytes.Buffer
		if err := parquet.Write(&b, all, parquet.MaxRowsPerRowGroup(1700), parquet.PageBufferSize(2000)); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	cut := func(b []byte) []byte { return b[:len(b)*2/3] }
	return []breakable{
		{"lines.gz", jsonSales, packed(Gzip, lines), cut, false},
		{"lines.zst", jsonSales, packed(Zstd, lines), cut, false},
		{"wide.gz", jsonSales, packed(Gzip, wide(lines)), cut, false},
		{"header.gz", jsonSales, packed(Gzip, lines), func(b []byte) []byte { return b[:5] }, true},
		{"rows.csv.gz", CSV[sale], packed(Gzip, rows), cut, false},
		{"wide.csv.zst", CSV[sale], packed(Zstd, wide(rows)), cut, false},
		{"quote.csv", CSV[sale], rows, func(b []byte) []byte { return bytes.Replace(b, []byte("\n2000,"), []byte("\n2000,\""), 1) }, false},
		{"footer.parquet", Parquet[sale], table, cut, true},
		{"page.parquet", Parquet[sale], table, func(b []byte) []byte {
			b[bytes.Index(b, []byte("item-2500x"))] ^= 1
			return b
		}, false},
	}
}

func salesFrom(from, to int) (all []sale) {
	for i := from; i < to; i++ {
		all = append(all, sale{int64(i), fmt.Sprintf("item-%dx", i), float64(i * i % 997)})
	}
	return all
}

// TestBrokenFile checks each way out of each kind of broken file, from the first cut, one in the
// middle, and the last.
func TestBrokenFile(t *testing.T) {
	all, next := salesFrom(0, 3000), salesFrom(9000, 9002)
	for _, k := range breakables(t) {
		t.Run(k.name, func(t *testing.T) {
			dir := t.TempDir()
			path, s := filepath.Join(dir, "a-"+k.name), k.open(dir)
			write(t, path, k.damage(k.encode(all)))
			write(t, filepath.Join(dir, "b-"+k.name), k.encode(next))
			cuts, err := readFrom(t, s, cutOfJob{}, 100, nil)
			rest, before := restOf(t, err), cuts[len(cuts)-1].got
			if !slices.Equal(before, all[:len(before)]) || (len(before) == 0) != k.unread {
				t.Fatalf("%d records precede %v", len(before), err)
			}
			cuts = []cutOfJob{cuts[0], cuts[len(cuts)/2], cuts[len(cuts)-1]}
			expect := func(way string, from cutOfJob, skipFilter operator.Screen, want []sale) {
				t.Helper()
				if end, err := readFrom(t, s, from, 77, skipFilter); err != nil || !slices.Equal(end[len(end)-1].got, slices.Concat(want, next)) {
					t.Errorf("%s after %d records: %d records, want %d: %v", way, len(from.got), len(end[len(end)-1].got), len(want)+len(next), err)
				}
			}
			for _, from := range cuts {
				expect("skipped", from, oneSkip{rest}, before)
				expect("moved", from.movedPast(t, path), nil, from.got)
			}
			write(t, path, k.encode(all))
			for _, from := range cuts {
				expect("corrected", from, nil, all)
				expect("corrected after a skip", from, oneSkip{rest}, all)
			}
			if !k.unread {
				other := slices.Concat(all[:5], []sale{{5, "item-5x", 1000}}, all[6:])
				write(t, path, k.encode(other))
				end, err := readFrom(t, s, cuts[1], 77, nil)
				if restOf(t, err); len(end) > 1 || !strings.Contains(err.Error(), "that the job has already read") {
					t.Errorf("another file is read for %d polls: %v", len(end), err)
				}
				words := strings.Fields(advicetest.Command(t, err.Error(), advice.ReadFileAgain(advicetest.Any, path)))
				offset, _ := strconv.ParseInt(words[len(words)-1], 10, 64)
				expect("read again", cuts[1].movedTo(t, path, offset), nil, slices.Concat(cuts[1].got, other))
			}
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
			_, err = readFrom(t, s, cuts[1], 77, nil)
			expect("deleted", cuts[1], oneSkip{restOf(t, err)}, cuts[1].got)
		})
	}
}

// restOf returns the rest of a file that err must name.
func restOf(t *testing.T, err error) *operator.DecodeError {
	t.Helper()
	rest, ok := errors.AsType[*operator.DecodeError](err)
	if !ok || !operator.IsFatal(err) || !poison.IsRest(rest.Position.Split) {
		t.Fatalf("%v is not a fatal error about the rest of a file", err)
	}
	return rest
}

// movedPast returns the cut after an edit that moves the source to the size of the file.
func (c cutOfJob) movedPast(t *testing.T, path string) cutOfJob {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return c.movedTo(t, path, info.Size())
}

func (c cutOfJob) movedTo(t *testing.T, path string, offset int64) cutOfJob {
	t.Helper()
	var m metapb.CheckpointMetadata
	for i, entries := range [][][]byte{c.splits, c.enumerator} {
		list := &metapb.OperatorState{Kind: metapb.StateKind_STATE_KIND_SPLIT_LIST, Entries: entries}
		m.Operators = append(m.Operators, &metapb.OperatorSnapshot{
			Uid: []string{"in", "in#splits"}[i], Connector: position.Files,
			Subtasks: []*metapb.SubtaskSnapshot{{OperatorStates: []*metapb.OperatorState{list}}},
		})
	}
	if _, err := position.Move(&m, "in", position.Target{Split: path, Offset: offset}); err != nil {
		t.Fatal(err)
	}
	return cutOfJob{m.Operators[1].Subtasks[0].OperatorStates[0].Entries, m.Operators[0].Subtasks[0].OperatorStates[0].Entries, c.got}
}

// TestDividedFileChanges checks that all ranges of a file that was only touched are continued, and
// that one skip drops all ranges of a deleted one.
func TestDividedFileChanges(t *testing.T) {
	all := salesFrom(0, 3000)
	for _, k := range breakables(t) {
		path := filepath.Join(t.TempDir(), k.name)
		write(t, path, k.encode(all))
		if k.name == "lines.gz" {
			path = strings.TrimSuffix(path, ".gz")
			write(t, path, unpackAll(t, k.encode(all)))
		}
		s := k.open(path, SplitSize(10_000))
		cuts, _ := readFrom(t, s, cutOfJob{}, 100, nil)
		if err := os.Chtimes(path, time.Time{}, time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(cuts)-1; i += 5 {
			if end, err := readFrom(t, s, cuts[i], 512, nil); err != nil || !slices.Equal(end[len(end)-1].got, all) {
				t.Errorf("%s, cut %d: %d records, %v", k.name, i, len(end[len(end)-1].got), err)
			}
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		_, err := readFrom(t, s, cuts[3], 100, nil)
		if end, err := readFrom(t, s, cuts[3], 100, oneSkip{restOf(t, err)}); err != nil || len(end[len(end)-1].got) != len(cuts[3].got) {
			t.Errorf("%s, deleted: %v", k.name, err)
		}
	}
}

func unpackAll(t *testing.T, packed []byte) []byte {
	var text bytes.Buffer
	u, err := Gzip.unpack(bytes.NewReader(packed))
	if err == nil {
		_, err = text.ReadFrom(u.r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return text.Bytes()
}

// TestShortenedText checks that a text may be corrected to a shorter one, but not be cut in a line.
func TestShortenedText(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a")
	const first, second = `{"id":1}` + "\n", `{"id":2}` + "\n"
	write(t, path, []byte(first+"this is not a sale\n"))
	cuts, _ := readFrom(t, jsonSales(path), cutOfJob{}, 1, nil)
	for text, want := range map[string]int{first: 1, first + second: 2, first + second[:8]: 0, "\n": 0, second + second: 0} {
		write(t, path, []byte(text))
		end, err := readFrom(t, jsonSales(path), cuts[len(cuts)-1], 1, nil)
		if want == 0 {
			restOf(t, err)
		} else if got := end[len(end)-1].got; err != nil || len(got) != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

// TestTap checks the checksum after rows that are longer than what a tap keeps.
func TestTap(t *testing.T) {
	text := bytes.Repeat([]byte("0123456789a"), maxKept/2)
	tap := &tap{r: bytes.NewReader(text), skip: 7, at: 7}
	for b := make([]byte, headSize); ; {
		if _, err := tap.Read(b); err != nil {
			break
		}
	}
	var want checksum
	want.add(text[7 : len(text)-5])
	if got := tap.sumTo(int64(len(text) - 5)); got != want || len(tap.kept) > 4*maxKept+headSize {
		t.Errorf("checksum %v, want %v; %d bytes are kept", got, want, len(tap.kept))
	}
}

// TestWatchedFileIsCorrected restores a job whose reader is within a file that has been replaced since.
// Watch must not find the replacement as a new file, also if it had found it before the snapshot.
func TestWatchedFileIsCorrected(t *testing.T) {
	for _, found := range []bool{false, true} {
		dir, all, k := t.TempDir(), salesFrom(0, 3000), breakables(t)[0]
		put := func(name string, content []byte) {
			write(t, filepath.Join(dir, ".new"), content)
			if err := os.Rename(filepath.Join(dir, ".new"), filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		e := newEnumerator(sourceContext(t, false), &k.open(dir, Watch(time.Hour)).config)
		look := func() []foundFile {
			files, _, err := list(t.Context(), []string{dir}, true)
			if err != nil {
				t.Fatal(err)
			}
			return e.known.take(withOrigins(files), time.Now(), e.modified)
		}
		put("a.gz", k.damage(k.encode(all)))
		look()
		cuts, _ := readFrom(t, k.open(dir), cutOfJob{}, 100, nil)
		from := cuts[len(cuts)/2]
		if put("a.gz", k.encode(all)); found {
			e.add(look()...)
		}
		state, err1 := e.Snapshot(nil)
		w, err2 := savepoint.Create(t.Context(), t.TempDir(), "job")
		const kind = metapb.StateKind_STATE_KIND_SPLIT_LIST
		err := errors.Join(err1, err2, w.Operator("in", 2).Entries(1, "weir.splits", kind, from.splits...),
			w.Operator("in#splits", 1).Entries(0, "weir.splits", kind, state...))
		saved, err3 := w.Finish()
		if err := errors.Join(err, err3); err != nil {
			t.Fatal(err)
		}
		var got []sale
		j := weirtest.Run(t, func(env *weir.Env) error {
			env.From("in", k.open(dir, Watch(time.Millisecond))).Discard("out")
			return nil
		}, weirtest.Setting("parallelism.default", "1"), weirtest.From(weirtest.SavepointAt(saved.Location)), weirtest.Capture("out", &got))
		j.AwaitCaptured("out", len(all)-len(from.got))
		put("b.gz", k.encode(salesFrom(3000, 3001))) // the only reader takes it after all that was found before
		j.AwaitCaptured("out", len(all)-len(from.got)+1)
		if j.Stop(); !slices.Equal(slices.Concat(from.got, got), salesFrom(0, 3001)) {
			t.Errorf("found %v: %d records before the snapshot, and %d after it", found, len(from.got), len(got))
		}
	}
}
