package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // so that the samples do not depend on the host
)

// sample is a record, a stored value, and an accumulator with maps.
type sample struct {
	Name    string
	At      time.Time
	Pointer *time.Time
	Times   []time.Time
	ByTime  map[time.Time]int64
	Bytes   []byte
	Numbers []int64
	Counts  map[string]int64
	Lists   map[string][]int64
	Maps    []map[string]int64
	Nested  map[string]map[string]int64
	Inner   *inner
}

type inner struct {
	Numbers []int64
	Counts  map[string]int64
}

// samples returns the values that the job stores. Their times are keys, so the instants differ.
func samples() []sample {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		panic(err)
	}
	utc := time.Date(2026, 1, 1, 6, 0, 0, 0, time.UTC)
	nanos := time.Date(2026, 1, 2, 23, 59, 59, 999_999_999, time.UTC)
	offset := time.Date(2026, 1, 3, 0, 30, 0, 0, time.FixedZone("", 5*3600+1800))
	summer := time.Date(2026, 7, 1, 0, 30, 0, 1, berlin)
	old := time.Date(1815, 12, 10, 12, 0, 0, 0, time.FixedZone("LMT", -75))
	return []sample{
		{Name: "zero-nil"},
		{
			Name: "utc-empty", At: utc, Pointer: new(time.Time), Times: []time.Time{}, ByTime: map[time.Time]int64{},
			Bytes: []byte{}, Numbers: []int64{}, Counts: map[string]int64{}, Lists: map[string][]int64{},
			Maps: []map[string]int64{}, Nested: map[string]map[string]int64{},
		},
		{
			Name: "nanos-nested-nil", At: nanos, Pointer: &nanos, Lists: map[string][]int64{"a": nil},
			Maps: []map[string]int64{nil}, Nested: map[string]map[string]int64{"a": nil}, Inner: &inner{},
		},
		{
			Name: "offset-nested-empty", At: offset, Pointer: &offset, Lists: map[string][]int64{"a": {}},
			Maps: []map[string]int64{{}}, Nested: map[string]map[string]int64{"a": {}},
			Inner: &inner{[]int64{}, map[string]int64{}},
		},
		{
			Name: "zone-full", At: summer, Pointer: &summer,
			Times: []time.Time{old, time.Unix(1e9, 0), time.Time{}.In(berlin)},
			// Release 0.5 stores the last two entries with the same key.
			ByTime: map[time.Time]int64{{}: 1, summer: 2, utc: 3, utc.In(berlin): 3},
			Bytes:  []byte{0, 255}, Numbers: []int64{-1, 0}, Counts: map[string]int64{"": 0, "a": 1},
			Lists: map[string][]int64{"a": {1}}, Maps: []map[string]int64{{"a": 1}},
			Nested: map[string]map[string]int64{"a": {"b": 2}}, Inner: &inner{[]int64{1}, map[string]int64{"a": 1}},
		},
	}
}

// The stored layout of a window depends on whether its accumulator has a fixed width of at most 64
// bytes. These accumulators are named after their widths in release 0.5, where a time has 12 bytes.
type (
	bytes16 struct {
		At    time.Time
		Count int32
	}
	bytes64 struct {
		Times [5]time.Time
		Count int32
	}
	bytes65 struct {
		Times [5]time.Time
		Count int32
		Last  bool
	}
)

// fiveTimes returns the time of s, the zero time, and three times in the location of s.
func fiveTimes(s sample) [5]time.Time {
	return [5]time.Time{s.At, {}, s.At.Add(1), s.At.AddDate(0, 6, 0), s.At.AddDate(300, 0, 0)}
}

// describe prints all that a function can observe of a value: whether a pointer, slice or map is
// nil, and the instant, offset and location of a time.
func describe(value any) string {
	if t, ok := value.(time.Time); ok {
		return fmt.Sprintf("%s[%s]", t.Format("2006-01-02T15:04:05.999999999Z07:00:00"), t.Location())
	}
	v := reflect.ValueOf(value)
	kind := v.Kind()
	if (kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map) && v.IsNil() {
		return "nil"
	}
	var parts []string
	switch kind {
	case reflect.Pointer:
		return "&" + describe(v.Elem().Interface())
	case reflect.Slice, reflect.Array:
		for _, element := range v.Seq2() {
			parts = append(parts, describe(element.Interface()))
		}
	case reflect.Map:
		for key, element := range v.Seq2() {
			parts = append(parts, describe(key.Interface())+":"+describe(element.Interface()))
		}
		slices.Sort(parts)
	case reflect.Struct:
		for field, element := range v.Fields() {
			parts = append(parts, field.Name+":"+describe(element.Interface()))
		}
	case reflect.String:
		return fmt.Sprintf("%q", value)
	default:
		return fmt.Sprint(value)
	}
	return "{" + strings.Join(parts, " ") + "}"
}

// observation returns a line of the job's results: where a sample was, its name, and what is found.
func observation(place, name string, found ...any) string {
	line := place + " " + name
	for _, v := range found {
		line += " " + describe(v)
	}
	return line
}
