package file

import (
	"math"
	"reflect"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	"github.com/parquet-go/parquet-go/format"
)

// converter sets dst, whose cells have the memory layout of F, to the values of src that begin at
// index from, as a setter would. It returns false if the setter may refuse one of them.
type converter[F any] func(dst cells, src encoding.Values, from int) bool

// fillerOf returns the filler for a column and a field for which setterOf has a setter. The field has
// the type goType, or points to it. It returns nil for rare types and conversions.
func fillerOf(field, column parquet.Type, goType reflect.Type, pointer bool) filler {
	if _, null := logical(column).(*format.NullType); null {
		return nil
	}
	_, text := logical(field).(*format.StringType)
	switch to, from := goType.Kind(), column.Kind(); {
	case goType == timeType:
		return newFiller(converterOfTimes(unitOf(field), column), pointer)
	case to == reflect.String && from == parquet.ByteArray && text:
		return newFiller[string](convertStrings, pointer)
	case to == reflect.Bool && from == parquet.Boolean:
		return newFiller[bool](convertBooleans, pointer)
	case to == reflect.Float64 && from == parquet.Double:
		return newFiller(converterOfFloats[float64]((*encoding.Values).Double), pointer)
	case to == reflect.Float64 && from == parquet.Float:
		return newFiller(converterOfFloats[float64]((*encoding.Values).Float), pointer)
	case to == reflect.Float32 && from == parquet.Float:
		return newFiller(converterOfFloats[float32]((*encoding.Values).Float), pointer)
	}
	return fillerOfIntegers(field, column, goType.Kind(), pointer)
}

func fillerOfIntegers(field, column parquet.Type, kind reflect.Kind, pointer bool) filler {
	switch kind {
	case reflect.Int:
		return newFiller(converterOfSigned[int](field, column), pointer)
	case reflect.Int8:
		return newFiller(converterOfSigned[int8](field, column), pointer)
	case reflect.Int16:
		return newFiller(converterOfSigned[int16](field, column), pointer)
	case reflect.Int32:
		return newFiller(converterOfSigned[int32](field, column), pointer)
	case reflect.Int64:
		return newFiller(converterOfSigned[int64](field, column), pointer)
	case reflect.Uint:
		return newFiller(converterOfUnsigned[uint](column), pointer)
	case reflect.Uint8:
		return newFiller(converterOfUnsigned[uint8](column), pointer)
	case reflect.Uint16:
		return newFiller(converterOfUnsigned[uint16](column), pointer)
	case reflect.Uint32:
		return newFiller(converterOfUnsigned[uint32](column), pointer)
	case reflect.Uint64:
		return newFiller(converterOfUnsigned[uint64](column), pointer)
	}
	return nil
}

// newFiller returns nil if convert is nil.
func newFiller[F any](convert converter[F], pointer bool) filler {
	if convert == nil {
		return nil
	}
	return &fillerFor[F]{convert: convert, pointer: pointer}
}

// sharedText is how many bytes of consecutive strings share an allocation; a longer string has its
// own. An operator that keeps one of them keeps all in memory.
const sharedText = 512

func convertStrings(dst cells, src encoding.Values, from int) bool {
	data, offsets := src.ByteArray()
	offsets = offsets[from : from+dst.len+1]
	for i := 0; i < dst.len; {
		// The block has at least one string, however long.
		begin, end := offsets[i], i+2
		for end < len(offsets) && offsets[end]-begin <= sharedText {
			end++
		}
		text, at := string(data[begin:offsets[end-1]]), uint32(0)
		for _, next := range offsets[i+1 : end] {
			*cell[string](dst, i) = text[at : next-begin]
			at = next - begin
			i++
		}
	}
	return true
}

func convertBooleans(dst cells, src encoding.Values, from int) bool {
	bits := src.Boolean()
	for i := range dst.len {
		at := uint(from + i)
		*cell[bool](dst, i) = bits[at/8]>>(at%8)&1 != 0
	}
	return true
}

func converterOfFloats[F, V float32 | float64](values func(*encoding.Values) []V) converter[F] {
	return func(dst cells, src encoding.Values, from int) bool {
		for i, v := range values(&src)[from:][:dst.len] {
			*cell[F](dst, i) = F(v)
		}
		return true
	}
}

type signedInteger interface {
	int | int8 | int16 | int32 | int64
}

type unsignedInteger interface {
	uint | uint8 | uint16 | uint32 | uint64
}

// converterOfSigned returns the converter for whole numbers, for the digits of decimals, and for
// times that are counted in the unit of their column.
func converterOfSigned[F signedInteger](field, column parquet.Type) converter[F] {
	sameUnit := unitOf(column) > 0 && unitOf(column) == unitOf(field)
	decimal := isDecimal(column) && (field.Kind() == parquet.Int32 || field.Kind() == parquet.Int64)
	switch {
	case !integerOf(column).signed && !sameUnit && !decimal:
	case column.Kind() == parquet.Int32:
		return func(dst cells, src encoding.Values, from int) bool { return narrow[F](dst, src.Int32()[from:]) }
	case column.Kind() == parquet.Int64:
		return func(dst cells, src encoding.Values, from int) bool { return narrow[F](dst, src.Int64()[from:]) }
	case column.Kind() == parquet.FixedLenByteArray && decimal:
		return convertDecimals[F]
	}
	return nil
}

func converterOfUnsigned[F unsignedInteger](column parquet.Type) converter[F] {
	switch c := integerOf(column); {
	case c.bits == 0 || c.signed:
	case column.Kind() == parquet.Int32:
		return func(dst cells, src encoding.Values, from int) bool { return narrow[F](dst, src.Uint32()[from:]) }
	case column.Kind() == parquet.Int64:
		return func(dst cells, src encoding.Values, from int) bool { return narrow[F](dst, src.Uint64()[from:]) }
	}
	return nil
}

// narrow sets dst to the first values of src, and reports whether all fit. Either both types are
// signed, or neither.
func narrow[F, V signedInteger | unsignedInteger](dst cells, src []V) bool {
	for i, v := range src[:dst.len] {
		if *cell[F](dst, i) = F(v); V(F(v)) != v {
			return false
		}
	}
	return true
}

func convertDecimals[F signedInteger](dst cells, src encoding.Values, from int) bool {
	data, size := src.FixedLenByteArray()
	for i := range dst.len {
		n, ok := decimalOf(data[(from+i)*size:][:size])
		if *cell[F](dst, i) = F(n); !ok || int64(F(n)) != n {
			return false
		}
	}
	return true
}

// converterOfTimes returns the converter for a field whose tag has the unit to.
func converterOfTimes(to time.Duration, column parquet.Type) converter[time.Time] {
	unit, limit := unitOf(column), int64(math.MaxInt64)
	if to == time.Nanosecond && unit > to {
		limit /= int64(unit)
	}
	switch kind := column.Kind(); {
	case kind == parquet.Int96 && logical(column) == nil && to > 0:
		return convertInt96
	case kind == parquet.Int64 && unit > 0:
		return func(dst cells, src encoding.Values, from int) bool {
			return timesIn(dst, src.Int64()[from:], unit, limit)
		}
	case kind == parquet.Int32 && unit > 0:
		return func(dst cells, src encoding.Values, from int) bool {
			return timesIn(dst, src.Int32()[from:], unit, limit)
		}
	}
	return nil
}

// timesIn sets dst to the first times of src, and reports whether all are within limit units of
// the beginning of 1970.
func timesIn[V int32 | int64](dst cells, src []V, unit time.Duration, limit int64) bool {
	src = src[:dst.len]
	for _, v := range src {
		if int64(v) > limit || int64(v) < -limit {
			return false
		}
	}
	// The compiler does not inline timeIn, so the usual units have their own loops.
	switch unit {
	case time.Millisecond:
		for i, v := range src {
			*cell[time.Time](dst, i) = time.UnixMilli(int64(v)).UTC()
		}
	case time.Microsecond:
		for i, v := range src {
			*cell[time.Time](dst, i) = time.UnixMicro(int64(v)).UTC()
		}
	default:
		for i, v := range src {
			*cell[time.Time](dst, i) = timeIn(int64(v), unit)
		}
	}
	return true
}

func convertInt96(dst cells, src encoding.Values, from int) bool {
	for i, v := range src.Int96()[from:][:dst.len] {
		var err error
		if *cell[time.Time](dst, i), err = timeOfInt96(v); err != nil {
			return false
		}
	}
	return true
}
