package values

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

// day is a named time.
type day time.Time

// Names of fields that are not compared: the codec leaves the first out, and an upgrade adds the second.
const omittedField, addedField = "Omitted", "Added"

func mustLoad(name string) *time.Location {
	loc, err := time.LoadLocation(name)
	if err != nil {
		panic(err)
	}
	return loc
}

var locations = []*time.Location{
	time.UTC, time.Local, mustLoad("Europe/Berlin"), mustLoad("Australia/Lord_Howe"),
	time.FixedZone("", 19800), time.FixedZone("CET", 3600), time.FixedZone(`a "b]`, -75),
}

// filler makes random values.
type filler struct {
	*rand.Rand
	// uniform gives all times one location, and makes no empty slice or map. An export then has
	// other columns.
	uniform bool
}

// sample returns the value with the number id.
func sample[T any](id int, uniform bool) (v T) {
	filler{rand.New(rand.NewPCG(seed, uint64(id))), uniform}.fill(reflect.ValueOf(&v).Elem(), false)
	return v
}

func pick[T any](f filler, values ...T) T { return values[f.IntN(len(values))] }

func (f filler) time(inKey bool) time.Time {
	t := pick(f, time.Time{}, time.Unix(f.Int64N(4e9), 0), time.Unix(1774745999, f.Int64N(1e9)), time.Unix(-f.Int64N(4e9), 0))
	switch {
	case inKey || f.uniform && t.IsZero():
		return t.UTC()
	case f.uniform:
		return t.In(locations[2])
	}
	return t.In(pick(f, locations...))
}

// fill sets v, which is zero.
func (f filler) fill(v reflect.Value, inKey bool) {
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = f.time(inKey)
	case *day:
		*p = day(f.time(inKey))
	case *big.Int:
		p.Lsh(big.NewInt(f.Int64N(5)-2), f.UintN(300))
	case *big.Rat:
		p.SetFrac64(f.Int64N(9)-4, 1+f.Int64N(9))
	case *netip.Addr:
		*p = pick(f, netip.Addr{}, netip.IPv6Loopback(), netip.MustParseAddr("192.0.2.1"))
	case *string:
		*p = pick(f, "", "a", "\xff\x00", strings.Repeat("é", 100))
	case *bool:
		*p = f.IntN(2) == 0
	case *float64:
		*p = pick(f, math.Copysign(0, -1), math.NaN(), math.Inf(1), f.NormFloat64())
	default:
		f.fillKind(v, inKey)
	}
}

func (f filler) fillKind(v reflect.Value, inKey bool) {
	n := f.IntN(4) - 1 // elements; -1: nil
	if f.uniform && n == 0 {
		n = -1
	}
	switch kind := v.Kind(); {
	case v.CanInt():
		v.SetInt(f.Int64())
	case v.CanUint():
		v.SetUint(f.Uint64())
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			f.fill(field, inKey)
		}
	case kind == reflect.Array:
		for _, element := range v.Seq2() {
			f.fill(element, inKey)
		}
	case n < 0:
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem(), false)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for _, element := range v.Seq2() {
			f.fill(element, false)
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range n {
			key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			f.fill(key, true)
			f.fill(element, false)
			v.SetMapIndex(key, element)
		}
	}
}

// observer prints what a function can observe of a value. The oracle has one that also applies what the
// manual says happens to a value.
type observer struct {
	oracle bool // fields that are left out are zero
	stored bool // nil maps are empty
}

func (o observer) observe(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case day:
		return o.observe(reflect.ValueOf(time.Time(x)))
	case time.Time:
		return fmt.Sprint(x, x.Location(), x.IsZero(), x.AddDate(0, 6, 0))
	case big.Int:
		return x.String()
	case big.Rat:
		return x.String()
	case netip.Addr:
		return x.String()
	}
	var parts []string
	switch kind := v.Kind(); {
	case (kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map && !o.stored) && v.IsNil():
		return "nil"
	case kind == reflect.Pointer:
		return "&" + o.observe(v.Elem())
	case kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map:
		for key, element := range v.Seq2() {
			parts = append(parts, o.observe(key)+":"+o.observe(element))
		}
	case kind == reflect.Struct:
		for field, element := range v.Fields() {
			if field.Name != addedField && (field.Name != omittedField || !o.oracle && !element.IsZero()) {
				parts = append(parts, field.Name+":"+o.observe(element))
			}
		}
	default:
		return fmt.Sprintf("%q", fmt.Sprint(v))
	}
	slices.Sort(parts)
	return "{" + strings.Join(parts, " ") + "}"
}

// scribble changes all that v shares with its copies.
func scribble(v reflect.Value) {
	switch v.Kind() {
	case reflect.Map, reflect.Slice:
		v.Clear()
	case reflect.Pointer:
		if !v.IsNil() {
			v.Elem().SetZero()
		}
	case reflect.Struct:
		for field, element := range v.Fields() {
			if field.IsExported() {
				scribble(element)
			}
		}
	}
}
