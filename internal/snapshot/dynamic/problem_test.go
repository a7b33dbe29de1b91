package dynamic

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
)

func TestAllProblemsOfAValue(t *testing.T) {
	type target struct {
		A, B  string
		Small int8
		List  []struct{ C bool }
		Map   map[string]int64
	}
	_, err := encoder(t, codecFor[target](t).Schema()).Append(nil, named("a", nil, "b", int64(1), "small", int64(300), "other", true,
		"list", []any{named("c", nil), named("c", nil), named("c", "no")}, "map", Map{{Key: "x"}, {Key: nil, Value: int64(1)}}))
	type found struct {
		path  string
		cause Cause
	}
	var got []found
	all, _ := errors.AsType[Problems](err)
	for _, p := range all {
		got = append(got, found{p.Path, p.Cause})
	}
	want := []found{
		{"other", Undeclared}, {"A", Null}, {"B", WrongType}, {"Small", WrongValue}, {"List[].C", Null}, {"List[].C", WrongType},
		{"Map{}", Null}, {"Map{key}", Null},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestNullInKeys(t *testing.T) {
	type inner struct {
		B bool
		F float32
		U [2]uint8
		T time.Time
	}
	type key struct {
		S     string
		I     int32
		Inner inner
	}
	keys, err := codec.ForKey[key]()
	if err != nil {
		t.Fatal(err)
	}
	e := encoder(t, keys.Schema())
	e.ZeroInKeys = true
	for _, v := range []any{nil, named("s", nil, "i", nil, "inner", nil)} {
		if got, err := e.Append(nil, v); err != nil || !bytes.Equal(got, keys.Append(nil, key{})) {
			t.Errorf("%v: %x, %v", v, got, err)
		}
	}

	maps := codecFor[map[string]bool](t)
	e = encoder(t, maps.Schema())
	e.ZeroInKeys = true
	got, err := e.Append(nil, Map{{Key: nil, Value: true}})
	if err != nil || !bytes.Equal(got, maps.Append(nil, map[string]bool{"": true})) || !slices.Equal(e.Lost(), []Loss{{"{key}", lostNull}}) {
		t.Errorf("%x, %v, %v", got, err, e.Lost())
	}
	for _, m := range []Map{{{Key: nil, Value: true}, {Key: "", Value: true}}, {{Key: "a", Value: nil}}} {
		if _, err := e.Append(nil, m); err == nil {
			t.Errorf("%v is accepted", m)
		}
	}
}

func TestClassIsLost(t *testing.T) {
	e, subclass := encoder(t, codecFor[struct{ A bool }](t).Schema()), named("a", true)
	subclass.Names.Type = "Subclass"
	for i, v := range []Struct{named("a", true), named("a", true), subclass} {
		if _, err := e.Append(nil, v); err != nil || slices.Contains(e.Lost(), Loss{"", lostClass}) != (i == 2) {
			t.Errorf("value %d: %v, %v", i, e.Lost(), err)
		}
	}
}
