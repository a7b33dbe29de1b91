package tables

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/zone"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// leaf summarizes the values seen in a scalar field. The summary determines the field's type in the
// file, because no single type can hold all strings or all times.
type leaf struct {
	path   string
	binary bool // some string is not UTF-8
	// For times:
	digits int  // the most digits of a fraction of a second: 0, 3, 6 or 9
	far    bool // some time does not fit into an int64 of nanoseconds
	noDate bool // some time is outside of the years 1 to 9999
	seen   bool // at least one time was read; set only by an import
	// zone is the location of all times but the zero time, as text; nil if there was no such time.
	zone  *string
	mixed bool // the times have several locations, so each is written with its own
}

// form is the representation of a leaf in a file, for layouts that have more than one.
type form uint8

const (
	usual    form = iota
	asBytes       // a string
	asNumber      // a time in ms
	asMicros      // a time; usually it has nanoseconds
	asText        // a time
	withZone      // a time as text, followed by its location
)

func (f *leaf) form(l *layout.Type) form {
	switch {
	case f.binary:
		return asBytes
	case l.Text == millisText && f.noDate:
		return asNumber
	case f.mixed:
		return withZone
	case l.Kind != layout.Time || !f.far:
		return usual
	case f.digits <= 6 && !f.noDate:
		return asMicros
	}
	return asText
}

// firstDate and endOfDates bound the years 1 to 9999, in seconds since 1970. maxNanoSeconds is the
// largest number of seconds that is written as an int64 of nanoseconds. It leaves a margin, because
// DuckDB and pandas reserve the extreme values for infinity and null.
const (
	firstDate, endOfDates = -62135596800, 253402300800
	maxNanoSeconds        = math.MaxInt64/1_000_000_000 - 2
)

// note records a decoded value, and reports whether the form has changed.
func (f *leaf) note(l *layout.Type, v any) bool {
	was := f.form(l)
	switch v := v.(type) {
	case string:
		f.binary = f.binary || !utf8.ValidString(v)
	case int64:
		f.noDate = f.noDate || v < firstDate*1000 || v >= endOfDates*1000
		if v%1000 != 0 {
			f.digits = 3
		}
	case time.Time:
		if in := zoneOf(v); in != "" || !v.IsZero() {
			if f.zone == nil {
				f.zone = new(in)
			}
			f.mixed = f.mixed || in != *f.zone || v.IsZero()
		}
		s, digits := v.Unix(), 0
		for ns := v.Nanosecond(); ns != 0; ns = ns % 1e6 * 1000 {
			digits += 3
		}
		f.digits, f.far, f.noDate = max(f.digits, digits), f.far || s < -maxNanoSeconds || s > maxNanoSeconds, f.noDate || s < firstDate || s >= endOfDates
	}
	return f.form(l) != was
}

// zoneOf returns the location of a decoded time as text.
func zoneOf(t time.Time) string {
	z, _ := zone.Of(t) // it was encoded before
	return z.String()
}

// decoder decodes cells. A cell is a result of layout.Decode, except that a struct is a []any of its
// fields.
type decoder struct {
	leaves  map[*layout.Type]*leaf  // nil: values are not noted
	changed bool                    // the form of a leaf has changed
	lists   map[*layout.Type]string // as table.lists
	nulls   []string                // as Table.Nulls; paths are added

	rest []byte
	key  bool  // rest has the encoding of keys
	err  error // the first error
}

// maxNothings limits the length of a list of zero-size values.
const maxNothings = layout.MaxEmpty

func (d *decoder) decode(l *layout.Type) any {
	v, n, err := layout.Decode(l, d.rest, d.key, d.cell)
	if d.rest = d.rest[n:]; d.err == nil {
		d.err = err
	}
	return v
}

// cell renders a decoded value as a cell, and notes it if its leaf has more than one form.
func (d *decoder) cell(l *layout.Type, v any) any {
	if n, isNil := layout.Length(v); n == 0 && !isNil && !d.key {
		if path, ok := d.lists[l]; ok && !slices.Contains(d.nulls, path) {
			d.nulls, d.changed = append(d.nulls, path), true
		}
	}
	switch {
	case l.Text == nothingText:
		return true
	case l.Kind == layout.Struct:
		return v.(dynamic.Struct).Values
	case d.leaves != nil && (l.Kind == layout.Time || l.Text == "string" || l.Text == millisText):
		d.changed = d.leaves[l].note(l, v) || d.changed
	}
	return v
}

// appendTime appends t with nine fractional digits, so that the texts sort chronologically. A time
// outside of the years 1 to 9999 is written as @SECONDS+NANOSECONDS since 1970.
func appendTime(dst []byte, t time.Time, f form) []byte {
	if s := t.Unix(); s < firstDate || s >= endOfDates {
		dst = fmt.Appendf(dst, "@%d+%d", s, t.Nanosecond())
	} else {
		dst = t.UTC().AppendFormat(dst, "2006-01-02T15:04:05.000000000Z")
	}
	if f == withZone && t.Location() != time.UTC {
		dst = fmt.Appendf(dst, "[%s]", zoneOf(t))
	}
	return dst
}

// stamp is a time that was read from a file, with the number of fractional digits of its type.
type stamp struct {
	time.Time
	digits int
}

// zonedColumn is the time.Location that marks the stamps from a Parquet column with a time zone.
var zonedColumn = time.FixedZone("UTC", 0)

// errZoned refuses a time with a zone. As soon as an expression mixes a column with a TIMESTAMPTZ
// such as now(), DuckDB interprets all times in that column as local times.
var errZoned = errors.New("the time has a zone, but those of an export are in UTC without one, so the column may have been shifted: " +
	"write times in UTC; in DuckDB, begin again with SET TimeZone = 'UTC', and cast the column to TIMESTAMP or TIMESTAMP_NS")

// looksEscaped reports whether s contains an escape sequence and could be the output of
// appendEscaped.
func looksEscaped(s string) bool {
	if !strings.Contains(s, `\x`) {
		return false
	}
	b, ok := unescape(s).([]byte)
	return ok && string(appendEscaped(nil, b)) == s
}

// located is a stamp whose text names its location.
type located struct{ stamp }

// parseStamp returns the time in a text as a stamp or a located.
func parseStamp(text string) (_ any, ok bool) {
	var s stamp
	rest, loc := dynamic.CutLocation(text)
	if number, far := strings.CutPrefix(rest, "@"); far {
		whole, fraction, _ := strings.Cut(number, "+")
		seconds, err := strconv.ParseInt(whole, 10, 64)
		ns, errNs := strconv.ParseUint(fraction, 10, 32)
		s, ok = stamp{time.Unix(seconds, int64(ns)).In(cmp.Or(loc, time.UTC)), 9}, err == nil && errNs == nil && ns < 1e9
	} else {
		s.Time, s.digits, ok = dynamic.ParseTime(text)
		s.digits = (s.digits + 2) / 3 * 3
	}
	if loc != nil {
		return located{s}, ok
	}
	return s, ok
}

// appendEscaped appends b in the text form that DuckDB uses to cast between BLOB and VARCHAR.
// Unlike base64, this form keeps its meaning when DuckDB converts a table between Parquet and JSON
// lines.
func appendEscaped(dst, b []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range b {
		if c < ' ' || c > '~' || c == '\\' || c == '\'' || c == '"' {
			dst = append(dst, '\\', 'x', digits[c>>4], digits[c&15])
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

// unescape is the inverse of appendEscaped. It returns a []byte or a dynamic.Raw.
func unescape(s string) any {
	b := make([]byte, 0, len(s))
	for rest := s; ; rest = rest[3:] {
		plain, after, found := strings.Cut(rest, `\`)
		if b, rest = append(b, plain...), after; !found {
			return b
		}
		err := hex.ErrLength
		if len(rest) >= 3 && rest[0] == 'x' {
			b, err = hex.AppendDecode(b, []byte(rest[1:3]))
		}
		if err != nil {
			return dynamic.Raw{Reason: fmt.Errorf(`%s is for bytes, so each \ must begin a byte such as \x5C`, dynamic.Quote(s))}
		}
	}
}

// locate returns an imported time in the location of its column. f may be nil.
func (f *leaf) locate(t time.Time) any {
	switch {
	case f != nil && f.zone != nil && !t.IsZero():
		loc, err := zone.Parse(*f.zone)
		if err != nil {
			return dynamic.Raw{Reason: fmt.Errorf("%s: %w", manifestFile, err)}
		}
		return t.In(loc)
	case t.Location() == zonedColumn:
		return t.UTC()
	}
	return t
}

// adapt is the dynamic.Encoder.Adapt of an import.
func (t *table) adapt(l *layout.Type, v any) any {
	switch x := v.(type) {
	case bool:
		if l.Text == nothingText && x {
			return dynamic.Zero{}
		}
	case string:
		if l.Text == "bytes" || l.Kind == layout.Array || l.Text == "string" && t.leaves[l].binary {
			return unescape(x)
		} else if l.Text == "string" && t.unlisted && looksEscaped(x) {
			return dynamic.Raw{Reason: fmt.Errorf("only the %s of an export tells whether %s is text or stands for bytes: "+
				"put the file back into its export, or make the column a BLOB in Parquet", manifestFile, dynamic.Quote(x))}
		} else if l.Kind != layout.Time && l.Text != millisText {
			break
		}
		if s, ok := parseStamp(x); ok {
			return t.adapt(l, s)
		}
	case dynamic.Decimal:
		if l.Kind == layout.String && x.Scale == 0 { // as for other integers
			return dynamic.Raw{Reason: fmt.Errorf("%v does not fit into %s", x, l.Text)}
		}
	case located:
		adapted := t.adapt(l, stamp{x.UTC(), x.digits})
		if _, isTime := adapted.(time.Time); isTime {
			return x.Time
		}
		return adapted
	case stamp:
		if l.Kind == layout.Pointer || l.Kind == layout.Dated {
			return v
		} else if _, offset := x.Zone(); t.zoneless && (offset != 0 || x.Location() == zonedColumn) {
			return dynamic.Raw{Reason: errZoned}
		} else if f := t.leaves[l]; f != nil {
			f.seen, f.digits = true, max(f.digits, x.digits)
		}
		if l.Text == millisText && x.Nanosecond()%1e6 != 0 {
			return dynamic.Raw{Reason: errors.New("the time is finer than a millisecond: cut it, in DuckDB with date_trunc('millisecond', …)")}
		} else if l.Text == millisText && time.UnixMilli(x.UnixMilli()).Equal(x.Time) {
			return x.UnixMilli()
		}
		return t.leaves[l].locate(x.Time)
	case dynamic.Raw:
		return v
	}
	if l.Text == millisText && !t.leaves[l].noDate { // a number may count seconds, ms or ns
		return dynamic.Raw{Reason: fmt.Errorf("%s is not a time, and a number has no unit: write a TIMESTAMP or RFC 3339; "+
			"in DuckDB, epoch_ms(N) converts milliseconds", dynamic.Quote(v))}
	}
	return dynamic.Coerce(l, v)
}
