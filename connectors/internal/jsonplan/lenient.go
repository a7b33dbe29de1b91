package jsonplan

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"math"
	"reflect"
	"strconv"
	"time"
	"unsafe"
)

// Lenient reads the spellings of times and integers that format.Lenient describes, for a plan and
// for the library. It is safe for concurrent use.
type Lenient struct {
	zone    *time.Location // of times without an offset
	options json.Options
}

// NewLenient returns a Lenient for which times without an offset are in zone.
func NewLenient(zone *time.Location) *Lenient {
	l := &Lenient{zone: zone}
	l.options = json.WithUnmarshalers(json.UnmarshalFromFunc(l.unmarshalValue))
	return l
}

// Unmarshal decodes b with the library. If l is nil, it accepts what json.Unmarshal accepts.
func (l *Lenient) Unmarshal(b []byte, v any) error {
	if l == nil {
		return json.Unmarshal(b, v, FixedZones)
	}
	return json.Unmarshal(b, v, l.options)
}

// unmarshalValue reads a time or an integer. It leaves other values to the library, and so the
// errors. The library calls it with a pointer to each value.
func (l *Lenient) unmarshalValue(d *jsontext.Decoder, target any) error {
	v := reflect.ValueOf(target).Elem()
	ok := false
	switch t := v.Type(); {
	case t == reflect.TypeFor[time.Time]() && d.PeekKind() == '"':
		if *target.(*time.Time), ok = l.time(peekText(d)); !ok {
			return unmarshalTime(d, target.(*time.Time))
		}
	case (v.CanInt() || v.CanUint()) && t != reflect.TypeFor[time.Duration]() && !reading.custom(t):
		quoted, _ := json.GetOption(d.Options(), json.StringifyNumbers)
		if kind := d.PeekKind(); kind == '0' && !quoted || kind == '"' && quoted {
			text := peekText(d)
			ok = isNumber(text) && storeWhole(v.Addr().UnsafePointer(), t.Size(), v.CanInt(), text)
		}
	}
	if !ok {
		return errors.ErrUnsupported
	}
	return d.SkipValue()
}

// numeral has the characters of numbers.
const numeral = "0123456789+-.eE"

func isNumber(text []byte) bool {
	return len(bytes.TrimLeft(text, numeral)) == 0 && jsontext.Value(text).IsValid()
}

// peekText returns the next number, or the content of the next string if that has no quote, and
// leaves the value unread. The buffer of json.Unmarshal has all of the input.
func peekText(d *jsontext.Decoder) []byte {
	b := bytes.TrimLeft(d.UnreadBuffer(), ",: \t\r\n")
	if len(b) == 0 || b[0] != '"' {
		return b[:len(b)-len(bytes.TrimLeft(b, numeral))]
	}
	text, err := jsontext.AppendUnquote(nil, b[:bytes.IndexByte(b[1:], '"')+2])
	if err != nil {
		return nil
	}
	return text
}

// storeWhole sets the integer of size bytes at p to a valid number. It reports false if that would
// change the number's value.
func storeWhole(p unsafe.Pointer, size uintptr, signed bool, number []byte) bool {
	number, negative := bytes.CutPrefix(number, []byte("-"))
	v, ok := whole(number)
	limit := ^uint64(0) >> (64 - 8*size)
	switch {
	case signed && negative:
		limit = limit/2 + 1
	case signed:
		limit /= 2
	case negative:
		limit = 0
	}
	if !ok || v > limit {
		return false
	}
	if negative {
		v = -v
	}
	store(p, size, v)
	return true
}

// whole returns the value of a valid number without a sign, if a uint64 holds it exactly. It works
// on the digits, because a float64 would round.
func whole(number []byte) (v uint64, ok bool) {
	var places int64 // digits before the point, after the exponent has moved it
	if e := bytes.IndexAny(number, "eE"); e >= 0 {
		places, _ = strconv.ParseInt(string(number[e+1:]), 10, 62) // out of range, it is the limit
		number = number[:e]
	}
	integral, _, _ := bytes.Cut(number, []byte("."))
	places += int64(len(integral))
	for _, c := range number {
		switch digit := uint64(c - '0'); {
		case c == '.', places <= 0 && digit == 0:
		case places <= 0, v > (math.MaxUint64-digit)/10:
			return 0, false
		default:
			v = v*10 + digit
			places--
		}
	}
	for ; places > 0 && v != 0; places-- {
		if v > math.MaxUint64/10 {
			return 0, false
		}
		v *= 10
	}
	return v, true
}

// time reads a time. It rewrites text as RFC 3339, so that scanner.time checks it.
func (l *Lenient) time(text []byte) (time.Time, bool) {
	const date, longest = len(time.DateOnly), len("2006-01-02 15:04:05.999999999 +07:00")
	if len(text) < date || len(text) > longest {
		return time.Time{}, false
	}
	var room [2*longest + padding + lookahead]byte
	b := append(room[:0], '"')
	b = append(b, text[:date]...)
	b = append(b, 'T')
	var offset []byte
	switch rest := text[date:]; {
	case len(rest) == 0:
		b = append(b, "00:00:00"...)
	case rest[0] == ' ' || rest[0] == 'T':
		offset = bytes.TrimLeft(rest[1:], "0123456789:.")
		clock := rest[1 : len(rest)-len(offset)]
		b = append(b, clock...)
		if len(clock) == len("15:04") {
			b = append(b, ":00"...)
		}
	default:
		return time.Time{}, false
	}
	b = append(appendOffset(b, offset), '"')
	s := scanner{in: room[:len(b)+padding], bad: len(b) + 1}
	t, end := s.time(0)
	if end != len(b) {
		return time.Time{}, false
	}
	if len(offset) == 0 && l.zone != time.UTC {
		year, month, day := t.Date()
		t = time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), l.zone)
	}
	return t, true
}

// appendOffset appends what follows the time of day as an offset of RFC 3339, or nothing if it is
// no offset. A missing offset becomes Z.
func appendOffset(b, text []byte) []byte {
	switch offset := bytes.TrimPrefix(text, []byte(" ")); {
	case len(text) == 0, string(offset) == "Z", string(offset) == "UTC":
		return append(b, 'Z')
	case len(offset) == 0, offset[0] != '+' && offset[0] != '-':
		return b
	case len(offset) == len("+07"):
		return append(append(b, offset...), ":00"...)
	case len(offset) == len("+0700"):
		return append(b, offset[0], offset[1], offset[2], ':', offset[3], offset[4])
	default:
		return append(b, offset...)
	}
}

// lenientInteger is like integer, with the spellings of s.lenient.
func (s *scanner) lenientInteger(n *node, p unsafe.Pointer, i int) int {
	next := s.integer(n, p, i)
	if c := s.in[next]; next != s.bad && c != '.' && c != 'e' && c != 'E' {
		return next
	}
	_, _, _, next = s.number(i)
	if next == s.bad || !storeWhole(p, n.size, n.kind == kindInt, s.in[i:next]) {
		return s.bad
	}
	return next
}

// lenientTime is like time, with the spellings of s.lenient.
func (s *scanner) lenientTime(i int) (time.Time, int) {
	if t, next := s.time(i); next != s.bad {
		return t, next
	}
	text, next := s.text(i)
	t, ok := s.lenient.time(text)
	if !ok {
		return t, s.bad
	}
	return t, next
}
