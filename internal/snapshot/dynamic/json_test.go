package dynamic

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
)

type shownAccount struct {
	Balance int64
	Serial  uint64
	Rate    float32
	Limits  []float64
	Opened  time.Time
	Photo   []byte
	ID      [2]byte
	Owner   *struct{ Name string }
	ByYear  map[int16]string
	Tags    map[string]struct{}
}

func shownAccountJSON(t testing.TB) (schema codec.Schema, encoded, text []byte) {
	c, err := codec.For[shownAccount]()
	if err != nil {
		t.Fatal(err)
	}
	encoded = c.Append(nil, shownAccount{
		Balance: 1<<53 + 1, Serial: math.MaxUint64, Rate: 0.1, Limits: []float64{0.1, math.Inf(-1), 5e-324, math.Copysign(0, -1)},
		Opened: time.Unix(1, 2).In(time.FixedZone("", 3600)), Photo: []byte{0xff}, ID: [2]byte{1, 2}, ByYear: map[int16]string{-1: "a", 7: "b"},
		Tags: map[string]struct{}{"1": {}},
	})
	shown, _, err := c.Schema().Show(encoded)
	if err == nil {
		text, err = json.Marshal(shown)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c.Schema(), encoded, text
}

func TestEncodeJSON(t *testing.T) {
	schema, want, text := shownAccountJSON(t)
	if got, err := EncodeJSON(schema, text, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s: %x, want %x: %v", text, got, want, err)
	}
	for _, c := range [][3]string{
		{`9007199254740993`, `9007199254740993.0`, "field Balance: 9007199254740993.0 is a floating-point number"},
		{`9007199254740993`, `1.5`, "field Balance: \"1.5\" does not fit into int64"},
		{`9007199254740993`, `null`, "field Balance: it is null"},
		{`18446744073709551615`, `18446744073709551616`, "does not fit into uint64"},
		{`[0.1,`, `[9007199254740993,`, "field Limits[]: 9007199254740993 does not fit into float64"},
		{`[0.1,`, `[1e-999,`, "does not fit into float64"},
		{`"Owner":null,`, ``, "field Owner: it is missing"},
		{`"Owner":null,`, `"Owner":null,"Age":1,`, `there is no field "Age"`},
		{`"Owner":null,`, `"Owner":null,"Owner":null,`, "it is not JSON: duplicate"},
		{`"/w=="`, `"?"`, "is not base64"},
		{`{}}}`, `{}}} 1`, "more follows"},
	} {
		if _, err := EncodeJSON(schema, []byte(strings.Replace(string(text), c[0], c[1], 1)), 0); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %s: %v, want %s", c[1], err, c[2])
		}
	}
}

// A time may be followed by its location, and null is a nil slice.
func TestEncodeJSONKeepsLocationAndNil(t *testing.T) {
	c := codecFor[struct {
		At          time.Time
		None, Empty []int
	}](t)
	b, err := EncodeJSON(c.Schema(), []byte(`{"At":"2026-03-01T23:30:00Z[Europe/Berlin]","None":null,"Empty":[]}`), 0)
	got, _, _ := c.Decode(b)
	if err != nil || got.At.AddDate(0, 1, 0).String() != "2026-04-02 00:30:00 +0200 CEST" || got.None != nil || got.Empty == nil {
		t.Errorf("got %#v, %v", got, err)
	}
}

// The bytes of a marshalled number are not taken from a text that looks like the number.
func TestEncodeJSONOfMarshalledValue(t *testing.T) {
	c := codecFor[*big.Int](t)
	want := c.Append(nil, big.NewInt(1200))
	shown, _, _ := c.Schema().Show(want)
	if got, err := EncodeJSON(c.Schema(), fmt.Appendf(nil, "%q", shown), 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%v is encoded as %x, %v; want %x", shown, got, err, want)
	}
	for _, number := range []string{`"1200"`, `1200`} {
		if _, err := EncodeJSON(c.Schema(), []byte(number), 0); err == nil || !strings.Contains(err.Error(), "after 0x") {
			t.Errorf("%s: %v", number, err)
		}
	}
}

// FuzzEncodeJSON checks that the codec can decode whatever EncodeJSON returns.
func FuzzEncodeJSON(f *testing.F) {
	schema, _, text := shownAccountJSON(f)
	f.Add(text)
	c, _ := codec.For[shownAccount]()
	f.Fuzz(func(t *testing.T, text []byte) {
		if b, err := EncodeJSON(schema, text, 0); err == nil {
			if _, err := codec.Whole(c, b); err != nil {
				t.Error(err)
			}
		}
	})
}
