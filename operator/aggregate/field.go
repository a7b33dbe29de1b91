package aggregate

import (
	"cmp"
	"math"
	"reflect"
	"time"
)

// value is a value of any kind, in a form that has the order of that kind. NB: persisted.
type value struct {
	N     int64 // an integer, the seconds of a time, or the bits of a float
	Nanos int32
	Text  string
}

func (v value) compare(w value) int {
	return cmp.Or(cmp.Compare(v.N, w.N), cmp.Compare(v.Nanos, w.Nanos), cmp.Compare(v.Text, w.Text))
}

// nullable is a value, or NULL if it is zero.
type nullable struct {
	value
	valid bool
}

// The kinds of fields. NB: persisted.
const (
	integer = "integer"
	float   = "float"
	text    = "text"
	instant = "time"
)

// field reads and writes a variable.
type field struct {
	kind     string
	nullable bool
	get      func() nullable
	set      func(nullable)
}

// bind returns the field that a pointer refers to, or false if its type is not supported.
func bind(pointer reflect.Value) (f field, ok bool) {
	ok = bindAs(&f, pointer, integer, ofInteger[int64], toInteger[int64]) ||
		bindAs(&f, pointer, integer, ofInteger[int], toInteger[int]) ||
		bindAs(&f, pointer, float, ofFloat, value.float) ||
		bindAs(&f, pointer, text, func(s string) value { return value{Text: s} }, func(v value) string { return v.Text }) ||
		bindAs(&f, pointer, instant, ofTime, value.time)
	return f, ok
}

// bindAs sets f if pointer refers to a T, a type that is defined as T, or a *T.
func bindAs[T any](f *field, pointer reflect.Value, kind string, of func(T) value, to func(value) T) bool {
	if t := reflect.TypeFor[*T](); pointer.CanConvert(t) {
		p := pointer.Convert(t).Interface().(*T)
		*f = field{kind: kind}
		f.get = func() nullable { return nullable{of(*p), true} }
		f.set = func(v nullable) { *p = to(v.value) }
		return true
	}
	p, ok := pointer.Interface().(**T)
	if !ok {
		return false
	}
	*f = field{kind: kind, nullable: true}
	f.get = func() nullable {
		if *p == nil {
			return nullable{}
		}
		return nullable{of(**p), true}
	}
	f.set = func(v nullable) {
		*p = nil // an emitted result may still refer to the old value
		if v.valid {
			*p = new(to(v.value))
		}
	}
	return true
}

func ofInteger[T int | int64](n T) value { return value{N: int64(n)} }
func toInteger[T int | int64](v value) T { return T(v.N) }

func ofTime(t time.Time) value  { return value{N: t.Unix(), Nanos: int32(t.Nanosecond())} }
func (v value) time() time.Time { return time.Unix(v.N, int64(v.Nanos)).UTC() }

// ofFloat orders NaN after all numbers, as PostgreSQL does.
func ofFloat(f float64) value {
	if math.IsNaN(f) {
		f = math.NaN()
	}
	return value{N: reverseNegative(int64(math.Float64bits(f)))}
}

func (v value) float() float64 { return math.Float64frombits(uint64(reverseNegative(v.N))) }

// reverseNegative reverses the order of the negative numbers, since a float has a sign and a magnitude.
func reverseNegative(n int64) int64 {
	if n < 0 {
		return n ^ math.MaxInt64
	}
	return n
}
