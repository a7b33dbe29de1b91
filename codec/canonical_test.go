package codec

import (
	"math"
	"reflect"
	"testing"
	"time"
)

func TestCanonicalIsWhatDecodingGives(t *testing.T) {
	type inner struct {
		Day   time.Time
		Score float32
	}
	type key struct {
		Name string
		inner
		Raw   []byte
		Short [2]time.Time
		Long  [100]inner
		Ints  [100]int16
		Ratio float64
	}
	keys, err := ForKey[key]()
	if err != nil {
		t.Fatal(err)
	}
	canonical := Canonical[key]()
	east := time.FixedZone("east", 3600)
	for _, at := range []time.Time{{}, time.Time{}.In(east), time.Now(), time.Date(2026, 3, 2, 0, 30, 0, 7, east), time.Unix(5, 0)} {
		for _, f := range []float64{0, math.Copysign(0, -1), -1.5, math.Inf(1)} {
			k := key{Name: "a", inner: inner{at, float32(f)}, Raw: []byte{}, Short: [2]time.Time{1: at}, Ints: [100]int16{99: 4}, Ratio: f}
			k.Long[99] = k.inner
			want, _, err := keys.Decode(keys.Append(nil, k))
			if err != nil {
				t.Fatal(err)
			}
			got := canonical(k)
			negative := f < 0
			if !reflect.DeepEqual(got, want) || math.Signbit(got.Ratio) != negative || math.Signbit(float64(got.Long[99].Score)) != negative {
				t.Errorf("the key of %v and %v is %v and %v, want %v and %v", at, f, got.Day, got.Ratio, want.Day, want.Ratio)
			}
			if n := testing.AllocsPerRun(10, func() { got = canonical(k) }); n != 0 {
				t.Errorf("%v allocations for a key", n)
			}
		}
	}
}

func TestCanonicalHasOneNaN(t *testing.T) {
	type key struct {
		Wide   float64
		Narrow float32
	}
	keys, _ := ForKey[key]()
	k := key{math.Float64frombits(0xfff8000000000123), math.Float32frombits(0xffc00123)}
	want, _, _ := keys.Decode(keys.Append(nil, k))
	got := Canonical[key]()(k)
	if math.Float64bits(got.Wide) != math.Float64bits(want.Wide) || math.Float32bits(got.Narrow) != math.Float32bits(want.Narrow) {
		t.Errorf("the NaNs are %x and %x", math.Float64bits(got.Wide), math.Float32bits(got.Narrow))
	}
}

func TestCanonicalIsNilWithoutNeed(t *testing.T) {
	type plain struct {
		Name string
		IDs  [100]int64
		Set  bool
	}
	if Canonical[string]() != nil || Canonical[int64]() != nil || Canonical[plain]() != nil || Canonical[*time.Time]() != nil {
		t.Error("there is a function for a type that has one form, or is no key")
	}
}
