package codec

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"math"
	"testing"
	"time"
)

type shownKey struct {
	A int16
	B string
	C float64
	D [3]uint8
	E time.Time
	F float32
	G bool
}

type shownValue struct {
	Key    uint8
	Minus  int32
	Big    uint64
	Name   string
	Raw    []byte
	List   []shownInner
	None   *int64
	Some   *int64
	Map    map[uint16]string
	At     time.Time
	Half   float32
	NoNum  float64
	Digest [2]byte
	Pair   [2]int8
}

type shownInner struct{ X, Y int8 }

// TestShow: values and keys can be shown with their schemas alone.
func TestShow(t *testing.T) {
	seven := int64(7)
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	v := shownValue{
		1, -2, math.MaxUint64, "näh", []byte{0xff, 0}, []shownInner{{1, -1}, {2, -2}}, nil, &seven,
		map[uint16]string{3: "c", 1: "a"}, at, 0.5, math.Inf(-1), [2]byte{0xab, 1}, [2]int8{-1, 1},
	}
	show := func(s Schema, b []byte) string {
		x, n, err := s.Show(append(b, 99))
		if err != nil || n != len(b) {
			t.Fatalf("%v: %d of %d bytes, %v", s, n, len(b), err)
		}
		text, err := json.Marshal(x)
		if err != nil {
			t.Fatal(err)
		}
		for i := range b {
			if _, _, err := s.Show(b[:i]); err == nil {
				t.Errorf("%v: first %d of %d bytes are shown", s, i, len(b))
			}
		}
		return string(text)
	}
	c := mustFor[shownValue](t)
	want := `{"Key":1,"Minus":-2,"Big":18446744073709551615,"Name":"näh","Raw":"/wA=","List":[{"X":1,"Y":-1},{"X":2,"Y":-2}],"None":null,"Some":7,` +
		`"Map":{"1":"a","3":"c"},"At":"2026-01-02T03:04:05.000000006Z","Half":0.5,"NoNum":"-Inf","Digest":"ab01","Pair":[-1,1]}`
	if got := show(c.Schema(), c.Append(nil, v)); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	k := mustKey[shownKey](t)
	want = `{"A":-5,"B":"a\u0000b","C":-1.5,"D":"010203","E":"2026-01-02T03:04:05.000000006Z","F":2.5,"G":true}`
	if got := show(k.Schema(), k.Append(nil, shownKey{-5, "a\x00b", -1.5, [3]uint8{1, 2, 3}, at, 2.5, true})); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

// TestShowForms checks the values that Show prints in a form of its own, and its errors for damaged
// bytes.
func TestShowForms(t *testing.T) {
	value := func(description string) Schema { return NewSchema("T", 0, description) }
	for _, c := range []struct {
		schema    Schema
		hex, want string
		err       error
	}{
		{value("bytes"), "0301ff61", `"Af9h"`, nil},
		{value("struct{A bytes;B []int8;C map[int8]bool}"), "000000", `{"A":"","B":[],"C":{}}`, nil},
		{value("string"), "0301ff61", `"Af9h"`, nil},
		{value("@n/1(custom)"), "0301ff61", `"01ff61"`, nil},
		{value("[2]proto(p){1 string}"), "00010108", `[null,"08"]`, nil},
		{value("[2]@n/1(uint8)"), "01ff", `[1,255]`, nil},
		{value("[2]float32"), "cdcccc3d0000c07f", `[0.10000000149011612,"NaN"]`, nil},
		{value("time"), "ffffffffffffff7f05000000", `"9223372036854775807.000000005 s after the start of year 1"`, nil},
		{value("dated(*int16)"), "010000000000000001feff", `-2`, nil},
		{value("map[struct{A bool}][1]uint8"), "0101ab", `{"{\"A\":true}":"ab"}`, nil},
		{History(value("int8"), value("int64")), "fe", `-2`, nil},

		{value("struct{A bool}"), "02", "field A: malformed value: bool 2", ErrMalformed},
		{value("*int8"), "0200", "malformed value: mark of a pointer is 2 at byte 0", ErrMalformed},
		{value("time"), "000000000000000000ca9a3b", "malformed value: 1000000000 nanoseconds", ErrMalformed},
		{value("[]int8"), "8100", "malformed value: length at byte 0 is padded", ErrMalformed},
		{value("[]int16"), "ffffffff0f00", "input ends inside a value: length 4294967295 at byte 0, 1 bytes left", ErrShort},
		{value("[2000000000]int16"), "000000", "input ends inside a value: 2 bytes wanted at byte 2 of 3", ErrShort},
		{value("[4194304][4194304]struct{}"), "", "malformed value: 4194304 values without bytes", ErrMalformed},
		{History(value("int16"), value("int64")), "fe", "input ends inside a value: 2 bytes wanted at byte 0 of 1", ErrShort},
		{mustKey[string](t).Schema(), "610002", "malformed value: bytes 00 02 at 1 of a key", ErrMalformed},
		{mustKey[float32](t).Schema(), "7fffffff", "malformed value: float 7fffffff in a key is −0 or another NaN", ErrMalformed},
		{mustKey[float32](t).Schema(), "ffc00001", "malformed value: float ffc00001 in a key is −0 or another NaN", ErrMalformed},
		{mustKey[float64](t).Schema(), "fff8000000000001", "malformed value: float fff8000000000001 in a key is −0 or another NaN", ErrMalformed},
	} {
		b, _ := hex.DecodeString(c.hex)
		v, n, err := c.schema.Show(b)
		got, _ := json.Marshal(v)
		if err != nil {
			got = []byte(err.Error())
		}
		if string(got) != c.want || !errors.Is(err, c.err) || err == nil && n != len(b) {
			t.Errorf("%v of %s: %s after %d bytes, want %s", c.schema, c.hex, got, n, c.want)
		}
	}
}

// FuzzShow: no schema and no input make Show panic or return a length beyond the input.
func FuzzShow(f *testing.F) {
	c, k := mustFor[shownValue](f), mustKey[shownKey](f)
	f.Add([]byte(c.Schema()), c.Append(nil, shownValue{Name: "x", Map: map[uint16]string{1: "a"}}))
	f.Add([]byte(k.Schema()), k.Append(nil, shownKey{B: "a\x00b", C: -1.5}))
	f.Add([]byte(NewSchema("T", 1, "[]struct{A [3]*map[string]@n/1(custom);B proto(p){1 string}}")), []byte{1, 1, 0})
	f.Fuzz(func(t *testing.T, schema, b []byte) {
		v, n, err := Schema(schema).Show(b)
		if n > len(b) {
			t.Fatalf("took %d of %d bytes", n, len(b))
		}
		if err == nil {
			if _, err := json.Marshal(v); err != nil {
				t.Fatal(err)
			}
		}
	})
}
