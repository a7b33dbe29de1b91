package file

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
)

// writings returns the files that different programs write for the same text.
func writings(t *testing.T, text string) map[string][]byte {
	t.Helper()
	as := func(s string, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return []byte(s)
	}
	const little, big, mark, none = unicode.LittleEndian, unicode.BigEndian, unicode.UseBOM, unicode.IgnoreBOM
	return map[string][]byte{
		"UTF-8":                   []byte(text),
		"UTF-8 with a mark":       []byte(byteOrderMark + text),
		"UTF-16LE with a mark":    as(unicode.UTF16(little, mark).NewEncoder().String(text)),
		"UTF-16BE with a mark":    as(unicode.UTF16(big, mark).NewEncoder().String(text)),
		"UTF-16LE without a mark": as(unicode.UTF16(little, none).NewEncoder().String(text)),
		"UTF-16BE without a mark": as(unicode.UTF16(big, none).NewEncoder().String(text)),
		"UTF-32LE with a mark":    as(utf32.UTF32(utf32.LittleEndian, utf32.UseBOM).NewEncoder().String(text)),
	}
}

// numbered returns lines of different lengths. They contain the letter Ċ, which has the byte of a
// newline in UTF-16.
func numbered(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprint(i, strings.Repeat(" day", i%5), " Ċ 😀"))
	}
	return lines
}

// TestLinesInAnyCharset: the lines are the same in all charsets, with ranges, compression and
// restores.
func TestLinesInAnyCharset(t *testing.T) {
	testsize.Large(t)
	want := numbered(200)
	text := strings.Join(want, "\n")
	files := writings(t, text)
	files["UTF-8 with carriage returns"] = []byte(strings.ReplaceAll(text, "\n", "\r") + "\r")
	returns, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r"))
	if err != nil {
		t.Fatal(err)
	}
	files["UTF-16 with carriage returns"] = []byte(returns)
	for name, b := range files {
		dir := t.TempDir()
		write(t, filepath.Join(dir, "plain"), b)
		write(t, filepath.Join(dir, "packed.gz"), pack(t, Gzip, b))
		for _, file := range []string{"plain", "packed.gz"} {
			for _, size := range []int64{37, 1000, splitSize} {
				got, err := readAll(t, Lines(filepath.Join(dir, file), SplitSize(size)), 3)
				if slices.Sort(got); err != nil || !slices.Equal(got, slices.Sorted(slices.Values(want))) {
					t.Errorf("%s, %s in ranges of %d: %v, %d lines: %.300q", name, file, size, err, len(got), got)
				}
			}
		}
	}
}

// TestFirstBytes: the first bytes of a file determine its charset only if they are valid text in
// it.
func TestFirstBytes(t *testing.T) {
	for content, want := range map[string][]string{
		byteOrderMark:            nil,
		byteOrderMark + "a\n":    {"a"},
		byteOrderMark + "\n":     {""},
		"a\n" + byteOrderMark:    {"a", byteOrderMark},
		"\xff\xfea\x00\n\x00":    {"a"},
		"\xff\xfe":               nil,
		"\xff\xfe\x00\xdca\n":    {"\xff\xfe\x00\xdca"}, // half a character
		"caf\xe9\nna\xefve":      {"caf\xe9", "na\xefve"},
		"\x01\x00\x02\x00\n\x00": {"\x01\x00\x02\x00", "\x00"},
		"a\r\nb\rc\n":            {"a\r", "b\rc"},
		"50%\r100%\r":            {"50%", "100%"},
		"\r":                     {"\r"},
		"\x00\r\xff":             {"\x00\r\xff"},
	} {
		path := filepath.Join(t.TempDir(), "f")
		write(t, path, []byte(content))
		if got, err := readAll(t, Lines(path), 1); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v, want %q", content, got, err, want)
		}
	}
}

// TestPlacesOfBytes: a savepoint of an earlier release, which read UTF-16 as bytes, may point into
// the middle of a character.
func TestPlacesOfBytes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	content := []byte("\xff\xfea\x00\n\x00b\x00\n\x00c\x00")
	write(t, path, content)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	left := fileRange{path: path, next: 5, end: info.Size(), size: info.Size(), mtime: info.ModTime().UnixNano(), aligned: true}
	r := start(t, Lines(path), 1, 10, [][]byte{encodeSplit(nil)}, [][]byte{encodeSplit([]fileRange{left})})
	defer r.close()
	if got := r.finish(); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("%q", got)
	}
}

// TestEncoding: an encoding that a file does not show is set by an option, and the error without it
// names the option.
func TestEncoding(t *testing.T) {
	dir := t.TempDir()
	german, err := charmap.Windows1252.NewEncoder().String("name\nMüller\n")
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "a.csv"), []byte(german))
	write(t, filepath.Join(dir, "b.jsonl"), []byte("{\"Name\":\"M\xfcller\"}\n"))
	tokyo, err := japanese.ShiftJIS.NewEncoder().String("name\n表示\n") // the second byte of the first letter is a backslash
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "c.csv"), []byte(tokyo))
	type row struct {
		Name string `csv:"name"`
	}
	rows := func(file string, opts ...Option) ([]row, error) {
		return readAll(t, CSV[row](filepath.Join(dir, file), opts...), 1)
	}
	records := func(opts ...Option) ([]row, error) {
		return readAll(t, Records(format.JSON[row](), filepath.Join(dir, "b.jsonl"), opts...), 1)
	}
	latin := Encoding("windows-1252")
	if got, err := rows("a.csv", latin); err != nil || !slices.Equal(got, []row{{"Müller"}}) {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := rows("a.csv", Encoding("bytes")); err != nil || !slices.Equal(got, []row{{"M\xfcller"}}) {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := rows("c.csv", Encoding("shift_jis")); err != nil || !slices.Equal(got, []row{{"表示"}}) {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := records(latin); err != nil || !slices.Equal(got, []row{{"Müller"}}) {
		t.Errorf("%q, %v", got, err)
	}
	_, inCSV := rows("a.csv")
	_, inJSON := records()
	_, other := rows("a.csv", Encoding("shift_jis"))
	_, unknown := rows("a.csv", Encoding("latin-99"))
	for want, err := range map[string]error{
		`line 2: it is not read as CSV: column name: "M\xfcller" is not in UTF-8: name the encoding`: inCSV,
		"it is not in UTF-8: name its encoding":                                                      inJSON,
		"is not in the encoding that":                                                                other,
		`there is no encoding "latin-99"`:                                                            unknown,
	} {
		if err == nil || !operator.IsFatal(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

// TestGzipPadding: devices and archivers fill the last block of a gzip file with zeros.
func TestGzipPadding(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.gz")
	packed := pack(t, Gzip, []byte("a\nb\n"))
	write(t, path, append(packed, make([]byte, 700)...))
	if got, err := readAll(t, Lines(path), 1); err != nil || !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("%q, %v", got, err)
	}
	write(t, path, append(packed, "\x00\x00more"...))
	if _, err := readAll(t, Lines(path), 1); !operator.IsFatal(err) {
		t.Errorf("text after the last compressed part: error %v", err)
	}
}
