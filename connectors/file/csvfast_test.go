package file

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/operator"
)

// textFile is a file in memory.
type textFile struct{ *strings.Reader }

func (textFile) Close() error { return nil }

// openText opens text as a CSV file.
func openText[T any](text string, opts ...Option) (*csvRows[T], error) {
	config, size := CSV[T]("f", opts...).config, int64(len(text))
	c := &csvRows[T]{config: &config, tap: new(tap)}
	ranges := []fileRange{{path: "f", end: size, size: size, aligned: true, whole: true}}
	ctx := &operator.SourceContext{Runtime: &operator.Runtime{Context: context.Background()}}
	return c, c.open(&reading{c: ctx, ranges: ranges, f: textFile{strings.NewReader(text)}, length: size})
}

// csvTrace returns all that a reader of text shows: records, places and the error.
func csvTrace[T any](text string, fast bool, batch int, opts []Option) (trace []string) {
	c, err := openText[T](text, opts...)
	if !fast {
		c.plan = nil
	}
	var all []T
	for err == nil {
		dst, n := make([]T, batch), 0
		n, err = c.read(dst)
		all = append(all, dst[:n]...)
		trace = append(trace, fmt.Sprint(n, " rows to ", c.place()))
	}
	for _, v := range all { // at the end, to show strings that share the reader's buffers
		trace = append(trace, describeFields(reflect.ValueOf(v)))
	}
	return append(trace, err.Error())
}

// describeFields returns the fields of a struct as text, also those behind pointers.
func describeFields(v reflect.Value) (text string) {
	for _, f := range v.Fields() {
		if f.Kind() == reflect.Pointer && !f.IsNil() {
			f = f.Elem()
		}
		text += fmt.Sprintf("%#v ", f)
	}
	return text
}

func sameAsLibrary[T any](t *testing.T, text string, batch int, opts ...Option) {
	t.Helper()
	got, want := csvTrace[T](text, true, batch, opts), csvTrace[T](text, false, batch, opts)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%T from %.2000q:\n got %s\nwant %s", *new(T), text, got[i], want[i])
		}
	}
}

// keptText keeps the bytes that it is decoded from.
type keptText struct{ b []byte }

func (k *keptText) UnmarshalText(b []byte) error {
	if k.b = b; string(b) == "x" {
		return errors.New("no x")
	}
	return nil
}

// textLength has both methods for decoding, and one for encoding.
type textLength int

func (n *textLength) UnmarshalCSV(b []byte) error { *n = textLength(len(b)); return nil }
func (n *textLength) UnmarshalText([]byte) error  { return errors.New("UnmarshalCSV comes first") }
func (n textLength) MarshalCSV() ([]byte, error)  { return bytes.Repeat([]byte("x"), int(n&3)), nil }

// Records with the columns a, b and c, or some of them.
type (
	abc[A, B, C any] struct {
		A A `csv:"a"`
		B B `csv:"b"`
		C C `csv:"c"`
	}
	abcOptional[A, B, C any] struct {
		C C `csv:"c,omitempty"`
		B B `csv:",omitempty"`
		A A `csv:"a,omitempty"`
	}
	onlyA     struct{ A string }
	abcNested struct {
		Skipped int `csv:"-"`
		onlyA
		Inner struct {
			B time.Month
			C string
		} `csv:",inline"`
	}
	abcHidden struct {
		onlyA
		A, B string
	}
)

// csvReaders compare the fast path with the library, each for one type of record. kinds has a key
// of csvValues for each column.
var csvReaders = []struct {
	kinds string
	same  func(t *testing.T, text string, batch int, opts ...Option)
}{
	{"sss", sameAsLibrary[abc[string, string, *string]]},
	{"sit", sameAsLibrary[abc[string, int64, time.Time]]},
	{"fsb", sameAsLibrary[abc[float64, string, bool]]},
	{"iif", sameAsLibrary[abc[int8, uint16, float32]]},
	{"ift", sameAsLibrary[abc[*int32, *float64, *time.Time]]},
	{"sss", sameAsLibrary[abc[keptText, textLength, *keptText]]},
	{"ibt", sameAsLibrary[abcOptional[uint, bool, time.Time]]},
	{"sis", sameAsLibrary[abcNested]},
	{"sss", sameAsLibrary[abcHidden]},
	{"s", sameAsLibrary[onlyA]},
	{"sis", sameAsLibrary[onlyA]},
}

// csvValues has for each kind of column some usual values, and some that are rare or wrong.
var csvValues = map[byte][2][]string{
	's': {
		{"north", "order-17", "a,b;c", `5" disk`, "two\nlines", "1,2,3\r\n4,5,6\r\n", "\r", "", "é", " y", `"`, "and", strings.Repeat("long ", 7), strings.Repeat("longer ", 37)},
		{"a", "A", " a ", "b", "\ufeffa", "Title", " Title", "\xe9", "\x00\xff", "x", " ", "\u00a0", `\.`, "\r\r\n", "\t"},
	},
	'i': {{"0", "7", "42", "127"}, {"", "-1", "+5", "-128", "128", "65536", "007", "1.0", "1e2", "1.000", "1,000", " 3", "1_0", "9223372036854775808", "\u22121", "-"}},
	'f': {{"0", "1", "12.5", "-0.25"}, {"", "1.250", "0.250", "1,5", "1.234,5", "1,234.5", "1 234", "1,250", "1,2,3", "NaN", "-Inf", "1e40", "1e400", "0x1p2", "-0", ".", "1.5 "}},
	'b': {{"true", "false"}, {"", "1", "F", "TRUE", "tRUE", "yes", " true"}},
	't': {
		{"2026-01-01T00:00:00Z", "2026-01-01T00:00:59.001Z", "2024-02-29T23:59:59.123456789Z", "2026-01-01T00:00:00+02:00"},
		{
			"", "2026-03-04", "2026-01-01 00:00:00Z", "2026-02-29T00:00:00Z", "2026-01-01T00:00:60Z", "2026-01-01T00:00:00,5Z", "2026-01-01T00:00:00.Z",
			"2026-01-01T00:00:00.1234567891Z", "0000-01-01T00:00:00Z", "2026-01-01T0:00:00Z", "2026-01-01T00:00:00", "2026-01-01T00:00:0xZ", "2026-01-01T00:00:00z",
		},
	},
}

func pickOne[T any](rnd *rand.Rand, from ...T) T { return from[rnd.IntN(len(from))] }

// randomCSV returns a file with the given kinds of columns, and the options to read it. About one
// of rare values and rows is unusual.
func randomCSV(rnd *rand.Rand, kinds string, rows, rare int) (string, []Option) {
	comma, end := pickOne(rnd, ",", ",", ";", "\t", "§"), pickOne(rnd, "\n", "\n", "\r\n", "\r")
	opts := []Option{Separator([]rune(comma)[0])}
	opts = append(opts, pickOne(rnd, nil, nil, nil, []Option{Decimal(',')}, []Option{Decimal('.')}, []Option{Encoding("bytes")})...)
	names := []string{"a", "b", "c"}[:len(kinds)]
	header, title := strings.Join(names, comma)+end, "Title"+strings.Repeat(comma+"x y", pickOne(rnd, 0, len(kinds)-1))+end
	b := []byte(pickOne(rnd, "", "", byteOrderMark))
	if rnd.IntN(3) == 0 {
		b, opts = append(b, title...), append(opts, SkipLines(1))
	}
	if rnd.IntN(4) == 0 {
		opts = append(opts, Columns(names...))
	} else {
		b = append(b, header...)
	}
	quoteAll := rnd.IntN(4) == 0
	for range rows {
		from := len(b)
		for i := range len(kinds) {
			v := pickOne(rnd, csvValues[kinds[i]][0]...)
			if rnd.IntN(rare) == 0 {
				v = pickOne(rnd, csvValues[kinds[i]][1]...)
			}
			if quoteAll || strings.ContainsAny(v, "\"\r\n"+comma) {
				v = `"` + strings.ReplaceAll(v, `"`, `""`) + `"`
			}
			b = append(append(b, v...), comma...)
		}
		b = append(b[:len(b)-len(comma)], end...)
		switch rnd.IntN(3 * rare) {
		case 0, 1:
			b = append(b, pickOne(rnd, header, strings.ToUpper(header), byteOrderMark+header, " "+header, title, " "+title, "\n", "\r\n", " "+end,
				strings.Repeat(comma, len(kinds)-1)+end, `""`+strings.Repeat(comma, len(kinds)-1)+end, "b"+comma+"a"+comma+"c"+end)...)
		case 2:
			at := from + rnd.IntN(len(b)-from)
			b = append(b[:at:at], pickOne(rnd, `"`, `""`, comma, "\r", "\n", " ", "")+string(b[at+rnd.IntN(2):])...)
		}
	}
	return string(b[:len(b)-rnd.IntN(2)]), opts
}

// TestCSVFastPath: with and without the fast path, a reader returns the same records, places and
// errors.
func TestCSVFastPath(t *testing.T) {
	for seed := range uint64(1000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		r := pickOne(rnd, csvReaders...)
		rows, rare := 20, pickOne(rnd, 4, 10, 40)
		if seed%500 == 0 { // the buffer ends within rows
			rows, rare = 12_000, 30_000
		}
		text, opts := randomCSV(rnd, r.kinds, rows, rare)
		r.same(t, text, pickOne(rnd, 1, 3, 100), opts...)
	}
}

// FuzzCSVFastPath is TestCSVFastPath for any text.
func FuzzCSVFastPath(f *testing.F) {
	for i, r := range csvReaders {
		text, _ := randomCSV(rand.New(rand.NewPCG(uint64(i), 0)), r.kinds, 5, 10)
		f.Add(text, uint8(i), uint8(i))
	}
	options := [][]Option{nil, {Decimal(',')}, {Decimal('.')}, {SkipLines(1)}, {Columns("a", "b", "c")}, {Columns("a", "b", "c"), SkipLines(1)}, {Separator(' ')}}
	f.Fuzz(func(t *testing.T, text string, reader, option uint8) {
		csvReaders[int(reader)%len(csvReaders)].same(t, text, 3, options[int(option)%len(options)]...)
	})
}

// TestCSVSpellings: values of each length, some with a wrong character, are decoded as by the
// library.
func TestCSVSpellings(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	for range 600 {
		number := fmt.Sprintf("%s%0*d", pickOne(rnd, "", "-"), rnd.IntN(18), rnd.Uint64()>>rnd.IntN(64))
		if rnd.IntN(4) == 0 {
			number = fmt.Sprint(pickOne(rnd, int64(1), -1)<<pickOne(rnd, 7, 8, 15, 16, 31, 32) + rnd.Int64N(3) - 1)
		}
		row := []byte(number + "," + pickOne(rnd, "true", "false"))
		if rnd.IntN(3) == 0 {
			row[rnd.IntN(len(row))] = pickOne(rnd, []byte("/:-+ e\xb1")...)
		}
		text := "a,b,c\n1,true,first\n" + string(row) + ",x\n2,false,last\n"
		sameAsLibrary[abc[int64, bool, string]](t, text, 3)
		sameAsLibrary[abc[uint64, bool, string]](t, text, 3)
		sameAsLibrary[abc[int32, bool, string]](t, text, 3)
		sameAsLibrary[abc[uint16, bool, string]](t, text, 3)
		sameAsLibrary[abc[int8, bool, string]](t, text, 3)
	}
}

// TestRowEnds: wherever reads end, exactly the carriage returns that end a row alone are replaced.
func TestRowEnds(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	for range 1000 {
		var text string
		for range rnd.IntN(60) {
			text += pickOne(rnd, `"`, "\r\n", "\n", "some text", pickOne(rnd, "\r", "x", "y"))
		}
		want, quoted := []byte(text), false
		for i, c := range want {
			quoted = quoted != (c == '"')
			if c == '\r' && !quoted && !strings.HasPrefix(text[i:], "\r\n") {
				want[i] = '\n'
			}
		}
		e := &rowEnds{r: bufio.NewReader(strings.NewReader(text)), left: -1}
		var got []byte
		for err := error(nil); err == nil; {
			b, n := make([]byte, 1+rnd.IntN(100)), 0
			n, err = e.Read(b)
			got = append(got, b[:n]...)
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("%q became %q, want %q", text, got, want)
		}
	}
}

// TestParseUTC: utcParser returns what package time does, or leaves the text to it.
func TestParseUTC(t *testing.T) {
	rnd, parsed := rand.New(rand.NewPCG(1, 0)), 0
	var p utcParser
	var year, day int
	for range 100_000 {
		if rnd.IntN(3) == 0 { // otherwise the parser may know the date
			year, day = rnd.IntN(10_000), 1+rnd.IntN(366)
		}
		at := time.Date(year, 1, day, 0, 0, rnd.IntN(24*60*60), rnd.IntN(1e9), time.UTC)
		text := at.AppendFormat(nil, "2006-01-02T15:04:05"+".0000000000"[:rnd.IntN(12)]+"Z")
		text[rnd.IntN(len(text))] = pickOne(rnd, []byte("0123456789/:.-Z")...)
		if seconds, ns, ok := p.parse(text); ok {
			got := time.Unix(seconds, ns).UTC()
			parsed++
			if err := at.UnmarshalText(text); err != nil || got != at {
				t.Fatalf("%s is %v, want %v, %v", text, got, at, err)
			}
		}
	}
	if parsed < 10_000 {
		t.Errorf("only %d times were parsed", parsed)
	}
}

// sameRow fails unless the fast path and the library encode v alike.
func sameRow[T any](t *testing.T, v T, comma rune) {
	t.Helper()
	library := newCSVEncoder[T](comma)
	library.fields = nil
	want, wantErr := library.appendRow([]byte("before"), v)
	got, err := newCSVEncoder[T](comma).appendRow([]byte("before"), v)
	if !bytes.Equal(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
		t.Fatalf("%#v: %q, %v; want %q, %v", v, got, err, want, wantErr)
	}
}

func sameRows(t *testing.T, s string, n int64, x float64, comma rune) {
	t.Helper()
	at := time.Unix(n, int64(len(s))*1000).In(time.FixedZone("", len(s)%3*1800))
	sameRow(t, onlyA{s}, comma)
	sameRow(t, abc[string, *string, string]{"", nil, s}, comma)
	sameRow(t, abc[int64, float64, time.Time]{n, x, at}, comma)
	sameRow(t, abc[int8, uint16, float32]{int8(n), uint16(n), float32(x)}, comma)
	sameRow(t, abc[bool, textLength, *time.Time]{n > 0, textLength(n), nil}, comma)
	sameRow(t, abcOptional[int32, float64, bool]{n > 0, x, int32(n)}, comma)
	sameRow(t, abcOptional[uint64, float32, time.Time]{at, float32(x), uint64(n)}, comma)
	sameRow(t, abcOptional[*int64, *string, *time.Time]{&at, &s, &n}, comma)
	sameRow(t, abcNested{Skipped: 1, onlyA: onlyA{s}}, comma)
	sameRow(t, abcHidden{onlyA{"hidden"}, s, s}, comma)
}

// TestCSVSinkFastPath: with and without the fast path, a sink writes the same rows and returns the
// same errors.
func TestCSVSinkFastPath(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	for range 500 {
		s := pickOne(rnd, csvValues['s'][rnd.IntN(2)]...) + pickOne(rnd, "", "", "a long text without quotes", "a long text|with a bar")
		n := pickOne(rnd, 0, -1, 200, math.MinInt64, rnd.Int64N(1<<32), rnd.Int64())
		x := pickOne(rnd, 0, math.Copysign(0, -1), 0.1, 1e21, math.NaN(), math.Inf(-1), rnd.NormFloat64())
		sameRows(t, s, n, x, pickOne(rnd, ',', ',', ';', '\t', '|', '.', '§'))
	}
}

// FuzzCSVSinkFastPath is TestCSVSinkFastPath for any values.
func FuzzCSVSinkFastPath(f *testing.F) {
	f.Add(`a "b"`, int64(1), 0.5, ',')
	f.Fuzz(sameRows)
}

// csvOrder is a record of a usual size.
type csvOrder struct {
	ID, Customer, Country string
	Cents                 int64
	At                    time.Time
	Channel, Agent        string
	Gift                  bool
}

// csvOrders returns a file of n orders, with quote around its strings.
func csvOrders(n int, quote, end string) string {
	b, rnd := []byte("id,customer,country,cents,at,channel,agent,gift"+end), rand.New(rand.NewPCG(1, 0))
	layout := strings.ReplaceAll("'order-%011d','customer-%d','BR',%d,%s,'%s','Mozilla/5.0 (X11; Linux x86_64) build %d',%t", "'", quote) + end
	for i := range n {
		at := time.UnixMilli(1767225600_000 + int64(i/2)).UTC().Format("2006-01-02T15:04:05.000Z")
		b = fmt.Appendf(b, layout, rnd.Int64N(1e11), rnd.IntN(200_000), rnd.IntN(100_000), at, pickOne(rnd, "web", "shop"), rnd.IntN(200), rnd.IntN(10) == 0)
	}
	return string(b)
}

// TestCSVAllocations: ordinary rows take the fast paths. Several rows share a block for their
// strings, and writing allocates nothing.
func TestCSVAllocations(t *testing.T) {
	var row [1]csvOrder
	for _, text := range []string{csvOrders(200, "", "\n"), strings.ReplaceAll(csvOrders(200, `"`, "\r\n"), "X11", "\"\"X\"\",\r\n")} {
		c, err := openText[csvOrder](text)
		if err != nil {
			t.Fatal(err)
		}
		if n := testing.AllocsPerRun(100, func() { _, err = c.read(row[:]) }); n != 0 || err != nil {
			t.Errorf("%v allocations to read a row of %.200q, %v", n, text, err)
		}
	}
	e, buf := newCSVEncoder[csvOrder](','), make([]byte, 0, 1000)
	if n := testing.AllocsPerRun(100, func() { _, _ = e.appendRow(buf, row[0]) }); n != 0 {
		t.Errorf("%v allocations to write a row", n)
	}
}

// BenchmarkCSV reads and writes one order in each iteration.
func BenchmarkCSV(b *testing.B) {
	plain, dst := csvOrders(50_000, "", "\n"), make([]csvOrder, 256)
	read := func(text string, fast bool) func(*testing.B) {
		return func(b *testing.B) {
			for rows := 0; rows < b.N; {
				c, err := openText[csvOrder](text)
				if !fast {
					c.plan = nil
				}
				for n := 0; err == nil && rows < b.N; rows += n {
					clear(dst)
					n, err = c.read(dst)
				}
				if err != nil && !errors.Is(err, io.EOF) {
					b.Fatal(err)
				}
			}
		}
	}
	write := func(fast bool) func(*testing.B) {
		return func(b *testing.B) {
			e, buf := newCSVEncoder[csvOrder](','), make([]byte, 0, 1000)
			if !fast {
				e.fields = nil
			}
			v := csvOrder{"order-19076358352", "customer-15569", "US", 15569, time.UnixMilli(1767225600_001).UTC(), "shop", "Mozilla/5.0 (X11; Linux x86_64) build 147", false}
			for b.Loop() {
				if _, err := e.appendRow(buf, v); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
	b.Run("read", read(plain, true))
	b.Run("read-quoted", read(csvOrders(50_000, `"`, "\r\n"), true))
	b.Run("read-library", read(plain, false))
	b.Run("write", write(true))
	b.Run("write-library", write(false))
}
