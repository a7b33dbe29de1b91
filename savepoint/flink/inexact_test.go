package flink_test

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/savepoint/flink"
	"github.com/weirstream/weir/window"
)

// The savepoint "inexact" was written by Inexact.java, from the same payments as the others.

type visit struct{ User, Campaign string }

// javaVisit can hold each Visit of Inexact.java.
type javaVisit struct {
	User     string
	Campaign *string
}

func markNull(v javaVisit) (visit, error) {
	if v.Campaign == nil {
		return visit{v.User, "none"}, nil
	}
	return visit{v.User, *v.Campaign}, nil
}

// visits returns the twins of an operator with a value and timers, and of one with windows.
func visits(uid string, campaigns map[string]string) []part {
	key := func(p paid) visit { return visit{p.User, campaigns[p.User]} }
	return []part{keyedBy(uid, key, valueState[int64]("amount")), func(in *weir.Stream[paid]) *weir.Stream[string] {
		return in.KeyBy(key).Window(window.Tumbling(time.Minute)).Fold(uid+"-windows", paid{},
			func(a, b paid) paid { return paid{b.User, a.Amount + b.Amount} },
			func(k visit, _ window.Span, sum paid) string { return fmt.Sprint(k, ": window ", sum.Amount) })
	}}
}

func visitRules(in *weir.Stream[paid]) *weir.Stream[string] {
	return in.KeyBy(byUser).ConnectBroadcast("rules", in.Broadcast(), func(s *weir.Setup) *shower[string] {
		m := s.BroadcastMap[visit, int64]("last")
		return &shower[string]{func() string { return fmt.Sprint(maps.Collect(m.All())) }}
	})
}

// refused returns the result of an import that must be refused.
func refused(t *testing.T, sample string, parts []part, changes ...flink.Change) api.StartCheck {
	t.Helper()
	dir := t.TempDir()
	r, err := flink.Import(t.Context(), filepath.Join("testdata/import", sample), filepath.Join(dir, "to"), planOf(t, parts...), changes...)
	if err == nil || len(r.Problems) == 0 {
		t.Fatalf("the import is not refused: %v", err)
	}
	expectNoFiles(t, dir)
	return r
}

// rowOf returns the row of a state in the report.
func rowOf(t *testing.T, r api.StartCheck, uid, state string) api.StateCheck {
	t.Helper()
	for _, op := range r.Operators {
		if i := slices.IndexFunc(op.States, func(s api.StateCheck) bool { return s.Name == state }); op.UID == uid && i >= 0 {
			return op.States[i]
		}
	}
	t.Fatalf("no state %q of %q in %+v", state, uid, r)
	return api.StateCheck{}
}

func expectTexts(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("want %q in:\n%s", w, text)
		}
	}
}

func TestNullInKeyIsZero(t *testing.T) {
	parts := append(visits("null", map[string]string{"ann": "c"}), keyed("maps", mapState[visit, int64]("null")), visitRules)
	r, s := imported(t, "inexact", parts, dropping)
	const zero = "Campaign is null in some keys, and becomes the zero value"
	for uid, state := range map[string]string{"null": "amount", "null-windows": "weir.event-timers", "maps": "null", "rules": "last"} {
		if row := rowOf(t, r, uid, state); row.Verdict != "migrated" || !strings.Contains(row.Detail, zero) {
			t.Errorf("%s: %+v", uid, row)
		}
	}
	expectWarning(t, r, `operator "null": the key's field `+zero)
	const rules = ": map[{ann }:5 {bob }:20 {zoë }:7]"
	expectOutput(t, s, 2, parts, "{ann c}: 5 true", "{bob }: 20 true",
		"{ann c}: timer 5000", "{ann c}: timer 10000", "{bob }: timer 20000", "{zoë c}: timer 7000",
		"{ann c}: window 16", "{bob }: window 21", "{zoë c}: window 7",
		"ann: map[{ann }:5]", "bob: map[{bob }:20]", "ann"+rules, "bob"+rules)
}

func TestKeysThatCollide(t *testing.T) {
	parts := append(visits("collide", map[string]string{"ann": "none"}), keyed("maps", mapState[visit, int64]("collide")), visitRules)
	r := refused(t, "inexact", parts, dropping)
	if len(r.Problems) != 3 {
		t.Errorf("problems: %q", r.Problems)
	}
	for _, p := range r.Problems {
		expectTexts(t, p, `become equal, as {"User":"ann","Campaign":""}`, "flink.ConvertKeys")
	}

	places := [][2]string{{"collide", ""}, {"collide-windows", ""}, {"maps", "collide"}, {"rules", "last"}}
	hooks := func(f func(javaVisit) (visit, error)) []flink.Change {
		all := []flink.Change{dropping}
		for _, p := range places {
			all = append(all, flink.ConvertKeys(p[0], p[1], f))
		}
		return all
	}
	_, s := imported(t, "inexact", parts, hooks(markNull)...)
	const rules = ": map[{ann none}:5 {bob none}:20 {zoë none}:7]"
	expectOutput(t, s, 3, parts, "{ann none}: 5 true", "{bob }: 20 true",
		"{ann none}: timer 5000", "{ann }: timer 10000", "{bob }: timer 20000", "{zoë }: timer 7000",
		"{ann none}: window 6", "{ann }: window 10", "{bob }: window 21", "{zoë }: window 7",
		"ann: map[{ann }:10 {ann none}:5]", "bob: map[{bob }:20]", "ann"+rules, "bob"+rules)

	for want, f := range map[string]func(javaVisit) (visit, error){
		"become equal":         func(javaVisit) (visit, error) { return visit{}, nil },
		"ConvertKeys: unknown": func(javaVisit) (visit, error) { return visit{}, errors.New("unknown") },
	} {
		r := refused(t, "inexact", parts, hooks(f)...)
		if len(r.Problems) != len(places) {
			t.Errorf("problems: %q", r.Problems)
		}
		for _, p := range r.Problems {
			expectTexts(t, p, want)
		}
	}
}

func TestMapAsKey(t *testing.T) {
	type user struct{ User string }
	parts := []part{keyedBy("map-key", func(p paid) user { return user{p.User} }, valueState[int64]("amount"))}
	_, s := imported(t, "inexact", parts, dropping)
	expectOutput(t, s, 1, parts, "{ann}: 5 true", "{bob}: 20 true")

	parts = []part{keyed("map-key", valueState[int64]("amount"))}
	expectTexts(t, fmt.Sprint(refused(t, "inexact", parts, dropping).Hints), "flink.ConvertKeys")
	byName := func(m map[string]string) (string, error) { return m["user"], nil }
	_, s = imported(t, "inexact", parts, dropping, flink.ConvertKeys("map-key", "", byName))
	expectOutput(t, s, 2, parts, "ann: 5 true", "bob: 20 true")

	for want, change := range map[string]flink.Change{
		"it was converted to int64, but the program has string": flink.ConvertKeys("map-key", "", func(b []byte) (int64, error) { return int64(len(b)), nil }),
		"no map or broadcast state of that name":                flink.ConvertKeys("map-key", "amount", byName),
	} {
		expectTexts(t, fmt.Sprint(refused(t, "inexact", parts, dropping, change).Problems), want)
	}
}

func TestReadKeysWithNull(t *testing.T) {
	s, err := flink.Open(t.Context(), "testdata/import/inexact")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	r, err := s.Operator("collide")
	if err != nil {
		t.Fatal(err)
	}
	got := map[visit]int64{}
	err = r.Values(t.Context(), "amount", func(k javaVisit, n int64) error {
		v, err := markNull(k)
		got[v] = n
		return err
	})
	if want := (map[visit]int64{{"ann", ""}: 10, {"ann", "none"}: 5, {"bob", ""}: 20, {"zoë", ""}: 7}); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

type withoutNulls struct {
	A, B string
	C    int64
	D    []string
	E    time.Time
}

// TestAllProblemsInOneRun has nulls that are spread over keys, states, elements and operators.
func TestAllProblemsInOneRun(t *testing.T) {
	windows := func(in *weir.Stream[paid]) *weir.Stream[string] {
		return in.KeyBy(byUser).Window(window.Tumbling(time.Minute)).Fold("nulls-windows", withoutNulls{},
			func(a withoutNulls, _ paid) withoutNulls { return a }, func(k string, _ window.Span, _ withoutNulls) string { return k })
	}
	parts := []part{keyed("nulls", together(valueState[withoutNulls]("one"), listState[withoutNulls]("all"))), windows}
	identity := flink.Convert("nulls", "all", func(_ string, v withoutNulls) (withoutNulls, error) { return v, nil })
	for _, changes := range [][]flink.Change{{dropping}, {dropping, identity}} {
		r := refused(t, "inexact", parts, changes...)
		if len(r.Problems) != 3 {
			t.Errorf("problems: %q", r.Problems)
		}
		for _, p := range r.Problems {
			for _, field := range "ABCDE" {
				if strings.Count(p, fmt.Sprintf("field %c: it is null", field)) != 1 {
					t.Errorf("want field %c once in %q", field, p)
				}
			}
		}
	}

	type mixed struct {
		A *int64
		C int64
	}
	r := refused(t, "inexact", []part{keyedBy("nulls", func(p paid) int64 { return p.Amount }, valueState[mixed]("one")),
		keyed("cards", valueState[struct{ User bool }]("card"))})
	expectTexts(t, fmt.Sprint(r.Problems), `the key "`, `field A: "a" does not fit`, "field C: it is null", `field "b" of`, `field "d" of`, `field "e" of`,
		`the subclass "Inexact$Blocked"`, `field User: "x" does not fit`)
}

func TestLossesAreNamed(t *testing.T) {
	type details struct {
		Zoned, Offset, UTC, Instant time.Time
		Price                       float64
		Recent, Sorted, Plain       map[string]int64
		Seen                        map[string]bool
	}
	r, _ := imported(t, "inexact", []part{keyed("details", valueState[details]("details"))}, dropping)
	row := rowOf(t, r, "details", "details")
	want := []string{
		"field Price loses the scale", "field Recent loses its order", "field Seen loses its order", "field Sorted loses its order",
	}
	if expectTexts(t, row.Detail, want...); row.Verdict != "migrated" || strings.Count(row.Detail, "loses") != len(want) {
		t.Errorf("%+v", row)
	}
	for _, w := range want {
		expectWarning(t, r, w)
	}
}

func TestLossesCanBeAvoided(t *testing.T) {
	type entry struct {
		Key   string
		Value int64
	}
	type zoned struct {
		Time time.Time
		Zone string
	}
	type details struct {
		Zoned          string
		Offset         zoned
		UTC, Instant   time.Time
		Price          string
		Recent, Sorted []entry
		Plain          map[string]int64
		Seen           []string
	}
	parts := []part{keyed("details", valueState[details]("details"))}
	r, s := imported(t, "inexact", parts, dropping)
	if row := rowOf(t, r, "details", "details"); row.Verdict != "mapped" || row.Detail != "" {
		t.Errorf("%+v", row)
	}
	const want = ": {2024-01-02T03:04:05.000000006Z[Europe/London] {2024-01-02 03:04:05 +0200 +0200 +02:00} 2024-01-02 03:04:05 +0000 UTC " +
		"1970-01-01 00:00:01.123456789 +0000 UTC 1.50 [{z 1} {a 2}] [{z 1} {a 2}] map[a:2 z:1] [z a]} true"
	expectOutput(t, s, 1, parts, "ann"+want, "bob"+want)
}
