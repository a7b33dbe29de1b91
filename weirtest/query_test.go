package weirtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/weirstream/weir"
)

// TestQuery: queries of a running job return the content of its state, whichever subtask
// and TaskManager has the key, before and after a failure. State that is not queryable is
// refused.
func TestQuery(t *testing.T) {
	in := NewFeed(t, 1, 2, 3, 4, 5, 6, 7, 8, 101, 108)
	var got []string
	c := Run(t, func(env *weir.Env) error {
		env.From("in", weir.Source[int](in)).KeyBy(func(v int) string { return fmt.Sprint(v % 100) }).
			Process("op", func(s *weir.Setup) *kinds { return newKinds(s, weir.Queryable) }).Print()
		return nil
	}, TaskManagers(3), Capture("op-print", &got))
	ask := func() {
		t.Helper()
		for state, want := range map[string]string{
			"value": "%d", "list": "[%d]", "dict": `[{"key":%d,"value":-%[1]d}]`, "most": "%d", "mean": `{"N":1,"Sum":%d}`,
		} {
			for k := 2; k < 8; k++ {
				if got, want := c.Query("op", state, fmt.Sprint(k)), fmt.Sprintf(want, k); got != want {
					t.Errorf("%s of %d is %s, want %s", state, k, got, want)
				}
			}
		}
		if got := c.Query("op", "list", "1"); got != "[1,101]" {
			t.Errorf("list of 1 is %s", got)
		}
		if got := c.Query("op", "value", "77"); got != "" {
			t.Errorf("got a value for key 77, which has none: %s", got)
		}
	}
	c.AwaitCaptured("op-print", 10)
	ask()
	c.KillTaskManager(1)
	ask()
	in.End()
	c.Wait()
}

// TestQueryOperators queries each operator that takes the option weir.Queryable.
func TestQueryOperators(t *testing.T) {
	type change = weir.Change[int, int]
	type total struct {
		Sum int `aggregate:"sum"`
	}
	changes := []change{{Key: 1, Row: 2}, {Key: 2, Row: 3}, {Key: 3, Row: 4}, {Kind: weir.Update, Key: 2, Row: 9}, {Kind: weir.Delete, Key: 3}}
	in := NewFeed(t, changes...)
	add := func(a, b int) int { return a + b }
	on := func(_, row int) (int, bool) { return row, true }
	j := Run(t, func(env *weir.Env) error {
		s := env.From("in", weir.Source[change](in), weir.Parallelism(1))
		keys := s.Map("keys", func(c change) int { return c.Key }, weir.Parallelism(1)).KeyBy(weir.Self)
		keys.Reduce("reduce", add, weir.Queryable).Discard("")
		keys.Fold("fold", 100, add, add, weir.Queryable).Discard("")
		keys.JoinTable(env.FromSlice("slice", changes[:2])).Apply("join-table", add, weir.Queryable).Discard("")
		weir.WithOldRows("old", s, weir.Queryable).Discard("")
		table := weir.AsTable("table", s, weir.Queryable)
		table.Filter("filter", func(_, row int) bool { return row < 5 }, weir.Queryable).Changes().Discard("")
		table.Map("map", add, weir.Queryable).Changes().Discard("")
		table.Join("join", table, on, add, weir.Queryable).Changes().Discard("")
		table.LeftJoin("left-join", table, on, func(l, r int, _ bool) int { return l + r }, weir.Queryable).Changes().Discard("")
		table.GroupBy("group", func(key, row int) (int, total) { return (key + 1) / 2, total{row} }, weir.Queryable).Changes().Discard("")
		return nil
	}, TaskManagers(2))
	ctx, cancel := j.context()
	defer cancel()
	for _, c := range []struct {
		uid, state string
		want       [3]string // for the keys from 1
	}{
		{"reduce", "value", [3]string{"1", "4", "6"}},
		{"fold", "value", [3]string{"101", "104", "106"}},
		{"join-table", "rows", [3]string{"2", "3"}},
		{"old", "rows", [3]string{"2", "9"}},
		{"table", "rows", [3]string{"2", "9"}},
		{"filter", "rows", [3]string{"2"}},
		{"map", "rows", [3]string{"3", "11"}},
		{"join", "rows", [3]string{"11"}},
		{"left-join", "rows", [3]string{"11", "9"}},
		{"group", "rows", [3]string{`{"Sum":11}`}},
	} {
		var got [3]string
		for got != c.want {
			select {
			case <-time.After(10 * time.Millisecond): // within the limit of queries a second
			case <-ctx.Done():
				t.Fatalf("%s has %q, want %q", c.uid, got, c.want)
			}
			for i := range got {
				got[i] = j.Query(c.uid, c.state, fmt.Sprint(i+1))
			}
		}
	}
	in.End()
	j.Wait()
}
