package cdc

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/operator"
)

// someDatabase is never connected to.
var someDatabase = postgres.Database("postgres://127.0.0.1/none")

// TestRemovedTables holds the stored bytes of a removed table, and checks which programs remove one.
func TestRemovedTables(t *testing.T) {
	const stored = "\x02\x06\x00\x00\x01p\x00\x00\x00" + "\x02\x01a\x00\x00\x02\x00b\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00"
	s := split{kind: logSplit, origin: origin{publication: "p", tables: []*tableOrigin{{name: "a"}}}, removed: []string{"b"}}
	checkDecoding(t, stored, s)
	if got := s.encode(); string(got) != stored {
		t.Errorf("it is written as %q", got)
	}
	source := Tables(someDatabase, "slot", Of[int64, struct{ N int }]("c")).(anySource).given()
	for want, rt := range map[string]*operator.Runtime{"b a": {AddedTables: []string{"c"}}, "b": {ReloadedTables: []string{"c"}}} {
		got, err := newEnv(source, &operator.SourceContext{Runtime: rt}).restore([]byte(stored))
		if err != nil || strings.Join(got.removed, " ") != want {
			t.Errorf("the removed tables are %q, want %s; %v", got.removed, want, err)
		}
	}
}

// TestFormat holds the stored bytes of a split with all fields.
func TestFormat(t *testing.T) {
	want := split{
		kind: logSplit,
		origin: origin{server{"5", 2}, "p", revision{"3.4", "o"}, 300, []*tableOrigin{
			{"t", []fact{{definition, "c", "s", "v"}}, []relation{{9, "q", "/1", "f", 7, 8}}}, {name: "u"},
		}},
		at:     position{4, transaction{2, 3}, transaction{5, 7}, map[uint32]uint64{9: 6, 8: 1}},
		chunks: []chunk{{9, 3, 1, key{"7"}, nil}},
		pieces: []piece{{9, 1, 2, false, key{"a", ""}, snapshot{9, []uint64{5, 8}}, 11}},
	}
	const stored = "\x02\x06\x015\x02\x01p\x033.4\x01o\xac\x02" +
		"\x02\x01t\x01\x02\x01c\x01s\x01v\x01\x09\x01q\x02/1\x01f\x07\x08\x01u\x00\x00" +
		"\x04\x02\x03\x05\x07\x02\x08\x01\x09\x06" + "\x01\x09\x03\x01\x01\x017\x00" +
		"\x01\x09\x01\x02\x00\x02\x01a\x00\x0b\x09\x02\x04\x01"
	checkDecoding(t, stored, want)
	if got := want.encode(); string(got) != stored {
		t.Errorf("it is written as %q", got)
	}
}

// TestFormat1 holds the stored bytes of each kind of split in version 1.
func TestFormat1(t *testing.T) {
	const of = "\x01p\xac\x02\x05" + "\x00\x00\x2bthe server's system identifier and timeline\x035/2" + "\x00\x00\x0fthe table's OID\x019" +
		"\x00\x00\x0fthe publication\x14version 3.4, entry 8" + "\x01\x00\x10the table's file\x01f" + "\x02\x01c\x01s\x01v"
	o := origin{server{"5", 2}, "p", revision{version: "3.4"}, 300, []*tableOrigin{{
		facts:     []fact{{fixed, "", oidSubject, "9"}, {fixed, "", entrySubject, "8"}, {definition, "c", "s", "v"}},
		relations: []relation{{oid: 9, file: "f"}},
	}}}
	pieces := func(oid uint32) []piece {
		return []piece{{oid, 1, 2, false, key{"a", ""}, snapshot{9, []uint64{5, 8}}, 11}, {oid, 1, 3, true, nil, snapshot{xmax: 10}, 12}}
	}
	const two = "\x01\x02\x00\x02\x01a\x00\x0b\x09\x02\x04\x01" + "\x01\x03\x01\x00\x0c\x0a\x00"
	within := position{4, transaction{2, 3}, transaction{5, 7}, map[uint32]uint64{9: 6}}
	for stored, want := range map[string]split{
		"\x01\x01": {kind: claimedSplit},
		"\x01\x02" + of + "\x03\x00\x01\x017\x00": {kind: restSplit, origin: o, chunks: []chunk{{9, 3, 0, key{"7"}, nil}}},
		"\x01\x03" + of: {kind: assignedSplit, origin: o},
		"\x01\x04" + of + "\x00\x01\x00\x01\x017": {kind: chunkSplit, origin: o, chunks: []chunk{{9, 0, 1, nil, key{"7"}}}},
		"\x01\x05" + two: {kind: piecesSplit, pieces: pieces(onlyRelation)},
		"\x01\x06" + of + "\x04\x02\x03\x05\x07\x06" + two: {kind: logSplit, origin: o, at: within, pieces: pieces(9)},
		"\x01\x06" + of + "\x04\x00\x00\x00\x00\x00":       {kind: logSplit, origin: o, at: position{end: 4}},
		"\x01\x07": {kind: handedSplit},
	} {
		checkDecoding(t, stored, want)
		checkDecoding(t, string(want.encode()), want)
	}
}

func checkDecoding(t *testing.T, stored string, want split) {
	t.Helper()
	if got, err := decodeSplit([]byte(stored)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q is %+v, %v", stored, got, err)
	}
	for _, bad := range []string{stored[:len(stored)-1], stored + "\x01", "\x03" + stored[1:]} {
		if _, err := decodeSplit([]byte(bad)); !operator.IsFatal(err) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// FuzzSplit: a split that is accepted survives its encoding.
func FuzzSplit(f *testing.F) {
	f.Add((&split{kind: logSplit, origin: origin{tables: []*tableOrigin{{name: "t"}}}, chunks: []chunk{{}}, pieces: []piece{{}}}).encode())
	f.Add([]byte("\x01\x03\x01p\x01\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeSplit(b); err == nil {
			checkDecoding(t, string(s.encode()), s)
		}
	})
}

// TestFacts holds the stored facts: other texts would make each existing state a contradiction.
func TestFacts(t *testing.T) {
	id, mood := column{name: "id", identity: "i", version: "1"}, column{name: "mood", identity: "m", version: "2", labels: [][2]string{{"7", "glad"}}}
	tb := table{oid: 9, entry: "8", key: []column{id}, read: []column{id, mood}}
	if got := tb.facts(); !slices.Equal(got, []fact{
		{0, "", "the table's OID", "9"}, {0, "", "the primary key", "id (i)"},
		{0, "", "its entry in the publication", "8"}, {2, "", "the definition of key column id", "1"},
		{0, "mood", "column mood", "m"}, {2, "mood", "the definition of column mood", "2"}, {0, "mood", "enum label 7 of column mood", "glad"},
	}) {
		t.Errorf("%v", got)
	}
}

func TestArguments(t *testing.T) {
	type row struct{ ID int }
	errorOf := func(_ operator.Enumerator, err error) error { return err }
	for want, err := range map[string]error{
		"postgres.Database":  errorOf(Table[int, row](nil, "t", "s").NewEnumerator(nil)),
		"has no table":       errorOf(Tables(someDatabase, "s").NewEnumerator(nil)),
		"t is given twice":   errorOf(Tables(someDatabase, "s", Of[int, row]("t"), Of[int, row]("t")).NewEnumerator(nil)),
		"is empty":           errorOf(Table[int, row](someDatabase, "", "s").NewEnumerator(nil)),
		"lower-case letters": errorOf(Table[int, row](someDatabase, "t", "my-slot").NewEnumerator(nil)),
		"must be a struct":   errorOf(Table[int, string](someDatabase, "t", "s").NewEnumerator(nil)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
