package file

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weirstream/weir/internal/base/userdata"
)

// This file has the shredders for single columns. Each refuses the values that would mean something
// else in its column, or that would make other programs refuse the file.

// firstTime and lastTime limit the column of a time.Time, which counts nanoseconds unless a tag
// says otherwise: it covers the years 1678 to 2262.
var firstTime, lastTime = time.Unix(0, math.MinInt64), time.Unix(0, math.MaxInt64)

// slot is a column, with the definition level of its values that are not null.
type slot struct{ column, def int }

func (c slot) put(to *shredded, v parquet.Value, rep int) {
	if c.def > 0 {
		v = v.Level(rep, c.def, c.column)
	}
	to.columns[c.column] = append(to.columns[c.column], v)
}

// leafShredder returns the shredder for a column, or an error if it can hold no value of the field.
func leafShredder(s *shape, c slot, zone *time.Location) (shredder, error) {
	column, k := s.node.Type(), s.typ.Kind()
	isBytes := isBytesKind(s.typ)
	switch l := logical(column).(type) {
	case *format.JsonType:
		if !isBytes {
			return jsonShredder(s, c), nil
		}
	case *format.TimeType:
		if s.typ == durationType && timeUnit(l.Unit) != time.Nanosecond {
			return nil, fmt.Errorf("%s is a time.Duration, whose column counts nanoseconds: leave its tag `%s` out", s.path, s.tag)
		}
	case *format.UUIDType:
		if k == reflect.String {
			return nil, fmt.Errorf("%s is a string, and its column the 16 bytes of a UUID: leave its tag `%s` out, or make it a [16]byte", s.path, s.tag)
		}
	}
	switch kind := column.Kind(); {
	case s.typ == timeType && unitOf(column) > 0:
		return timeShredder(s, c, zone), nil
	case s.typ == int96Type && kind == parquet.Int96:
		return plainShredder(c, func(p unsafe.Pointer) parquet.Value { return parquet.Int96Value(*(*deprecated.Int96)(p)) }), nil
	case k == reflect.Bool && kind == parquet.Boolean:
		return plainShredder(c, func(p unsafe.Pointer) parquet.Value { return parquet.BooleanValue(*(*bool)(p)) }), nil
	case k == reflect.Float32 && kind == parquet.Float:
		return plainShredder(c, func(p unsafe.Pointer) parquet.Value { return parquet.FloatValue(*(*float32)(p)) }), nil
	case k == reflect.Float64 && kind == parquet.Double:
		return func(to *shredded, p unsafe.Pointer, rep int) error {
			c.put(to, parquet.DoubleValue(*(*float64)(p)), rep)
			return nil
		}, nil
	case k >= reflect.Int && k <= reflect.Uintptr && (kind == parquet.Int32 || kind == parquet.Int64):
		return integerShredder(s, c), nil
	case isBytes && kind == parquet.ByteArray:
		return bytesShredder(s, c), nil
	case kind == parquet.FixedLenByteArray && (isBytes || k == reflect.Array && s.typ.Elem().Kind() == reflect.Uint8 && s.typ.Len() == column.Length()):
		return fixedShredder(s, c), nil
	}
	return nil, fmt.Errorf("%s is a %v, and its column %s: change the type, or leave its tag `%s` out", s.path, s.typ, kindOf(s.node), s.tag)
}

// plainShredder returns the shredder for a type whose values all fit.
func plainShredder(c slot, load func(unsafe.Pointer) parquet.Value) shredder {
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		c.put(to, load(p), rep)
		return nil
	}
}

// rangeOf returns the least and the greatest whole number that a column can hold.
func rangeOf(column parquet.Type) (low int64, high uint64) {
	n := integerOf(column)
	if n.bits == 0 {
		n = integer{map[parquet.Kind]int{parquet.Int32: 32, parquet.Int64: 64}[column.Kind()], true}
	}
	if !n.signed {
		return 0, math.MaxUint64 >> (64 - n.bits)
	}
	low, high = math.MinInt64>>(64-n.bits), math.MaxInt64>>(64-n.bits)
	if d, ok := logical(column).(*format.DecimalType); ok && d.Precision <= 18 {
		largest := uint64(math.Pow10(int(d.Precision))) - 1
		return max(low, -int64(largest)), min(high, largest)
	}
	return low, high
}

func integerShredder(s *shape, c slot) shredder {
	bits, signed, narrow := s.typ.Bits(), s.typ.Kind() <= reflect.Int64, s.node.Type().Kind() == parquet.Int32
	low, high := rangeOf(s.node.Type())
	if bits == 64 && signed && low == math.MinInt64 {
		return func(to *shredded, p unsafe.Pointer, rep int) error {
			c.put(to, parquet.Int64Value(*(*int64)(p)), rep)
			return nil
		}
	}
	unused := uint(64-bits) & 63
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		n := int64(loadInteger(p, bits))
		if signed {
			n = n << unused >> unused // the shifts extend the sign
		}
		switch negative := signed && n < 0; {
		case negative && n < low, !negative && uint64(n) > high:
			return fmt.Errorf("%s is %v, which does not fit into its column, %s: change its tag `%s`", s.path, userdata.Of(reflect.NewAt(s.typ, p).Elem()), s.node.Type(), s.tag)
		case narrow:
			c.put(to, parquet.Int32Value(int32(n)), rep)
		default:
			c.put(to, parquet.Int64Value(n), rep)
		}
		return nil
	}
}

// bytesAt returns the bytes of the string or slice at p. They must not be changed.
func bytesAt(p unsafe.Pointer) []byte {
	text := *(*string)(p)
	return unsafe.Slice(unsafe.StringData(text), len(text))
}

func bytesShredder(s *shape, c slot) shredder {
	var isText, isJSON bool
	switch logical(s.node.Type()).(type) {
	case *format.StringType, *format.EnumType:
		isText = true
	case *format.JsonType:
		isText, isJSON = true, true
	}
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		b := bytesAt(p)
		if isText && !utf8.Valid(b) {
			return fmt.Errorf("%s is not valid UTF-8, so other programs would refuse the file: pass it through strings.ToValidUTF8, or give the field the tag `parquet:\",bytes\"`", s.path)
		}
		if isJSON && !json.Valid(b) {
			return fmt.Errorf("%s is not valid JSON: leave json out of its tag, or add optional if it may be empty", s.path)
		}
		to.bytes += len(b)
		c.put(to, parquet.ByteArrayValue(b), rep)
		return nil
	}
}

// fixedShredder returns the shredder for an array or slice of bytes in a column of fixed length. An
// empty slice is written as zeros.
func fixedShredder(s *shape, c slot) shredder {
	size, isArray := s.node.Type().Length(), s.typ.Kind() == reflect.Array
	zeros := make([]byte, size)
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		b := zeros
		if isArray {
			b = unsafe.Slice((*byte)(p), size)
		} else if len(bytesAt(p)) > 0 {
			b = bytesAt(p)
		}
		if len(b) != size {
			return fmt.Errorf("%s has %d bytes, and its column, %s, has %d: give each value that length", s.path, len(b), s.node.Type(), size)
		}
		to.copies, to.bytes = append(to.copies, b...), to.bytes+size
		c.put(to, parquet.FixedLenByteArrayValue(to.copies[len(to.copies)-size:]), rep)
		return nil
	}
}

func jsonShredder(s *shape, c slot) shredder {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		text.Reset()
		if err := encoder.Encode(reflect.NewAt(s.typ, p).Interface()); err != nil {
			return fmt.Errorf("%s can't be written as JSON: %w", s.path, userdata.Of(err))
		}
		size := text.Len() - len("\n")
		to.copies, to.bytes = append(to.copies, text.Bytes()[:size]...), to.bytes+size
		c.put(to, parquet.ByteArrayValue(to.copies[len(to.copies)-size:]), rep)
		return nil
	}
}

func timeShredder(s *shape, c slot, zone *time.Location) shredder {
	// Times beyond the limits of other units are 292,000 years away, and can only be a mistake.
	unit, first, last := unitOf(s.node.Type()), time.UnixMicro(math.MinInt64), time.UnixMicro(math.MaxInt64)
	if unit == time.Nanosecond {
		first, last = firstTime, lastTime
	}
	low, high := first.Unix(), last.Unix()
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		at := (*time.Time)(p)
		switch seconds := at.Unix(); {
		case (seconds <= low || seconds >= high) && (at.Before(first) || at.After(last)):
			return unfitTime(s.path, *at, unit)
		case unit == 24*time.Hour:
			c.put(to, parquet.Int32Value(dayOf(*at, zone)), rep)
		default:
			c.put(to, parquet.Int64Value(countOf(*at, unit)), rep)
		}
		return nil
	}
}

func unfitTime(field string, at time.Time, unit time.Duration) error {
	switch {
	case unit != time.Nanosecond:
		return fmt.Errorf("%s is %v, which its column can't represent", field, userdata.Of(at))
	case at.IsZero():
		return fmt.Errorf("%s has no time, and its column can't be empty: give the field the tag `parquet:\",optional\"`", field)
	}
	return fmt.Errorf("%s is %v, and its column of nanoseconds ends in 2262: give the field the tag `parquet:\",timestamp(microsecond)\"`", field, userdata.Of(at))
}

// dayOf returns the date of a time in days since 1970; see Zone.
func dayOf(at time.Time, zone *time.Location) int32 {
	switch {
	case at.IsZero():
		at = time.Time{}
	case zone != nil:
		at = at.In(zone)
	}
	const day = 24 * 60 * 60
	_, offset := at.Zone()
	seconds := at.Unix() + int64(offset)
	return int32((seconds - (seconds%day+day)%day) / day)
}
