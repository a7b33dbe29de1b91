package csvindex

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// row is what is known about a row.
type row struct {
	values     []string
	end, lines int // counted from the beginning of the text
}

// libraryRows returns the rows that an index of text must have, as package csv reads them.
func libraryRows(text []byte, comma byte, columns int) (rows []row) {
	for at := 0; ; at = rows[len(rows)-1].end {
		values, length := []string{""}, bytes.IndexByte(text[at:], '\n')+1
		if line := string(text[at : at+length]); line != "\n" && line != "\r\n" { // the library skips those
			r := csv.NewReader(bytes.NewReader(text[at:]))
			r.Comma = rune(comma)
			var err error
			if values, err = r.Read(); err != nil {
				return rows
			}
			length = int(r.InputOffset())
		}
		end := at + length
		if len(values) != columns || text[end-1] != '\n' || loneReturn.Match(quotedText.ReplaceAll(text[at:end], []byte("x"))) {
			return rows
		}
		rows = append(rows, row{values, end, bytes.Count(text[:end], []byte("\n"))})
	}
}

var (
	quotedText   = regexp.MustCompile(`"[^"]*"`)
	skippedLines = regexp.MustCompile(`^([xy,\x00][^"\n]*\n)*`)
	loneReturn   = regexp.MustCompile(`\r[^\n]`)
)

// indexedRows returns the rows that x finds in text.
func indexedRows(x *Index, text []byte, comma byte, columns int) []row {
	rows := make([]row, x.Build(text, comma, columns))
	values := make([]Span, len(rows))
	for column := range columns {
		half := len(rows) / 2
		x.Column(values, 0, column)
		x.Column(values[half:], half, column) // unescaping twice must do no harm
		for i, v := range values {
			rows[i] = row{append(rows[i].values, string(v.Of(x.Text()))), x.Offset(i + 1), x.Lines(i + 1)}
		}
	}
	return rows
}

// check compares each version with the oracles, and returns the number of rows.
func check(t *testing.T, x *Index, text []byte, comma byte, columns int) int {
	t.Helper()
	before, want := bytes.Clone(text), libraryRows(text, comma, columns)
	summary := Summary{
		OddQuotes:  bytes.Count(text, []byte(`"`))%2 == 1,
		LoneReturn: loneReturn.Match(text),
		ASCII:      !slices.ContainsFunc(text, func(c byte) bool { return c > 127 }),
	}
	var first Set
	for _, c := range []byte("xyz,\"\x00\xac") {
		first.Put(c, true)
	}
	first.Put('z', false)
	same := func(a, b row) bool { return slices.Equal(a.values, b.values) && a.end == b.end && a.lines == b.lines }
	withEach(func(version string) {
		if got := indexedRows(x, text, comma, columns); !slices.EqualFunc(got, want, same) || !bytes.Equal(text, before) {
			t.Fatalf("%s, %d columns in %q:\n got %#v\nwant %#v", version, columns, before, got, want)
		}
		if got := Summarize(text); got != summary {
			t.Fatalf("%s, %q: %+v, want %+v", version, text, got, summary)
		}
		if got, want := SkipLines(text, &first), len(skippedLines.Find(text)); got != want {
			t.Fatalf("%s, %q: %d bytes are skipped, want %d", version, text, got, want)
		}
	})
	return len(want)
}

func pick[T any](rnd *rand.Rand, from ...T) T { return from[rnd.IntN(len(from))] }

// randomText returns well-formed rows, in which some bytes may be replaced.
func randomText(rnd *rand.Rand, comma byte, columns int) (text []byte) {
	parts := []string{"x", "", strings.Repeat("y", rnd.IntN(70)), "\xac\xa2\x8a\x8d", "\x00", "\"", string(comma), "\n", "\r\n", "\r"}
	parts = parts[rnd.IntN(2):pick(rnd, 2, 3, 5, 7, len(parts))]
	end, quoteAll := pick(rnd, "\n", "\r\n"), rnd.IntN(4) == 0
	for range rnd.IntN(pick(rnd, 5, 30, 150)) {
		for range columns {
			v := pick(rnd, parts...) + pick(rnd, parts...)
			if quoteAll || strings.ContainsAny(v, "\"\r\n"+string(comma)) {
				v = `"` + strings.ReplaceAll(v, `"`, `""`) + `"`
			}
			text = append(append(text, v...), comma)
		}
		text = append(text[:len(text)-1], end...)
	}
	for range min(len(text), rnd.IntN(3)) {
		text[rnd.IntN(len(text))] = pick(rnd, '"', '\r', '\n', comma, 'z')
	}
	return text[:len(text)-min(len(text), pick(rnd, 0, 1, 2, 40))]
}

// TestIndex checks that each version finds exactly the rows and values that package csv reads.
func TestIndex(t *testing.T) {
	var x Index
	rows := 0
	for seed := range uint64(3000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		comma, columns := pick[byte](rnd, ',', ';', '\t'), pick(rnd, 1, 2, 3, 9)
		rows += check(t, &x, randomText(rnd, comma, columns), comma, columns)
	}
	if rows < 30_000 {
		t.Errorf("only %d rows were compared", rows)
	}
}

// TestBlockBoundaries moves each short sequence of special characters across the end of a block.
func TestBlockBoundaries(t *testing.T) {
	const alphabet, length = "\",\r\nx", 5
	var x Index
	var extend func(text string)
	extend = func(text string) {
		for i := range len(alphabet) {
			if len(text) < length {
				extend(text + alphabet[i:i+1])
			}
		}
		for shift := range len(text) {
			first := strings.Repeat("x", blockSize-shift-2) + ",\n"
			check(t, &x, []byte(first+text+",x\n"), ',', 2)
		}
	}
	extend("")
}

// FuzzIndex is TestIndex for any text.
func FuzzIndex(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(randomText(rand.New(rand.NewPCG(seed, 0)), ',', int(seed%4+1)), uint8(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte, columns uint8) { check(t, new(Index), text, ',', int(columns%4+1)) })
}

// BenchmarkBuild indexes 100 rows of eight values in each iteration.
func BenchmarkBuild(b *testing.B) {
	for name, layout := range map[string]string{
		"unquoted": "order-%011d,customer-%d,BR,%d,2026-01-01T00:00:00.000Z,web,Mozilla/5.0 (X11; Linux x86_64) build 7,true\n",
		"quoted":   `"order-%011d","customer-%d","BR","%d","2026-01-01T00:00:00.000Z","web","Mozilla/5.0 (X11; Linux x86_64) build 7","true"` + "\r\n",
	} {
		var text []byte
		for i := range 100 {
			text = fmt.Appendf(text, layout, i, i*i*i, i*i)
		}
		withEach(func(version string) {
			b.Run(name+"/"+version, func(b *testing.B) {
				var x Index
				b.SetBytes(int64(len(text)))
				for b.Loop() {
					x.Build(text, ',', 8)
				}
			})
		})
	}
}
