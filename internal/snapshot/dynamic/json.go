package dynamic

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/zone"
)

// Number is a number as JSON writes it.
type Number string

// MarshalJSON returns the number without quotes.
func (n Number) MarshalJSON() ([]byte, error) { return []byte(n), nil }

// EncodeJSON returns the encoding of a JSON value in the layout of s. It is the inverse of
// codec.Schema.Show. All fields must be given, and a number that the layout can't hold is an error.
// Elements of lists that expire get the time now, in ms since 1970.
func EncodeJSON(s codec.Schema, text []byte, now int64) ([]byte, error) {
	v, err := new(JSONParser).Parse(text)
	if err != nil {
		return nil, err
	}
	e, err := NewEncoder(s)
	if err != nil {
		return nil, err
	}
	e.Now, e.Complete, e.Adapt = now, true, fromShown
	return e.Append(nil, v)
}

// fromShown is Coerce for the forms in which codec.Schema.Show writes bytes.
func fromShown(l *layout.Type, v any) any {
	s, ok := v.(string)
	if l.Marshalled() {
		if s, ok = strings.CutPrefix(s, "0x"); !ok {
			return Raw{Reason: fmt.Errorf("only the program can encode %s as a %s: give the bytes of its method for marshalling in hexadecimal "+
				"after 0x, as they are shown, or change the value in Go with package savepoint", Quote(v), l.Name)}
		}
	}
	if !ok {
		return Coerce(l, v)
	}
	if l.Text == "bytes" {
		b, err := base64.StdEncoding.DecodeString(s)
		if err != nil {
			return Raw{Reason: fmt.Errorf("%s is not base64, in which bytes are written", Quote(s))}
		}
		return b
	}
	switch b, err := hex.DecodeString(s); {
	case err != nil:
	case l.Kind == layout.Array:
		return b
	case l.Kind == layout.Named:
		return Encoded{Layout: l.Text, Bytes: append(binary.AppendUvarint(nil, uint64(len(b))), b...)}
	case l.Kind == layout.Proto:
		return Encoded{Layout: l.Text, Bytes: append(binary.AppendUvarint([]byte{1}, uint64(len(b))), b...)}
	}
	return Coerce(l, v)
}

// JSONParser parses JSON. Its zero value is ready for use by one goroutine.
type JSONParser struct {
	d     jsontext.Decoder
	in    bytes.Buffer
	names map[string]*Names // by the fields, each behind its length
}

// Parse returns the one value in text: nil, a bool, Number, string, []any or Struct. Invalid UTF-8
// and an object with the same name twice are errors.
func (p *JSONParser) Parse(text []byte) (any, error) {
	p.in = *bytes.NewBuffer(text)
	p.d.Reset(&p.in)
	v, err := p.value()
	if err == nil {
		if _, err = p.d.ReadToken(); err == io.EOF {
			return v, nil
		} else if err == nil {
			err = errors.New("more follows after the first value")
		}
	}
	return nil, fmt.Errorf("it is not JSON: %s", strings.TrimPrefix(err.Error(), "jsontext: "))
}

func (p *JSONParser) value() (any, error) {
	t, err := p.d.ReadToken()
	if err != nil {
		return nil, err
	}
	switch t.Kind() {
	case 'n':
		return nil, nil
	case 't', 'f':
		return t.Bool(), nil
	case '"':
		return t.String(), nil
	case '0':
		return Number(t.String()), nil
	}
	object, all := t.Kind() == '{', []any{}
	var fields []string
	var id []byte
	for k := p.d.PeekKind(); k != ']' && k != '}'; k = p.d.PeekKind() {
		if object {
			if t, err = p.d.ReadToken(); err != nil {
				return nil, err
			}
			name := t.String()
			fields, id = append(fields, name), append(binary.AppendUvarint(id, uint64(len(name))), name...)
		}
		v, err := p.value()
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	if _, err = p.d.ReadToken(); !object {
		return all, err
	}
	names := p.names[string(id)]
	if names == nil {
		if p.names == nil || len(p.names) >= maxMatches {
			p.names = map[string]*Names{}
		}
		names = &Names{Type: "an object", Fields: fields}
		p.names[string(id)] = names
	}
	return Struct{Names: names, Values: all}, err
}

// Coerce is an Encoder.Adapt for values from JSON and from tables, which have fewer types than
// layouts have. It returns v itself if it knows no conversion to l.
func Coerce(l *layout.Type, v any) any {
	switch l.Kind {
	case layout.Int, layout.Uint:
		return coerceInt(v)
	case layout.Float:
		return coerceFloat(v, 8*l.Size)
	case layout.Time:
		if s, ok := v.(string); ok {
			if t, _, ok := ParseTime(s); ok {
				return t
			}
		}
	case layout.Map:
		return coerceMap(l, v)
	}
	return v
}

// coerceInt refuses floating-point numbers that are so large that neighboring integers have the same
// one. A tool that has turned integers into them may have rounded.
func coerceInt(v any) any {
	f, limit := 0.0, float64(1<<53)
	switch x := v.(type) {
	case Number:
		if i, err := strconv.ParseInt(string(x), 10, 64); err == nil {
			return i
		}
		d, ok := x.decimal()
		if f, _ = strconv.ParseFloat(string(x), 64); !ok {
			return v
		} else if math.Abs(f) < limit || !strings.ContainsAny(string(x), ".eE") {
			return d
		}
	case float64:
		f = x
	case float32:
		f, limit = float64(x), 1<<24
	default:
		return v
	}
	if f != math.Trunc(f) {
		return v
	} else if math.Abs(f) >= limit {
		return Raw{Reason: fmt.Errorf("%s is a floating-point number, which may have been rounded at that size: write it as an integer", Quote(v))}
	}
	return int64(f)
}

// coerceFloat takes the nearest float for a decimal number, such as 0.1, if that keeps all its digits.
func coerceFloat(v any, bits int) any {
	var text Number
	switch x := v.(type) {
	case Number:
		text = x
	case Decimal:
		text = Number(x.String())
	case float64:
		if bits == 64 || float64(float32(x)) == x || math.IsNaN(x) {
			return v
		}
		text = Number(strconv.FormatFloat(x, 'g', -1, 64))
	case string:
		if f, err := strconv.ParseFloat(x, 64); err == nil && (math.IsNaN(f) || math.IsInf(f, 0)) {
			return f
		}
		return v
	default:
		return v
	}
	f, err := strconv.ParseFloat(string(text), bits)
	if err != nil {
		return v
	}
	want := text.digits()
	for _, precision := range []int{-1, len(want) - 1} {
		if Number(strconv.FormatFloat(f, 'e', precision, bits)).digits() == want {
			return f
		}
	}
	return v
}

// digits returns the significant digits of n.
func (n Number) digits() string {
	s := string(n)
	if i := strings.IndexAny(s, "eE"); i >= 0 {
		s = s[:i]
	}
	return strings.Trim(strings.Replace(s, ".", "", 1), "-0")
}

// decimal returns the value of n, unless it is too long to compute with.
func (n Number) decimal() (Decimal, bool) {
	mantissa, power, has := strings.Cut(strings.ToLower(string(n)), "e")
	exponent, err := strconv.ParseInt(power, 10, 16)
	if has && err != nil || len(mantissa) > maxPlainScale {
		return Decimal{}, false
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	i, ok := new(big.Int).SetString(whole+fraction, 10)
	return Decimal{i, int32(len(fraction)) - int32(exponent)}, ok
}

// coerceMap takes an object, whose names are JSON unless the keys are text, or a list of pairs.
func coerceMap(l *layout.Type, v any) any {
	m := Map{}
	switch x := v.(type) {
	case Struct:
		for i, name := range x.Names.Fields {
			var key any = name
			if l.Key.Kind != layout.String && (l.Key.Kind != layout.Array || l.Key.Elem.Text != "uint8") {
				if parsed, err := new(JSONParser).Parse([]byte(name)); err == nil {
					key = parsed
				}
			}
			m = append(m, Pair{Key: key, Value: x.Values[i]})
		}
	case []any:
		if l.Elem.Text == "struct{}" {
			return Set(x)
		}
		for _, e := range x {
			pair, _ := e.([]any)
			if s, ok := e.(Struct); ok && len(s.Values) == 2 {
				if k, v := IndexOf("key", s.Names.Fields), IndexOf("value", s.Names.Fields); k >= 0 && v >= 0 {
					pair = []any{s.Values[k], s.Values[v]}
				}
			}
			if len(pair) != 2 {
				return v
			}
			m = append(m, Pair{Key: pair[0], Value: pair[1]})
		}
	default:
		return v
	}
	return m
}

// ParseTime parses a time in the form of RFC 3339 or of SQL, or a date. Without a zone it is in
// UTC. A location may follow; see CutLocation. digits is the number of digits that are written for
// fractions of a second.
func ParseTime(s string) (t time.Time, digits int, ok bool) {
	s, loc := CutLocation(s)
	if i := strings.IndexAny(s, ".,"); i >= 0 {
		digits = len(s) - i - 1 - len(strings.TrimLeft(s[i+1:], "0123456789"))
	}
	s = strings.Replace(s, " ", "T", 1)
	for _, form := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04:05Z07", time.DateOnly} {
		// time.Parse would return the local zone for this host's offset.
		if t, err := time.ParseInLocation(form, s, cmp.Or(loc, time.UTC)); err == nil {
			return t.In(cmp.Or(loc, t.Location())), digits, digits <= 9
		}
	}
	return t, 0, false
}

// CutLocation removes a location in brackets from the end of a time, as in RFC 9557:
// 2026-03-01T23:30:00Z[Europe/Berlin]. loc is nil if there is no valid one.
func CutLocation(s string) (rest string, loc *time.Location) {
	rest, text, _ := strings.Cut(s, "[")
	if text, closed := strings.CutSuffix(text, "]"); closed {
		if loc, err := zone.Parse(text); err == nil {
			return rest, loc
		}
	}
	return s, nil
}
