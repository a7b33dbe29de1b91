package file

import (
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weirstream/weir/internal/base/userdata"
)

// setter sets a field to a value of a column. The value is not null. The error says which value
// does not fit into the field.
type setter func(field reflect.Value, v parquet.Value) error

// setterOf returns the setter for a column and a field. It returns nil if the field can't hold the
// column's values unchanged: the library would cut off numbers, move decimal points, and confuse
// units of time.
func setterOf(field, column parquet.Type, goType reflect.Type) setter {
	switch c := logical(column).(type) {
	case *format.NullType: // a column that contains only null; pandas writes one if there are no values
		return field.AssignValue
	case *format.DecimalType:
		f, ok := logical(field).(*format.DecimalType)
		switch {
		case !ok || f.Scale != c.Scale:
			return nil
		case field.Kind() == parquet.Int32, field.Kind() == parquet.Int64:
			return setDecimal
		case field.Kind() == column.Kind() && field.Length() == column.Length():
			return field.AssignValue
		}
		return nil
	case *format.TimestampType, *format.DateType:
		return setterOfTime(field, unitOf(column))
	case *format.TimeType:
		f, ok := logical(field).(*format.TimeType)
		if !ok && goType != durationType {
			return nil
		}
		to := time.Nanosecond
		if ok && goType != durationType {
			to = timeUnit(f.Unit)
		}
		return setterOfDuration(timeUnit(c.Unit), to)
	}
	if column.Kind() == parquet.Int96 && field.Kind() != parquet.Int96 { // INT96 is used for times only
		return setterOfTime(field, 0)
	}
	if from := integerOf(column); from.bits > 0 {
		to := integerOf(field)
		if to.bits < from.bits || to.signed != from.signed {
			return nil
		}
		if from.signed {
			return setSigned
		}
		return setUnsigned
	}
	switch {
	case parquet.EqualTypes(field, column):
		return field.AssignValue
	case field.Kind() == parquet.Double && column.Kind() == parquet.Float:
		return func(f reflect.Value, v parquet.Value) error { f.SetFloat(float64(v.Float())); return nil }
	case goType.Kind() == reflect.Array && logical(field) == nil && column.Kind() == parquet.ByteArray:
		return setArray // DuckDB has no bytes of a fixed length
	case field.Kind() != column.Kind() || logical(field) != nil && isDecimal(field):
		return nil
	case field.Kind() == parquet.ByteArray, field.Kind() == parquet.FixedLenByteArray && field.Length() == column.Length():
		return field.AssignValue
	}
	return nil
}

func setArray(f reflect.Value, v parquet.Value) error {
	if n := len(v.ByteArray()); n != f.Len() {
		return fmt.Errorf("has a value of %d bytes, and its field has %d: give the field the type []byte", n, f.Len())
	}
	copy(f.Bytes(), v.ByteArray())
	return nil
}

func isDecimal(t parquet.Type) bool {
	_, ok := logical(t).(*format.DecimalType)
	return ok
}

// integer is the range of a column of whole numbers. With 0 bits the column has no whole numbers.
type integer struct {
	bits   int
	signed bool
}

func integerOf(t parquet.Type) integer {
	switch l := logical(t).(type) {
	case *format.IntType:
		return integer{int(l.BitWidth), l.IsSigned}
	case nil:
		switch t.Kind() {
		case parquet.Int32:
			return integer{32, true}
		case parquet.Int64:
			return integer{64, true}
		}
	}
	return integer{}
}

func setSigned(field reflect.Value, v parquet.Value) error { return setInt(field, signed(v)) }

func signed(v parquet.Value) int64 {
	if v.Kind() == parquet.Int32 {
		return int64(v.Int32())
	}
	return v.Int64()
}

func setInt(field reflect.Value, n int64) error {
	if !field.CanInt() || field.OverflowInt(n) {
		return fmt.Errorf("has %d, which does not fit into %v", userdata.Of(n), field.Type())
	}
	field.SetInt(n)
	return nil
}

func setUnsigned(field reflect.Value, v parquet.Value) error {
	n := v.Uint64()
	if v.Kind() == parquet.Int32 {
		n = uint64(v.Uint32())
	}
	if !field.CanUint() || field.OverflowUint(n) {
		return fmt.Errorf("has %d, which does not fit into %v", userdata.Of(n), field.Type())
	}
	field.SetUint(n)
	return nil
}

// setDecimal sets a field to the digits of a decimal. pandas writes decimals as bytes, even small
// ones.
func setDecimal(field reflect.Value, v parquet.Value) error {
	if v.Kind() != parquet.ByteArray && v.Kind() != parquet.FixedLenByteArray {
		return setSigned(field, v)
	}
	n, ok := decimalOf(v.ByteArray())
	if !ok {
		return fmt.Errorf("has a decimal (%x in bytes) that does not fit into %v", userdata.Of(v.ByteArray()), field.Type())
	}
	return setInt(field, n)
}

// decimalOf returns the number in b, which is in two's complement with the highest byte first. ok
// is false if it is too large.
func decimalOf(b []byte) (n int64, ok bool) {
	for i, c := range b {
		if i == 0 {
			n = int64(int8(c))
			continue
		}
		if n > math.MaxInt64>>8 || n < math.MinInt64>>8 {
			return 0, false
		}
		n = n<<8 | int64(c)
	}
	return n, true
}

// unitOf returns the unit of a column of times, or 0.
func unitOf(t parquet.Type) time.Duration {
	switch l := logical(t).(type) {
	case *format.TimestampType:
		return timeUnit(l.Unit)
	case *format.DateType:
		return 24 * time.Hour
	}
	return 0
}

func timeUnit(u format.TimeUnit) time.Duration {
	switch u.Value.(type) {
	case *format.MilliSeconds:
		return time.Millisecond
	case *format.MicroSeconds:
		return time.Microsecond
	}
	return time.Nanosecond
}

// setterOfTime returns the setter for a column of times in unit, or of INT96 if unit is 0. It
// returns nil if the field is not a time. Times without a zone are read as UTC.
func setterOfTime(field parquet.Type, unit time.Duration) setter {
	to := unitOf(field)
	if to == 0 {
		return nil
	}
	return func(f reflect.Value, v parquet.Value) error {
		at, err := timeOf(v, unit)
		if err != nil {
			return err
		}
		if to == time.Nanosecond && unit > to && (at.Before(firstTime) || at.After(lastTime)) {
			return fmt.Errorf("has %v, which is outside the range of its field (nanoseconds end in 2262): give it the tag `parquet:\",timestamp(microsecond)\"`", userdata.Of(at))
		}
		if f.Type() == timeType {
			f.Set(reflect.ValueOf(at))
			return nil
		}
		if unit == to {
			return setSigned(f, v)
		}
		n := countOf(at, to)
		if !timeIn(n, to).Equal(at) {
			return fmt.Errorf("has %v, which is not a multiple of %v, the unit of its field", userdata.Of(at), to)
		}
		return setInt(f, n)
	}
}

// timeOf returns a value of a column of times.
func timeOf(v parquet.Value, unit time.Duration) (time.Time, error) {
	if unit > 0 {
		return timeIn(signed(v), unit), nil
	}
	return timeOfInt96(v.Int96())
}

// timeOfInt96 returns the time in n, which has the nanoseconds of the day, then the Julian day.
func timeOfInt96(n deprecated.Int96) (time.Time, error) {
	const epoch = 2_440_588 // the Julian day of 1970-01-01
	at := time.Unix((int64(n[2])-epoch)*24*60*60, int64(n[1])<<32|int64(n[0])).UTC()
	if at.Year() < 1 || at.Year() > 9999 {
		return at, fmt.Errorf("is INT96 with the Julian day %d, which is not a valid time", userdata.Of(n[2]))
	}
	return at, nil
}

// timeIn returns the time n units after the beginning of 1970.
func timeIn(n int64, unit time.Duration) time.Time {
	switch unit {
	case 24 * time.Hour:
		return time.Unix(n*24*60*60, 0).UTC()
	case time.Millisecond:
		return time.UnixMilli(n).UTC()
	case time.Microsecond:
		return time.UnixMicro(n).UTC()
	}
	return time.Unix(0, n).UTC()
}

// countOf is the inverse of timeIn.
func countOf(at time.Time, unit time.Duration) int64 {
	switch unit {
	case 24 * time.Hour:
		return at.Unix() / (24 * 60 * 60)
	case time.Millisecond:
		return at.UnixMilli()
	case time.Microsecond:
		return at.UnixMicro()
	}
	return at.UnixNano()
}

// setterOfDuration returns the setter for a column of durations or of times of day.
func setterOfDuration(from, to time.Duration) setter {
	return func(f reflect.Value, v parquet.Value) error {
		d := time.Duration(signed(v)) * from
		if int64(d/from) != signed(v) {
			return fmt.Errorf("has %d times %v, which does not fit into a time.Duration: make the field an int64", userdata.Of(signed(v)), from)
		}
		if d%to != 0 {
			return fmt.Errorf("has %v, which is not a multiple of %v, the unit of its field", userdata.Of(d), to)
		}
		return setInt(f, int64(d/to))
	}
}
