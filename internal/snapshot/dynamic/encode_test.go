package dynamic

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
)

func decimal(unscaled int64, scale int32) Decimal { return Decimal{big.NewInt(unscaled), scale} }

// named returns a Struct of alternating names and values.
func named(fields ...any) Struct {
	s := Struct{Names: &Names{Type: "Pojo"}}
	for f := range slices.Chunk(fields, 2) {
		s.Names.Fields, s.Values = append(s.Names.Fields, f[0].(string)), append(s.Values, f[1])
	}
	return s
}

func encoder(t *testing.T, s codec.Schema) *Encoder {
	t.Helper()
	e, err := NewEncoder(s)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func codecFor[T any](t *testing.T) codec.Codec[T] {
	t.Helper()
	c, err := codec.For[T]()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// wantEqual checks that v is encoded as the codecs of T encode want, also as a key if T can be one.
func wantEqual[T any](t *testing.T, v any, want T) {
	t.Helper()
	c := codecFor[T](t)
	if got, err := encoder(t, c.Schema()).Append([]byte{7}, v); err != nil || !bytes.Equal(got, c.Append([]byte{7}, want)) {
		t.Errorf("%s as %T: %x, %v", Quote(v), want, got, err)
	}
	if k, err := codec.ForKey[T](); err == nil {
		if got, err := encoder(t, k.Schema()).Append([]byte{7}, v); err != nil || !bytes.Equal(got, k.Append([]byte{7}, want)) {
			t.Errorf("%s as a key %T: %x, %v", Quote(v), want, got, err)
		}
	}
}

func wantError[T any](t *testing.T, v any, want string) {
	t.Helper()
	if _, err := encoder(t, codecFor[T](t).Schema()).Append(nil, v); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s as %T: %v, want %q", Quote(v), *new(T), err, want)
	}
}

func TestEncode(t *testing.T) {
	type order struct {
		UserID string
		Sum    int64
		At     time.Time
	}
	type money struct {
		Scale    int8
		Unscaled int64
	}
	at, id := time.UnixMilli(-5), UUID{0: 0xab, 15: 1}
	wantEqual(t, named("at", at, "sum", int64(3), "user_id", "a\x00b"), order{"a\x00b", 3, at})
	wantEqual(t, Struct{Values: []any{"a", int64(3), at}}, order{"a", 3, at})
	type renamed struct {
		Items []bool `weir:"was=lines"`
	}
	wantEqual(t, named("Lines", []any{true}), renamed{[]bool{true}})
	wantEqual(t, []any{nil, true}, []*bool{nil, new(true)})
	wantEqual(t, Map{{Key: "b", Value: int64(1)}, {Key: "a", Value: int64(2)}}, map[string]float32{"a": 2, "b": 1})
	wantEqual(t, Set{int64(256), int64(1)}, map[uint16]struct{}{1: {}, 256: {}})
	wantEqual(t, Set{"a"}, map[string]bool{"a": true})
	wantEqual(t, Set{"a"}, []string{"a"})
	wantEqual(t, id, [16]byte(id))
	wantEqual(t, id, "ab000000-0000-0000-0000-000000000001")
	wantEqual(t, []byte{0, 1}, []byte{0, 1})
	wantEqual(t, Char('ä'), "ä")
	wantEqual(t, Char('ä'), 'ä')
	wantEqual(t, time.Minute, time.Minute)
	wantEqual(t, decimal(-50, 3), "-0.050")
	wantEqual(t, decimal(5, -2), "5e2")
	wantEqual(t, decimal(500, 2), int8(5))
	wantEqual(t, decimal(25, 2), 0.25)
	wantEqual(t, decimal(1999, 2), money{2, 1999})
	wantEqual(t, Decimal{Unscaled: new(big.Int).SetUint64(math.MaxUint64)}, uint64(math.MaxUint64))
	wantEqual(t, Expiring{1, "a"}, "a")
}

// TestRefusals checks that no value is changed to make it fit.
func TestRefusals(t *testing.T) {
	type pair struct{ A, B int64 }
	wantError[[]pair](t, []any{named("a", int64(1), "b", nil)}, "field [].B: it is null")
	wantError[pair](t, named("a", int64(1), "c", int64(1)), `field "c" of "Pojo" has no counterpart`)
	wantError[pair](t, Struct{Values: []any{int64(1)}}, "has 1 fields")
	wantError[pair](t, decimal(1, 2), "does not fit")
	wantError[struct{ AB, Ab bool }](t, named("ab", true), "another field also matches")
	wantError[float64](t, int64(1<<53+1), "does not fit")
	wantError[float64](t, int64(math.MaxInt64), "does not fit")
	wantError[float64](t, decimal(1, 1), `"0.1" does not fit into float64`)
	wantError[float32](t, 0.1, "does not fit")
	wantError[int64](t, 1.0, "does not fit")
	wantError[int64](t, decimal(15, 1), "does not fit")
	wantError[int64](t, decimal(1, math.MinInt32), "does not fit")
	wantError[time.Time](t, int64(1), "does not fit")
	wantError[string](t, Char(0xd800), "does not fit")
	wantError[[2]bool](t, []any{true}, "does not fit")
	wantError[map[int64]bool](t, Set{decimal(1, 0), decimal(10, 1)}, `the keys "1" and "1.0" of a map become equal`)
	wantError[map[float64]bool](t, Set{0.0, math.Copysign(0, -1)}, "become equal")
	wantError[*string](t, Raw{Reason: errors.New("a class of Kryo")}, "a class of Kryo")
}

// TestIntegers compares random integers of all magnitudes with Go's conversions.
func TestIntegers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		i := int64(r.Uint64()) >> r.IntN(64)
		checkInteger[int8](t, i)
		checkInteger[uint8](t, i)
		checkInteger[int16](t, i)
		checkInteger[uint32](t, i)
		checkInteger[int64](t, i)
		checkInteger[uint64](t, i)
	}
}

func checkInteger[T int8 | uint8 | int16 | uint32 | int64 | uint64](t *testing.T, i int64) {
	t.Helper()
	if int64(T(i)) == i && (T(i) < 0) == (i < 0) {
		wantEqual(t, i, T(i))
	} else {
		wantError[T](t, i, "does not fit")
	}
}

func TestDroppedAndAddedFields(t *testing.T) {
	type inner struct {
		A   int64
		New string
	}
	c := codecFor[struct{ In inner }](t)
	e := encoder(t, c.Schema())
	e.AllowDrop = true
	got, err := e.Append(nil, named("in", named("a", int64(1), "old", Raw{})))
	if err != nil || !bytes.Equal(got, c.Append(nil, struct{ In inner }{inner{A: 1}})) ||
		!slices.Equal(e.Dropped(), []string{"In.old"}) || !slices.Equal(e.Added(), []string{"In.New"}) {
		t.Errorf("%x, %v, dropped %q, added %q", got, err, e.Dropped(), e.Added())
	}
	if _, err := e.Append(nil, named("other", true)); err == nil {
		t.Error("all fields of a value were dropped")
	}
}

func TestDated(t *testing.T) {
	e := encoder(t, codec.Dated(codecFor[bool](t), nil).Schema())
	e.Now = 9
	for v, want := range map[any]int64{true: 9, Expiring{5, true}: 5} {
		if got, err := e.Append(nil, v); err != nil || codec.DateOf(got) != want {
			t.Errorf("%v: %x, %v", v, got, err)
		}
	}
}

func TestShow(t *testing.T) {
	v := named("m", Map{{Key: Struct{Values: []any{int64(1), Char('x')}}, Value: math.NaN()}}, "s", Set{decimal(150, 2)},
		"e", Expiring{0, Raw{[]byte{1}, errors.New("why")}})
	const want = `{"m":{"[1,\"x\"]":"NaN"},"s":["1.50"],` +
		`"e":{"last-access":"1970-01-01T00:00:00Z","value":{"bytes":"01","reason":"why"}}}`
	if got, err := json.Marshal(Show(v)); err != nil || string(got) != want {
		t.Errorf("%s, %v", got, err)
	}
	if got := Quote("\x1b[2J" + strings.Repeat("ä", 99)); strings.Contains(got, "\x1b") || len(got) > 100 {
		t.Errorf("quoted as %q", got)
	}
}

// TestDecodedValuesEncode checks that an Encoder is the inverse of layout.Decode, for values and keys.
func TestDecodedValuesEncode(t *testing.T) {
	type key struct {
		On     bool
		Ints   [2]int16
		Big    uint64
		Small  [3]float32
		Large  [3]float64
		Name   string
		Raw    []byte
		Digest [2]byte
		At     time.Time
	}
	type value struct {
		Keys []key
		Map  map[string]*int8
	}
	k := key{true, [2]int16{math.MinInt16, 1}, math.MaxUint64, [3]float32{-0.1, 0, float32(math.NaN())},
		[3]float64{math.Inf(-1), 5e-324, math.NaN()}, "a\x00\xff", []byte{0, 1}, [2]byte{1, 2}, time.Unix(-1<<40, 5)}
	v := value{[]key{k, {}}, map[string]*int8{"a": nil, "b": new(int8(-1))}}
	keys, err := codec.ForKey[key]()
	if err != nil {
		t.Fatal(err)
	}
	values := codecFor[value](t)
	for e, b := range map[*Encoder][]byte{encoder(t, keys.Schema()): keys.Append(nil, k), encoder(t, values.Schema()): values.Append(nil, v)} {
		decoded, n, err := layout.Decode(e.root.Type, b, e.key, func(_ *layout.Type, v any) any { return v })
		if err != nil || n != len(b) {
			t.Fatalf("decoded %d of %d bytes: %v", n, len(b), err)
		}
		if got, err := e.Append(nil, decoded); err != nil || !bytes.Equal(got, b) {
			t.Errorf("%v is encoded as %x, %v; want %x", decoded, got, err, b)
		}
	}
}

// A time of Java keeps its zone in a value, and loses it in a key, or if its rules are not known.
func TestZonedTimes(t *testing.T) {
	at := time.Date(2026, 3, 2, 0, 30, 0, 0, time.FixedZone("", 3600))
	values := codecFor[time.Time](t)
	for zone, want := range map[string]string{"Europe/Berlin": "+0200 CEST", "+01:00": "+0100 +0100", "Mars/Olympus": "+0100 +0100", "Asia/Tokyo": "+0100 +0100"} {
		e := encoder(t, values.Schema())
		b, err := e.Append(nil, Zoned{at, zone})
		got, _, _ := values.Decode(b)
		if lost := zone == "Mars/Olympus" || zone == "Asia/Tokyo"; err != nil || got.AddDate(0, 1, 0).String() != "2026-04-02 00:30:00 "+want || lost != (len(e.Lost()) > 0) {
			t.Errorf("%s: %v, %v, lost %v", zone, got, err, e.Lost())
		}
	}
	keys, _ := codec.ForKey[time.Time]()
	e := encoder(t, keys.Schema())
	if b, err := e.Append(nil, Zoned{at, "Europe/Berlin"}); err != nil || !bytes.Equal(b, keys.Append(nil, at)) || len(e.Lost()) != 1 {
		t.Errorf("the key is %x, %v, lost %v", b, err, e.Lost())
	}
}
