package serializer

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// sample is a snapshot and some values that testdata/Samples.java has written.
type sample struct {
	name     string
	snapshot []byte
	values   [][]byte
}

func samples(t testing.TB) (all []sample) {
	t.Helper()
	b, err := os.ReadFile("testdata/samples.bin")
	if err != nil {
		t.Fatal(err)
	}
	for r := javaio.FromBytes(b); r.More(); {
		s := sample{name: r.UTF(), snapshot: r.Blob()}
		for range r.Count() {
			s.values = append(s.values, r.Blob())
		}
		all = append(all, s)
	}
	return all
}

func sampleNamed(t testing.TB, name string) sample {
	all := samples(t)
	return all[slices.IndexFunc(all, func(s sample) bool { return s.name == name })]
}

// decode reads a snapshot and a value, each to its last byte.
func decode(snapshot, value []byte) (*Type, any, error) { return decodeRelease(2, snapshot, value) }

func decodeRelease(release int, snapshot, value []byte) (*Type, any, error) {
	r := javaio.FromBytes(snapshot)
	r.Release = release
	t := Read(r)
	if err := r.End(); err != nil {
		return t, nil, err
	}
	r.Reset(value)
	v := t.Decode(r)
	return t, v, r.End()
}

// show returns a value as JSON, or why it is not supported.
func show(t testing.TB, v any, err error) string {
	t.Helper()
	if errors.Is(err, javaio.ErrUnsupported) {
		return err.Error()
	} else if err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(dynamic.Show(v))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestSamples(t *testing.T) {
	const (
		nanos  = `"1969-12-31T23:59:58.123456789Z"`
		millis = `"1969-12-31T23:59:59.999Z"`
		day    = `"2024-02-29T00:00:00Z"`
		own    = `the serializer "Samples$OwnSnapshot" is not supported`
	)
	want := map[string][]string{
		"strings": {`""`, `null`, "\"zoë €\uffee 😀!\"", `"` + strings.Repeat("€", 70) + `"`,
			"a string with half of a surrogate pair is not supported"},
		"numbers":  {`[-1,-2,-3,-9223372036854775808,-0.5,"é"]`},
		"decimals": {`null`, `"0"`, `"1"`, `"10"`, `"0.10"`, `"-1.28"`, `"-123456789012345678901.5"`, `"5e3"`},
		"times": {`[` + nanos + `,` + nanos + `,"1969-12-31T23:59:58.123Z",` + day +
			`,"13h14m15.000000016s","2024-02-29T13:14:15.000000016Z"]`, `[null,null,null,null,null,null]`},
		"empty": {`[[],null]`},
		"array": {`[1,null]`},
		"row":   {`[1,2,3,4,5,6,null]`, `{"f0":null,"f1":2,"f2":3,"f3":4,"f4":5,"f5":null,"f6":7,"row_kind":"DELETE"}`},
		"record": {`null`, `{"id":1,"items":null,"prices":null,"tags":null,"tier":null}`,
			`{"id":2,"items":["a",null],"prices":{"a":null},"tags":[3],"tier":"GOLD"}`},
		"subclass": {`{"name":null}`,
			`the subclass "Samples$Dog", whose fields Flink has not stored because it is not registered, is not supported`},
		"holder":   {`{"id":0,"own":null}`, own},
		"own":      {own},
		"elements": {`{"timestamp":null,"value":1}`, `{"watermark":5}`},
		"avro": {`{"tier":"GOLD","tiers":{"zoë":["GOLD","GOLD"]},"any":{"int":null,"string":null,"Pair":"AQI="},` +
			`"next":{"tier":"GOLD","tiers":{},"any":null,"next":null}}`},
		"avro logical": {`{"a":` + day + `,"b":"1s","c":"1µs","d":` + millis + `,"e":"1970-01-01T00:00:00.000001Z",` +
			`"f":"-0.01","g":"25.6","h":"00000000-0000-0001-0000-000000000002","i":1.5}`},
		"sql scalars": {`[true,-1,-2,-3,-4,0.5,1.5,` + day + `,"1s","zoë 12","12345678","AQ==","-1.50","-2.50",` + millis + `,` + nanos + `]`,
			`{"f0":null,"f1":null,"f2":null,"f3":null,"f4":null,"f5":null,"f6":null,"f7":null,"f8":null,"f9":null,` +
				`"f10":null,"f11":null,"f12":null,"f13":null,"f14":null,"f15":null,"row_kind":"UPDATE_AFTER"}`},
		"sql nested": {`[[1,null,-3],{"a longer key":[` + nanos + `,null]},{"x":1,"y":"a longer text"},{"7":2}]`},
		"sql wide":   {`[` + strings.Repeat("null,", 55) + `55,null]`},
		"sql raw":    {`[null]`, `the SQL type "org.apache.flink.table.types.logical.RawType" is not supported`},
		"sql parts":  {`["a","1.50","2.50",` + millis + `,` + nanos + `,{"1":2},"b","c"]`},
		"sql sorted": {`{"1":[2,null]}`},
	}
	all := samples(t)
	if len(all) != len(want) {
		t.Errorf("%d samples, want %d", len(all), len(want))
	}
	for _, s := range all {
		var got []string
		for _, value := range s.values {
			typ, v, err := decode(s.snapshot, value)
			if got = append(got, show(t, v, err)); typ.Length >= 0 && typ.Length != len(value) {
				t.Errorf("%s: Length is %d, but a value has %d bytes", s.name, typ.Length, len(value))
			}
		}
		if !slices.Equal(got, want[s.name]) {
			t.Errorf("%s:\n got %q\nwant %q", s.name, got, want[s.name])
		}
	}
}

func TestDescriptions(t *testing.T) {
	for _, c := range []struct {
		name, text, unreadable string
		kind                   Kind
		length                 int
	}{
		{"numbers", "Tuple<byte, short, int, long, float, char>", "", Plain, 21},
		{"record", "Order{id long; items List<String?>?; prices Map<String?, long>?; tags Set<int>?; tier enum Tier}", "", Plain, -1},
		{"avro", "Avro<Node{tier enum Tier; tiers map<array<Tier>>; any union{int int; string string; Pair Pair}; next Node?}>", "", Plain, -1},
		{"holder", "Holder{id int; own Own}", `field "own": the serializer "Samples$OwnSnapshot" is not supported`, Plain, -1},
		{"own", "List<Own>", `the serializer "Samples$OwnSnapshot" is not supported`, List, -1},
	} {
		typ, unreadable := Read(javaio.FromBytes(sampleNamed(t, c.name).snapshot)), ""
		if err := typ.Unreadable(); err != nil {
			unreadable = err.Error()
		}
		if typ.String() != c.text || unreadable != c.unreadable || typ.Kind != c.kind || typ.Length != c.length {
			t.Errorf("got %s, %q, kind %d, length %d; want %+v", typ, unreadable, typ.Kind, typ.Length, c)
		}
	}
}

// TestRowKind checks that the kind of a row is refused without a field for it, and kept with one.
func TestRowKind(t *testing.T) {
	type plain struct{ F0, F1, F2, F3, F4, F5, F6 *int32 }
	type changed struct {
		F0, F1, F2, F3, F4, F5, F6 *int32
		RowKind                    string
	}
	s := sampleNamed(t, "row")
	for i, kind := range []string{"", "DELETE"} {
		_, v, _ := decode(s.snapshot, s.values[i])
		if _, err := convert[plain](t, v); (err != nil) != (kind != "") {
			t.Errorf("kind %q without a field: %v", kind, err)
		}
		if got, err := convert[changed](t, v); err != nil || got.RowKind != kind || *got.F1 != 2 {
			t.Errorf("kind %q: got %+v, %v", kind, got, err)
		}
	}
}

func convert[T any](t *testing.T, v any) (x T, err error) {
	t.Helper()
	c, err := codec.For[T]()
	if err != nil {
		t.Fatal(err)
	}
	e, err := dynamic.NewEncoder(c.Schema())
	if err != nil {
		t.Fatal(err)
	}
	b, err := e.Append(nil, v)
	if err == nil {
		x, _, err = c.Decode(b)
	}
	return x, err
}

func BenchmarkDecode(b *testing.B) {
	s := sampleNamed(b, "record")
	r := javaio.FromBytes(s.snapshot)
	typ := Read(r)
	b.SetBytes(int64(len(s.values[2])))
	b.ReportAllocs()
	for b.Loop() {
		r.Reset(s.values[2])
		typ.Decode(r)
	}
}
