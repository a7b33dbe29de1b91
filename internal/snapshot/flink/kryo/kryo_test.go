package kryo

import (
	"bytes"
	"encoding/base64"
	"errors"
	"math"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// sample is a value that testdata/Samples.java has written.
type sample struct {
	name     string // of the snapshot and the value
	release  int
	snapshot []byte
	data     []byte
}

func readSamples(t testing.TB) []sample {
	var all []sample
	for _, file := range []sample{{name: "testdata/flink-1.20.txt", release: flink1}, {name: "testdata/flink-2.3.txt", release: flink2}} {
		text, err := os.ReadFile(file.name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			words := strings.Fields(line)
			data, err := base64.StdEncoding.DecodeString(words[2])
			if err != nil {
				t.Fatal(err)
			}
			if words[0] == "snapshot" {
				file.name, file.snapshot = words[1], data
			} else {
				all = append(all, sample{file.name + "/" + words[1], file.release, file.snapshot, data})
			}
		}
	}
	return all
}

func (s sample) readSnapshot() (*Snapshot, error) {
	r := javaio.FromBytes(s.snapshot)
	r.Release = s.release
	snapshot := ReadSnapshot(r, r.Int32())
	return snapshot, r.End()
}

func (s sample) decode() (any, error) {
	snapshot, err := s.readSnapshot()
	if err != nil {
		return nil, err
	}
	r := javaio.FromBytes(s.data)
	v := Decode(r, snapshot)
	return v, r.End()
}

func find(t *testing.T, name string, release int) sample {
	all := readSamples(t)
	return all[slices.IndexFunc(all, func(s sample) bool { return s.name == name && s.release == release })]
}

// list returns its arguments, with each int as an int64.
func list(all ...any) []any {
	for i, v := range all {
		if n, ok := v.(int); ok {
			all[i] = int64(n)
		}
	}
	return append([]any{}, all...)
}

func mapOf(keysAndValues ...any) dynamic.Map {
	m := dynamic.Map{}
	for p := range slices.Chunk(list(keysAndValues...), 2) {
		m = append(m, dynamic.Pair{Key: p[0], Value: p[1]})
	}
	return m
}

func setOf(all ...any) dynamic.Set { return list(all...) }

func times(n int, v any) []any { return list(slices.Repeat([]any{v}, n)...) }

func decimal(unscaled string, scale int32) dynamic.Decimal {
	n, _ := new(big.Int).SetString(unscaled, 10)
	return dynamic.Decimal{Unscaled: n, Scale: scale}
}

// refusal is a part of the expected ErrUnsupported.
type refusal string

// expected returns the values of the samples, which are the same for both versions.
func expected() map[string]any {
	local := func(offset int) time.Time { return time.Date(2024, 2, 29, 13, 14, 15, 16, time.FixedZone("", offset)) }
	zoned := func(offset int, zone string) dynamic.Zoned { return dynamic.Zoned{Time: local(offset), Zone: zone} }
	autumn := func(hour, offset int) dynamic.Zoned {
		return dynamic.Zoned{Time: time.Date(2024, 10, 27, hour, 30, 0, 0, time.FixedZone("", offset)), Zone: "Europe/Berlin"}
	}
	utc := func(seconds, nanos int64) time.Time { return time.Unix(seconds, nanos).UTC() }
	day, shared := time.Date(2024, 2, 29, 0, 0, 0, 0, time.UTC), list("text", 1000)
	ordered := func(v any) dynamic.Ordered { return dynamic.Ordered{Of: v} }
	set, entries := setOf("a", "b"), mapOf("a", 1, "b", list("a"))
	const own = ` in Kryo with a serializer of the job`
	return map[string]any{
		"plain/null":     nil,
		"plain/boxed":    list(true, -2, dynamic.Char('é'), -300, math.MinInt32, int64(math.MinInt64), int64(math.MaxInt64), 1.5, -0.1),
		"plain/strings":  list("", "a", "ab", strings.Repeat("x", 40), strings.Repeat("y", 70), "é€\x00😀", "sb", "sf"),
		"plain/integers": list(decimal("0", 0), decimal("-129", 0), decimal("1180591620717411303424", 0)),
		"plain/decimals": list(decimal("0", 0), decimal("1", 0), decimal("-1250", 2), decimal("1", -3),
			decimal("123456789012", 2), decimal("-1234567890123456789012345", 1)),
		"plain/uuid":     dynamic.UUID([]byte("\xf8\x1d\x4f\xae\x7d\xec\x11\xd0\xa7\x65\x00\xa0\xc9\x1e\x6b\xf6")),
		"plain/names":    list("EUR", "urn:a"),
		"plain/optional": list("a", nil, list(1)),
		"plain/primitives": list([]byte{1, 255}, list(true, false), list(dynamic.Char('a'), dynamic.Char('€')), list(-2, 300),
			list(-1, 1<<30), list(-1, int64(1<<40)), list(0.5), list(0.1), list()),
		"plain/arrays": list(list("a", nil, "a"), list(1, nil), list(1, "a", nil), list(list(1), nil), list([]byte{1}),
			list(decimal("10", 0)), list(decimal("10", 0))),
		"plain/lists":      times(14, list("a", "b")),
		"plain/sets":       list(set, ordered(set), ordered(set), set),
		"plain/maps":       list(entries, ordered(entries), ordered(entries), entries, entries),
		"plain/reversed":   list(ordered(setOf("b", "a")), ordered(mapOf("b", list("a"), "a", 1)), list("b", "a")),
		"plain/empty":      slices.Concat(times(5, list()), list(ordered(setOf()), setOf(), setOf(), ordered(mapOf())), times(3, mapOf())),
		"plain/single":     list(list(1), setOf(1), setOf(1), mapOf(1, nil), mapOf(1, 2), mapOf(1, 2)),
		"plain/nulls":      list(list(nil, nil), list(1, nil), list("a", nil, "a"), list(1, nil, "a"), list(1, nil, "a")),
		"plain/long":       times(100, 1),
		"plain/references": list(shared, 1000, "text", shared, mapOf("text", shared)),
		"plain/dates":      list(utc(0, -1e6), utc(86400, 0), utc(1, 5e8), utc(-2, 123456789)),
		"plain/instants":   list(utc(1_700_000_000, 5), utc(-1, 5)),
		"plain/durations":  list(1500*time.Millisecond, -1500*time.Millisecond),
		"plain/local": list(local(0), day, local(0).Sub(day), time.Date(-1, 1, 2, 0, 0, 0, 0, time.UTC),
			time.Duration(0), 62*time.Minute, 3723*time.Second),
		"plain/offsets": list(zoned(0, "Z"), zoned(-19800, "-05:30"), zoned(3723, "+01:02:03")),
		"plain/zoned": list(zoned(3600, "Europe/Berlin"), autumn(2, 7200), autumn(3, 3600), zoned(0, "UTC"), zoned(7200, "+02:00"),
			zoned(-10800, "GMT-03:00")),
		"plain/zones": list("Europe/Berlin", "Z", "-08:00"),
		"plain/parts": list(2024, dynamic.Struct{Names: yearMonthNames, Values: list(2024, 2)},
			dynamic.Struct{Names: monthDayNames, Values: list(2, 29)}, dynamic.Struct{Names: periodNames, Values: list(1, -2, 3)}),
		"plain/cycle":      refusal("java.util.ArrayList that contains itself"),
		"plain/user":       refusal(`"Samples$Order"`),
		"plain/comparator": refusal(`"Samples$ByLength"`),
		"plain/enum":       refusal(`"java.time.DayOfWeek"`),
		"plain/bitset":     refusal(`"java.util.BitSet"`),
		"plain/surrogate":  refusal("surrogate"),
		"plain/centuries":  refusal("292 years"),

		"registered/numbers":    list(setOf("a", "b"), dynamic.UUID{7: 1, 15: 2}, 3, day),
		"registered/user":       refusal(`"Samples$Order"`),
		"registered/serializer": refusal(`"java.util.LinkedList"` + own),
		"replaced/list":         list(1),
		"replaced/uuid":         refusal(`"java.util.UUID"` + own),
		"replaced/strings":      refusal(`"java.lang.String"` + own),
		"replaced/subclass":     refusal(`"java.util.LinkedHashMap"` + own),
		"replaced/unmodifiable": refusal(`"java.util.Collections$UnmodifiableRandomAccessList"` + own),
		"interface/long":        int64(1),
		"interface/list":        refusal(`"java.util.ArrayList"` + own),
		"user/null":             nil,
		"user/order":            refusal(`"Samples$Order"`),
	}
}

func TestSamples(t *testing.T) {
	exact := []cmp.Option{
		cmp.Comparer(func(a, b *big.Int) bool { return a.Cmp(b) == 0 }),
		cmp.Comparer(func(a, b time.Time) bool { return a.Equal(b) && a.Format("-070000") == b.Format("-070000") }),
	}
	samples, want := readSamples(t), expected()
	if len(samples) != 2*len(want) {
		t.Errorf("%d samples, want %d", len(samples), 2*len(want))
	}
	for _, s := range samples {
		got, err := s.decode()
		if text, ok := want[s.name].(refusal); ok {
			if got != nil || !errors.Is(err, javaio.ErrUnsupported) || !strings.Contains(err.Error(), string(text)) {
				t.Errorf("%s of Flink %d: got %v, %v; want a refusal with %s", s.name, s.release, got, err, text)
			}
		} else if diff := cmp.Diff(want[s.name], got, exact...); err != nil || diff != "" {
			t.Errorf("%s of Flink %d: %v\n%s", s.name, s.release, err, diff)
		}
	}
}

func TestTruncated(t *testing.T) {
	for _, s := range readSamples(t) {
		if _, err := s.decode(); err != nil {
			continue
		}
		for len(s.data) > 0 {
			s.data = s.data[:len(s.data)-1]
			if _, err := s.decode(); !errors.Is(err, javaio.ErrDamaged) {
				t.Fatalf("%s of Flink %d, cut to %d bytes: %v", s.name, s.release, len(s.data), err)
			}
		}
	}
}

func TestUnreadable(t *testing.T) {
	for _, c := range []struct {
		sample, class, want string
		release             int
	}{
		{"user/null", "Samples$Order", `the class "Samples$Order" in Kryo is not supported`, flink1},
		{"user/null", "[LSamples$Order;", `the class "[LSamples$Order;" in Kryo is not supported`, flink1},
		{"plain/null", "java.util.List", "", flink1},
		{"plain/null", "java.util.UUID", "", flink2},
		{"plain/null", "java.util.UUID", `the class "java.util.UUID" in Kryo of an unknown version is not supported`, 0},
		{"replaced/list", "java.util.UUID", `the class "java.util.UUID" in Kryo with a serializer of the job is not supported`, flink2},
	} {
		s, _ := find(t, c.sample, flink1).readSnapshot()
		s.Class, s.release = c.class, c.release
		got := ""
		if err := s.Unreadable(); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.class, got, c.want)
		}
	}
}

// TestScalaMakesNumbersUncertain replaces a registered class by one that Flink's Scala API may have
// registered before, in which case the later classes have other numbers.
func TestScalaMakesNumbersUncertain(t *testing.T) {
	s := find(t, "registered/numbers", flink1)
	s.snapshot = bytes.ReplaceAll(s.snapshot, []byte("Samples$Order"), []byte("scala.Tuple22"))
	if _, err := s.decode(); !errors.Is(err, javaio.ErrUnsupported) || !strings.Contains(err.Error(), `number 88 in Kryo, declared as "java.util.List"`) {
		t.Error(err)
	}
}

func TestBadInput(t *testing.T) {
	const named, again, huge = "\x01\x00java.util.ArrayLis\xf4\x01", "\x01\x00", "\xff\xff\xff\x7f"
	doubling := named + "\x3d" + again + "\x01\x00" // each list has two references to the one before
	for i := range byte(60) {
		doubling += again + "\x01\x02" + strings.Repeat(again+string(i+3), 2)
	}
	for _, c := range []struct {
		release    int
		data, want string
	}{
		{flink1, named + huge, "too early"},
		{flink1, named + "\xff\xff\xff\xff\x07", "the limit"},
		{flink1, named + strings.Repeat("\x01"+again+"\x01", 1000), "nesting"},
		{flink1, doubling, "stand for more than"},
		{flink2, named + "\xff\xff\xff\x7f\x00", "stand for more than"}, // only nulls
		{flink1, named + "\x01\x03\x02", "does not point to a java.lang.String"},
		{flink1, "\x01\x05", "no name"},
		{flink1, "\x0c\x01", "number 10"},
		{flink2, "\x03\x01\xff\xff\xff\x7f", "too early"},
		{flink2, "\x03\x01\x82\xff", "malformed"},
		{flink2, "\x01\x00java.time.LocalDat\xe5\x01\x01\x02\x1e", "1-02-30"},
		{flink2, "\x01\x00java.time.ZonedDateTim\xe5\x01\x01\x01\x01\xff../\xe1", `"../a"`},
	} {
		s := find(t, "plain/null", c.release)
		s.data = []byte(c.data)
		if _, err := s.decode(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: got %v, want %s", c.data, err, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, s := range readSamples(f) {
		f.Add(uint8(s.release), s.snapshot, s.data)
	}
	f.Fuzz(func(t *testing.T, release uint8, snapshot, data []byte) {
		v, err := sample{"", int(release), snapshot, data}.decode()
		if err != nil && !errors.Is(err, javaio.ErrDamaged) && !errors.Is(err, javaio.ErrUnsupported) {
			t.Fatal(err)
		}
		if err != nil && strings.ContainsFunc(err.Error(), func(r rune) bool { return r < ' ' }) {
			t.Fatalf("%q has a control character", err)
		}
		dynamic.Quote(v)
	})
}
