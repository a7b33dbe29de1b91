package sqltable

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/internal/testutil/codectest"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// replacingPaper passes for PostgreSQL when a job is planned.
type replacingPaper struct{ paper }

func (replacingPaper) ReplacesRows() {}

type sale struct{ Item string }

func TestPlanTransactions(t *testing.T) {
	db := replacingPaper{}
	sales := Into[int, sale]("sales", "id")
	for want, sink := range map[string]operator.Sink[Row]{
		"only to PostgreSQL":            Transactions(paper{}, sales),
		"has no table":                  Transactions(db),
		"table sales twice":             Transactions(db, sales, sales),
		"remove the option":             Transactions(db, sales, Upsert("id")),
		"needs the columns of the key":  Transactions(db, Into[int, sale]("sales")),
		"sqltable.Into names 2 columns": Transactions(db, Into[int, sale]("sales", "a", "b")),
		"only sqltable.Transactions":    Sink[Row](db, "sales", sales),
	} {
		if _, err := sink.NewWriter(operator.PlanSetup("out", operator.KeyInfo{})); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	for want, sink := range map[bool]operator.Sink[Row]{true: Transactions(db, sales), false: Sink[Row](db, "sales")} {
		_, hooks, err := connector.NewWriter(sink.NewWriter, operator.PlanSetup("out", operator.KeyInfo{}))
		if err != nil || len(hooks.Warnings) > 0 || (hooks.Marker != nil) != want {
			t.Errorf("%T has the hooks %+v (%v), want a marker: %v", sink, hooks, err, want)
		}
	}
}

// opaque has no codec unless the job registers one.
type opaque struct{ text string }

func (opaque) Append(dst []byte, v opaque) []byte { return append(dst, v.text...) }
func (opaque) Decode(b []byte) (opaque, error)    { return opaque{string(b)}, nil }

func TestTargetWithRegisteredType(t *testing.T) {
	type priced struct{ Price opaque }
	var types codec.Types
	if err := types.Add(codec.Custom[opaque]("opaque", 1, opaque{})); err != nil {
		t.Fatal(err)
	}
	target := Into[int, priced]("prices", "id")
	m, err := target.mapping(paper{}, &types)
	if err != nil {
		t.Fatal(err)
	}
	r := target.Write(stream.Change[int, priced]{Kind: stream.Insert, Key: 7, Row: priced{opaque{"1.50"}}})
	_, err = m.decode(r.Change)
	if got := m.values(nil); err != nil || r.Layout != m.layout || !slices.Equal(got, []any{7, opaque{"1.50"}}) {
		t.Errorf("%+v has the values %v (%v)", r, got, err)
	}
}

// A checkpoint of 0.5 has rows in flight whose values are in format 1.
func TestRowsInFlightOfAnEarlierProgram(t *testing.T) {
	type paid struct{ At time.Time }
	mapping, err := Into[int, paid]("paid", "id").mapping(paper{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	old, _ := codec.Format1[rowChange[int, paid]](nil)
	g := &group{pool: &pool{rt: &operator.Runtime{}}, state: new(operator.OperatorList[tableState])}
	m := &member{mapping: mapping, target: &target{pool: g.pool}}
	g.members, g.byName = []*member{m}, map[string]*member{"paid": m}
	g.state.Set([]tableState{{"paid", version{1, 2}, []storedLayout{{ID: 3, Schema: old.Schema()}}}})
	g.restore()

	at := time.Unix(1e9, 0).UTC()
	r := Row{"paid", hashOf(string(old.Schema())), old.Append(nil, rowChange[int, paid]{7, &paid{at}})}
	logged, err := g.layoutOf(r)
	if err != nil || logged == nil {
		t.Fatalf("the row has the layout %v: %v", logged, err)
	}
	if _, err := g.layouts[logged.ID].decode(r.Change); err != nil || !slices.Equal(m.values(nil), []any{7, at}) {
		t.Errorf("the row has the values %v: %v", m.values(nil), err)
	}
	if logged, _ := g.layoutOf(Row{Table: "paid", Layout: 1}); logged != nil {
		t.Errorf("a row of another Target has the layout %v", logged)
	}
}

// TestTransactionsGolden holds the rows in the log, the state "tables", and the versions in the fence table.
func TestTransactionsGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\x03Row\x00\x2estruct{Table string;Layout int64;Change bytes}",
		"\x01t\x02\x00\x00\x00\x00\x00\x00\x00\x01c",
		Row{"t", 2, []byte("c")})
	codectest.Golden(t,
		"\x01\x01\x09rowChange\x00\x2bstruct{Key string;Row *struct{Item string}}",
		"\x01k\x01\x01i",
		rowChange[string, sale]{"k", &sale{"i"}})
	codectest.Golden(t,
		"\x01\x01\x0atableState\x00\x8b\x01struct{Table string;Version struct{Writer int64;Checkpoint int64};Layouts []struct{ID int64;Schema bytes;Unfinished bool;Columns []string}}",
		"\x01t\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x01\x03\x00\x00\x00\x00\x00\x00\x00\x01s\x01\x01\x01k",
		tableState{"t", version{1, 2}, []storedLayout{{3, []byte("s"), true, []string{"k"}}}})
	g := group{pool: &pool{rt: &operator.Runtime{}}}
	if got := g.versionOf(wal.Batch{Job: "job", Operator: "out", Checkpoint: 2}); got != (version{0x2338ec866e754311, 2}) {
		t.Errorf("the batch has the version %x", got)
	}
}
