package file

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/big"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
)

// written returns the folder to which a ParquetSink has written rows.
func written[T any](t *testing.T, rows []T, opts ...SinkOption) string {
	t.Helper()
	dir := t.TempDir()
	w := oneWriter(t, ParquetSink[T](dir, opts...))
	for _, v := range rows {
		if err := w.Write(v); err != nil {
			t.Fatal(err)
		}
	}
	finish(t, w)
	return dir
}

// schemaIn returns the schema of the first file in a folder.
func schemaIn(t *testing.T, dir string) *parquet.Schema {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, visibleNames(t, dir)[0]))
	if err != nil {
		t.Fatal(err)
	}
	f, err := parquet.OpenFile(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	return f.Schema()
}

// roundTrip fails unless the source reads the rows that the sink has written, also over restores.
func roundTrip[T any](t *testing.T, rows ...T) string {
	t.Helper()
	dir := written(t, rows)
	if got, err := readAll(t, Parquet[T](dir), 3); err != nil || !reflect.DeepEqual(got, rows) {
		t.Errorf("%T: %v\n%+v, want\n%+v", rows, err, got, rows)
	}
	return dir
}

// TestSchemaAsLibrary: types that the library writes correctly have the columns that it gives them,
// and each of the two reads the files of the other.
func TestSchemaAsLibrary(t *testing.T) {
	type tagged struct {
		Z        string            `parquet:"z,dict,id(3)"`
		Optional int32             `parquet:",optional"`
		Narrow   int               `parquet:",int(16)"`
		Proto    string            `protobuf:"bytes,1,opt,name=proto_name,proto3"`
		Bare     []string          `parquet:",snappy"`
		List     []*int64          `parquet:",list,optional,id(4)"`
		Nested   [][]string        `parquet:",list"`
		Items    []of[string]      `parquet:"-,"`
		Days     []int32           `parquet:",list" parquet-element:",date"`
		ByKey    map[string]uint64 `parquet:",optional" parquet-key:",enum"`
		JSON     map[string]any    `parquet:",json"`
		Text     *string           `parquet:",json,optional"`
		Any      any               `parquet:",variant"`
		UUID     [16]byte          `parquet:",uuid"`
		Digits   []byte            `parquet:",decimal(2:4)"`
		Inner    *of[bool]
		Left     chan int `parquet:"-"`
		embedded
	}
	rows := []tagged{{
		"z", 1, -2, "p", []string{"a"}, []*int64{nil, new(int64(1))}, [][]string{{"a"}, {}}, []of[string]{{"i"}}, []int32{5}, map[string]uint64{"k": 1 << 63},
		map[string]any{"a": "<"}, new(`"x"`), "any", [16]byte{1}, []byte{1, 2}, &of[bool]{true}, nil, embedded{1, "l"},
	}, {Bare: []string{}, Nested: [][]string{}, Items: []of[string]{}, Days: []int32{}, Any: true, Digits: []byte{0, 0}}}
	dir, theirs := roundTrip(t, rows...), t.TempDir()
	if err := parquet.WriteFile(filepath.Join(theirs, "a.parquet"), rows); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(schemaIn(t, theirs).String(), schemaIn(t, dir).String()); d != "" {
		t.Error(d)
	}
	if got, err := readAll(t, Parquet[tagged](theirs), 3); err != nil || !reflect.DeepEqual(got, rows) {
		t.Errorf("read %+v, %v", got, err)
	}
	if got, err := parquet.ReadFile[tagged](filepath.Join(dir, visibleNames(t, dir)[0])); err != nil || !reflect.DeepEqual(got, rows) {
		t.Errorf("the library reads %+v, %v", got, err)
	}
}

// TestParquetShapes: types that the library would write wrongly, or panic for, keep their values.
func TestParquetShapes(t *testing.T) {
	at := time.Date(2026, 12, 24, 1, 2, 3, 4, time.UTC)
	roundTrip(t, of[*[]string]{}, of[*[]string]{&[]string{}}, of[*[]string]{&[]string{"a", "b"}})
	roundTrip(t, of[map[string]time.Time]{map[string]time.Time{"a": at}})
	roundTrip(t, of[[]map[int8]*[]byte]{[]map[int8]*[]byte{{1: nil, -1: new([]byte("a"))}, {}}})
	roundTrip(t, &struct{ time.Time }{at})
	type audit struct {
		Deleted time.Time `parquet:",optional"`
	}
	type account struct {
		sync.Mutex
		audit
		Former []audit
	}
	roundTrip(t, &account{Former: []audit{{at}, {}}})

	headers := of[map[string][]string]{map[string][]string{"a": {"x", "y"}, "b": {"z"}, "c": {}}}
	if _, ok := schemaIn(t, roundTrip(t, headers)).Lookup("V", "key_value", "value", "list", "element"); !ok {
		t.Error("the values of the MAP are no LISTs, so Spark reads them under wrong keys")
	}
	reads(t, headers, headers, "") // as the library writes it

	var many []of[map[int][]*string]
	for i := range 500 {
		many = append(many, of[map[int][]*string]{map[int][]*string{i: {nil, new(strings.Repeat("x", 10*i))}, -1: {}}})
	}
	roundTrip(t, many...)
}

// refusesType expects that a sink for T is refused when the job is planned.
func refusesType[T any](t *testing.T, want string, opts ...SinkOption) {
	t.Helper()
	_, err := ParquetSink[T](t.TempDir(), opts...).NewWriter(operator.PlanSetup("x", operator.KeyInfo{}))
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%v: error %v, want %q", reflect.TypeFor[T](), err, want)
	}
}

func TestParquetTypesAtPlan(t *testing.T) {
	type tree struct{ Children []tree }
	refusesType[tree](t, "Children contains itself")
	refusesType[of[of[**int]]](t, "V.V has a type that no column can have")
	refusesType[of[map[string]any]](t, "V has a type that no column can have")
	refusesType[of[[]complex128]](t, "V has a type or a tag that no column can have")
	refusesType[of[map[*int]int]](t, "V has keys that can be null")
	refusesType[struct {
		ID int
		big.Int
	}](t, "Int has a type that no column can have")
	refusesType[struct{ *sale }](t, "sale is an embedded pointer")
	refusesType[struct {
		Sum [4]byte `parquet:",decimal(2:30)"`
	}](t, "Sum is a [4]uint8")
	refusesType[struct {
		Items sale `parquet:",list"`
	}](t, "Items is a file.sale, for which the tag has no option list")
	refusesType[map[string]int](t, "it is not a struct")
	refusesType[sale](t, "leave Header out", Header("a"))
	if _, err := Parquet[tree](t.TempDir()).NewEnumerator(sourceContext(t, false)); !operator.IsFatal(err) {
		t.Errorf("the source accepts a recursive type: %v", err)
	}
}

// TestParquetValuesRefused: each error names the field, and the tag that it advises helps.
func TestParquetValuesRefused(t *testing.T) {
	cut := "café"[:4]
	refuses(t, of[string]{cut}, "V is not valid UTF-8")
	refuses(t, of[map[string]int]{map[string]int{cut: 1}}, "V is not valid UTF-8")
	roundTrip(t, struct {
		V string `parquet:",bytes"`
	}{cut})
	type audit struct{ Deleted time.Time }
	refuses(t, struct{ audit }{}, "Deleted has no time")
	refuses(t, struct {
		V int `parquet:",int(8)"`
	}{128}, "V is 128, which does not fit")
	refuses(t, struct {
		V int8 `parquet:",uint(64)"`
	}{-1}, "V is -1, which does not fit")
	refuses(t, struct {
		V int64 `parquet:",decimal(2:4)"`
	}{-10_000}, "V is -10000, which does not fit")
	refuses(t, struct {
		V []byte `parquet:",decimal(2:30)"`
	}{[]byte{1}}, "V has 1 bytes")
	refuses(t, struct {
		V string `parquet:",json"`
	}{"{"}, "V is not valid JSON")
	refuses(t, struct {
		V any `parquet:",json"`
	}{make(chan int)}, "V can't be written as JSON")

	type row struct {
		A []int
		B string
	}
	dir := t.TempDir()
	w := oneWriter(t, ParquetSink[row](dir))
	for i, text := range []string{"a", cut, "b"} {
		if err := w.Write(row{[]int{i, i}, text}); (err != nil) != (text == cut) {
			t.Fatal(err)
		}
	}
	finish(t, w)
	if got, err := readAll(t, Parquet[row](dir), 9); err != nil || !cmp.Equal(got, []row{{[]int{0, 0}, "a"}, {[]int{2, 2}, "b"}}) {
		t.Errorf("a refused row has left values: %v, %v", got, err)
	}
}

func TestParquetDays(t *testing.T) {
	type row struct {
		Day time.Time `parquet:",date"`
	}
	zone := func(name string) *time.Location {
		z, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		return z
	}
	berlin, newYork := zone("Europe/Berlin"), zone("America/New_York")
	midnight := time.Date(2026, 3, 4, 0, 0, 0, 0, berlin)
	for _, c := range []struct {
		at   time.Time
		zone *time.Location
		want string
	}{
		{midnight, nil, "2026-03-04"},
		{midnight.Add(time.Minute), nil, "2026-03-04"},
		{midnight.UTC(), nil, "2026-03-03"},
		{midnight.UTC(), berlin, "2026-03-04"},
		{midnight.Add(time.Minute).UTC(), berlin, "2026-03-04"},
		{time.Date(2026, 3, 4, 23, 0, 0, 0, newYork), nil, "2026-03-04"},
		{time.Date(2026, 3, 4, 19, 0, 0, 0, newYork).UTC(), newYork, "2026-03-04"},
		{time.Date(2024, 3, 31, 1, 0, 0, 0, zone("Asia/Beirut")), nil, "2024-03-31"}, // that day had no midnight
		{time.Unix(-1, 0).UTC(), nil, "1969-12-31"},
		{time.Time{}, newYork, "0001-01-01"},
		{time.Time{}.In(newYork), nil, "0001-01-01"},
	} {
		got, err := readAll(t, Parquet[row](written(t, []row{{c.at}}, Zone(c.zone))), 9)
		if err != nil || len(got) != 1 || got[0].Day.Format(time.DateOnly) != c.want {
			t.Errorf("%v with the zone %v: %v, %v, want %s", c.at, c.zone, got, err, c.want)
		}
	}
}

func TestMicroseconds(t *testing.T) {
	type row struct {
		At     time.Time
		All    []*time.Time `parquet:",list"`
		ByName map[string]time.Time
		Local  time.Time `parquet:",timestamp(nanosecond:local),optional"`
		Millis time.Time `parquet:",timestamp(millisecond)"`
	}
	at := time.Date(2026, 12, 24, 1, 2, 3, 4_005_006, time.UTC)
	dir, cut := written(t, []row{{at, []*time.Time{&at}, map[string]time.Time{"a": at}, at, at}}, Microseconds()), at.Truncate(time.Microsecond)
	if text := schemaIn(t, dir).String(); strings.Contains(text, "NANOS") || strings.Count(text, "isAdjustedToUTC=false") != 1 {
		t.Error(text)
	}
	want := []row{{cut, []*time.Time{&cut}, map[string]time.Time{"a": cut}, cut, at.Truncate(time.Millisecond)}}
	if got, err := readAll(t, Parquet[row](dir), 9); err != nil || !cmp.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

// TestReplayRows: sections that the library has written, as released programs did, keep their
// columns. Those with the same columns share a file.
func TestReplayRows(t *testing.T) {
	type first struct {
		Amount float64              `parquet:"amount"`
		Shop   string               `parquet:"shop,dict"`
		Times  map[string]time.Time `parquet:"times"`
		Note   *string              `parquet:"note"`
	}
	type renamed first
	type second struct {
		Cents int64 `parquet:"amount,decimal(2:18)"`
	}
	v := first{12.5, "north", map[string]time.Time{"a": time.Unix(1, 2).UTC(), "b": time.Unix(3, 4).UTC()}, nil}
	var sections [3]bytes.Buffer
	zstd := parquet.Compression(&parquet.Zstd)
	for _, err := range []error{
		parquet.Write(&sections[0], []first{v, v}, zstd, parquet.MaxRowsPerRowGroup(1)),
		parquet.Write(&sections[1], []renamed{renamed(v)}, zstd), parquet.Write(&sections[2], []second{{1250}}, zstd),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	w := oneWriter(t, LineSink(dir)).(*writer[string])
	replay := replayRows(w.files)
	for i := range sections {
		if err := replay(sections[i].Bytes()); err != nil {
			t.Fatal(err)
		}
	}
	finish(t, w)
	names := visibleNames(t, dir)
	if len(names) != 2 {
		t.Fatalf("published %q, want a file for each schema", names)
	}
	if got, err := readAll(t, Parquet[first](filepath.Join(dir, names[0])), 9); err != nil || !cmp.Equal(got, []first{v, v, v}) {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := parquet.ReadFile[second](filepath.Join(dir, names[1])); err != nil || !cmp.Equal(got, []second{{1250}}) {
		t.Errorf("%v, %v", got, err)
	}
}

// noise returns text that can hardly be compressed.
func noise(rnd *rand.ChaCha8, size int) string {
	b := make([]byte, size*3/4)
	_, _ = rnd.Read(b) // it never fails
	return base64.StdEncoding.EncodeToString(b)
}

// liveBytes returns the size of the heap without garbage and without the contents of pools.
func liveBytes() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestParquetMemory: the row groups of all folders together have a limit in bytes.
func TestParquetMemory(t *testing.T) {
	testsize.Large(t)
	for _, folders := range []int64{1, 200} {
		dir, rnd, before := t.TempDir(), rand.NewChaCha8([32]byte{}), liveBytes()
		w := oneWriter(t, ParquetSink[sale](dir).In(func(s sale) string { return fmt.Sprint("n=", s.ID%folders) }))
		const rows = 6000
		for i := range int64(rows) {
			if err := w.Write(sale{ID: i, Item: noise(rnd, 24<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		// The library keeps about a MiB of buffers for each open file with such values.
		if kept := liveBytes() - before; kept > 2*rowGroupBytes+(folders-1)<<20 || w.(*parquetWriter[sale]).kept > rowGroupBytes {
			t.Errorf("%d folders: %d MB are in memory", folders, kept>>20)
		}
		finish(t, w)
		if got, err := readAll(t, Parquet[struct{ ID int64 }](dir), 1<<30); err != nil || len(got) != rows || len(visibleNames(t, dir)) != int(folders) {
			t.Errorf("%d rows in %d files, %v", len(got), len(visibleNames(t, dir)), err)
		}
	}
}

func TestEscapeFormulas(t *testing.T) {
	type fast struct {
		Text string  `csv:"=name"`
		N    float64 `csv:"n"`
	}
	type custom struct {
		Text string   `csv:"=name"`
		N    *big.Int `csv:"n"`
	}
	texts := []string{"=1+1", "+A1", "-1+1", "@SUM(A1,A2)", " =1", "\tx", "-12.5", "a=b"}
	const want = "'=name,n\n'=1+1,-1\n'+A1,-1\n'-1+1,-1\n\"'@SUM(A1,A2)\",-1\n' =1,-1\n'\tx,-1\n-12.5,-1\na=b,-1\n"
	if got := csvOf(t, texts, func(s string) fast { return fast{s, -1} }, EscapeFormulas()); got != want {
		t.Errorf("%q", got)
	}
	if got := csvOf(t, texts, func(s string) custom { return custom{s, big.NewInt(-1)} }, EscapeFormulas()); got != want {
		t.Errorf("with a marshaler: %q", got)
	}
	if got := csvOf(t, texts, func(s string) fast { return fast{s, -1} }); strings.Contains(got, "'") {
		t.Errorf("without the option: %q", got)
	}
}

// csvOf returns the file that a CSVSink writes for a row of each text.
func csvOf[T any](t *testing.T, texts []string, row func(string) T, opts ...SinkOption) string {
	t.Helper()
	dir := t.TempDir()
	w := oneWriter(t, CSVSink[T](dir, opts...))
	for _, text := range texts {
		if err := w.Write(row(text)); err != nil {
			t.Fatal(err)
		}
	}
	finish(t, w)
	b, err := os.ReadFile(filepath.Join(dir, visibleNames(t, dir)[0]))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
