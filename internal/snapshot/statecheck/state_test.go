package statecheck_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

func keeping[V any](t *testing.T) *metapb.Plan {
	return program(t, func(env *weir.Env) error {
		orders(env).KeyBy(user).Process("spent", keep[string, V](nil)).To("print", discard{})
		return nil
	})
}

// TestOrderOfSchemas checks that the report describes the change from the program that wrote the
// snapshot. If the result of a conversion is unknown because the snapshot is of
// version 0.1, the start must be refused until the user states the order.
func TestOrderOfSchemas(t *testing.T) {
	var (
		limit   = keeping[struct{ ID, Limit int8 }](t)
		added   = keeping[struct{ ID, Limit, More int8 }](t)
		dropped = keeping[struct{ ID int8 }](t)
		renamed = keeping[struct {
			ID    int8
			Cents int8 `weir:"was=Limit"`
		}](t)
		untagged = keeping[struct{ ID, Cents int8 }](t)
		reused   = keeping[struct{ ID, Cents, Limit int8 }](t)
	)
	const (
		ordered = iota // by today's programs
		marked         // by released programs on today's cluster
		unknown        // by released programs on a released cluster
	)
	snapshot := func(written int, plans ...*metapb.Plan) *metapb.CheckpointMetadata {
		m := snapshotOf(t, plans[0])
		op := m.Operators[slices.IndexFunc(m.Operators, func(o *metapb.OperatorSnapshot) bool {
			return o.Uid == "spent"
		})]
		for _, sub := range op.Subtasks {
			first, last := sub.Schemas[0], plans[1].Operators[1].States[0].ValueSchema
			sub.Schemas = append(sub.Schemas, &metapb.Schema{
				StateId: first.StateId, Kind: first.Kind, Ordinal: 1, Schema: last,
			})
			if written != unknown {
				sub.Schemas[len(sub.Schemas)-1].Successor = new(uint32(1))
			}
			if written == ordered {
				sub.Schemas[0].Successor = new(uint32(1))
			}
		}
		return m
	}
	const order = "does not record the order"
	for name, c := range map[string]struct {
		written          int
		between, now     *metapb.Plan // after limit
		problem, warning string
	}{
		"a field was dropped earlier":     {ordered, dropped, dropped, "", ""},
		"the tag is removed":              {ordered, renamed, untagged, "", ""},
		"a rollback":                      {ordered, dropped, limit, "", ""},
		"a rollback reverses the rename":  {ordered, renamed, limit, "", ""},
		"marked":                          {marked, dropped, limit, "", ""},
		"unknown, and a field comes back": {unknown, dropped, limit, order, ""},
		"unknown, and a name comes back":  {unknown, renamed, reused, order, ""},
		"unknown, and irrelevant":         {unknown, added, added, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := snapshot(c.written, limit, c.between)
			expect(t, statecheck.Check(m, c.now, statecheck.Options{}), c.problem, c.warning)
			if c.problem == "" {
				return
			}
			r := statecheck.Check(m, c.now, statecheck.Options{AllowNonRestored: true})
			expect(t, r, c.problem, "")
			hints, orders := strings.Join(r.Hints(), "\n"), []advice.TypeOrder{{UID: "spent", State: advicetest.Any, Types: []int{1, 2}}}
			if c.now == limit {
				orders[0].Types = []int{1, 2, 1}
			}
			replay := advicetest.Command(t, hints, advice.ReplayTypes(orders))
			orders[0].Types = orders[0].Types[len(orders[0].Types)-1:]
			for _, flag := range []string{replay, advicetest.Command(t, hints, advice.ReadAsLastProgram(orders))} {
				stated := statecheck.Options{TypeOrder: strings.TrimPrefix(flag, advice.TypeOrderFlag)}
				if err := statecheck.Check(m, c.now, stated).Err(); err != nil {
					t.Errorf("%s: %v", flag, err)
				}
			}
		})
	}
}

// TestWrongTypeOrder checks that an order is refused unless it can be that of the snapshot.
func TestWrongTypeOrder(t *testing.T) {
	plan := keeping[struct{ ID int8 }](t)
	state := "spent/" + plan.Operators[1].States[0].Name
	m := snapshotOf(t, plan)
	expect(t, statecheck.Check(m, plan, statecheck.Options{TypeOrder: state + ":1"}), "the snapshot records the order", "")
	for _, sub := range m.Operators[1].Subtasks {
		first := sub.Schemas[0]
		sub.Schemas = append(sub.Schemas, &metapb.Schema{StateId: first.StateId, Ordinal: 1, Schema: first.Schema, Successor: new(uint32(1))})
	}
	for order, problem := range map[string]string{
		state + ":1-2":               "",
		state:                        "does not have the form",
		state + ":1-":                "does not have the form",
		state + ":0-2":               "the numbers 1 to 2",
		state + ":3":                 "the numbers 1 to 2",
		state + ":1-2-1":             "its last type is number 2",
		state + ":2," + state + ":2": "twice",
		"spent/other:1":              `no keyed state "other"`,
		"other/total:1":              `of an operator "other"`,
	} {
		expect(t, statecheck.Check(m, plan, statecheck.Options{TypeOrder: order}), problem, "")
	}
}

func TestUnknownMappedUID(t *testing.T) {
	plan := program(t, first)
	r := statecheck.Check(snapshotOf(t, plan), plan, statecheck.Options{
		AllowNonRestored: true, MapUIDs: map[string]string{"old": "spnet"},
	})
	expect(t, r, `the program has no operator "spnet"`, "")
}
