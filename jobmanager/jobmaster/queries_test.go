package jobmaster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var (
	keys  = must(codec.ForKey[int64]())
	texts = must(codec.For[string]())
)

// graph returns the graph of a job with a keyed operator at parallelism 3.
func graph(t *testing.T) *job.Graph {
	t.Helper()
	state := func(name string, kind metapb.StateKind, queryable bool) *metapb.State {
		return &metapb.State{
			Name: name, Kind: kind, ValueSchema: texts.Schema(), NamespaceSchema: keys.Schema(), Queryable: queryable,
		}
	}
	plan := &metapb.Plan{FormatVersion: 1, Name: "j", Operators: []*metapb.Operator{
		{Uid: "in", Name: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{
			Uid: "count", Name: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, KeySchema: keys.Schema(),
			Inputs: []*metapb.Input{{
				From: 0, Distribution: metapb.Distribution_DISTRIBUTION_HASH, RecordType: "string",
				RecordSchema: texts.Schema(),
			}},
			States: []*metapb.State{
				state("last", metapb.StateKind_STATE_KIND_VALUE, true),
				state("list", metapb.StateKind_STATE_KIND_LIST, true),
				state("map", metapb.StateKind_STATE_KIND_MAP, true),
				state("own", metapb.StateKind_STATE_KIND_VALUE, false),
			},
		},
	}}
	return must(job.NewGraph(plan, 3))
}

// TestResolveQuery checks that a query is routed to the subtask that owns the key, and that invalid
// queries are refused with the right code.
func TestResolveQuery(t *testing.T) {
	g := graph(t)
	for k := range int64(50) {
		q := must(resolveQuery(g, api.StateQuery{UID: "count", State: "last", Key: fmt.Sprint(k)}))
		if want := stream.SubtaskOf(stream.GroupOf(keys.Hash(k)), 3); q.Subtask.Index != want ||
			g.VertexUID(q.Subtask.Vertex) != "count" {
			t.Errorf("key %d: %v, want subtask %d", k, q.Subtask, want)
		}
	}
	for _, c := range []struct {
		q    api.StateQuery
		kind error
		code string
		text string
	}{
		{
			api.StateQuery{UID: "cuont", State: "last", Key: "1"}, api.ErrNotFound, "OPERATOR_NOT_FOUND",
			`no operator "cuont"`,
		},
		{
			api.StateQuery{UID: "count", State: "lst", Key: "1"}, api.ErrNotFound, "STATE_NOT_FOUND",
			"its queryable states are last, list, map",
		},
		{
			api.StateQuery{UID: "in", State: "last", Key: "1"}, api.ErrNotFound, "STATE_NOT_FOUND",
			"the operator has no queryable state",
		},
		{
			api.StateQuery{UID: "count", State: "own", Key: "1"}, api.ErrConflict, "STATE_NOT_QUERYABLE",
			"its queryable states are last",
		},
		{
			api.StateQuery{UID: "count", State: "last", Key: "ann"}, api.ErrInvalid, "BAD_KEY",
			`"ann" is not of type int64`,
		},
	} {
		_, err := resolveQuery(g, c.q)
		var e *api.Error
		if !errors.Is(err, c.kind) || !errors.As(err, &e) || e.Code != c.code ||
			!strings.Contains(err.Error(), c.text) {
			t.Errorf("%+v: %v (%+v), want %s with %q", c.q, err, e, c.code, c.text)
		}
	}
}

// TestDecodeResponse checks that a subtask's response is converted to JSON using the program's
// schemas.
func TestDecodeResponse(t *testing.T) {
	g, text := graph(t), func(s string) []byte { return texts.Append(nil, s) }
	for _, c := range []struct {
		state    string
		response *weirpb.StateAnswer
		want     string // the value, or the code of the error
	}{
		{"last", &weirpb.StateAnswer{Values: [][]byte{text("x")}}, `"x"`},
		{"list", &weirpb.StateAnswer{Values: [][]byte{text("x"), text("y")}}, `["x","y"]`},
		{
			"map", &weirpb.StateAnswer{Values: [][]byte{text("x")}, Keys: [][]byte{keys.Append(nil, -7)}},
			`[{"key":-7,"value":"x"}]`,
		},
		{"last", &weirpb.StateAnswer{}, "KEY_NOT_FOUND"},
		{"last", &weirpb.StateAnswer{Failure: "gone"}, "STATE_UNAVAILABLE"},
		{"last", &weirpb.StateAnswer{Failure: "much", TooLarge: true}, "STATE_TOO_LARGE"},
	} {
		v, err := must(resolveQuery(g,
			api.StateQuery{UID: "count", State: c.state, Key: "-1"})).decodeResponse(c.response)
		var e *api.Error
		switch {
		case errors.As(err, &e):
			if e.Code != c.want {
				t.Errorf("%v: %v, want %s", c.response, err, c.want)
			}
		case err != nil || string(v.Value) != c.want || string(v.Key) != "-1" ||
			v.Kind != map[string]string{"last": "value"}[c.state] && v.Kind != c.state:
			t.Errorf("%v: %+v, %v; want %s", c.response, v, err, c.want)
		}
	}
}

// TestQueryTracker checks that responses reach their callers, that the limits on queries apply, and
// that queries without a response expire.
func TestQueryTracker(t *testing.T) {
	q := must(resolveQuery(graph(t), api.StateQuery{UID: "count", State: "last", Key: "1"}))
	runs := execgraph.Execution{State: execgraph.TaskRunning, Incarnation: 7}
	now, reply := time.Unix(1e9, 0), make(chan *weirpb.StateAnswer, 2*maxPendingQueries)
	var o queryTracker
	ask := func(x execgraph.Execution, ok bool) (*weirpb.QueryState, string) {
		c, err := o.begin(now, q, x, ok, reply)
		var e *api.Error
		if errors.As(err, &e) {
			return c, e.Code
		}
		return c, ""
	}
	if _, code := ask(runs, false); code != "STATE_UNAVAILABLE" {
		t.Errorf("without an attempt: %s", code)
	}
	if _, code := ask(execgraph.Execution{State: execgraph.Initializing}, true); code != "STATE_UNAVAILABLE" {
		t.Errorf("while the subtask starts: %s", code)
	}
	for i := range maxPendingQueries {
		if c, code := ask(runs, true); code != "" || c.Id != uint64(i+1) || c.Incarnation != 7 ||
			c.Limit != maxResponseBytes {
			t.Fatalf("query %d: %v, %s", i, c, code)
		}
	}
	if _, code := ask(runs, true); code != "TOO_MANY_QUERIES" {
		t.Errorf("one more: %s", code)
	}
	o.deliver(&weirpb.StateAnswer{Id: 5})
	o.deliver(&weirpb.StateAnswer{Id: 5}) // a duplicate
	if len(reply) != 1 || (<-reply).Id != 5 {
		t.Error("the response was not delivered exactly once")
	}
	if _, code := ask(runs, true); code != "" {
		t.Errorf("after a response: %s", code)
	}
	now = now.Add(queryTimeout + time.Second)
	for i := range maxQueriesPerSecond { // the pending queries have expired, so only the rate limit applies
		c, code := ask(runs, true)
		if code != "" {
			t.Fatalf("query %d of a second: %s", i, code)
		}
		o.deliver(&weirpb.StateAnswer{Id: c.Id})
		<-reply
	}
	if _, code := ask(runs, true); code != "TOO_MANY_QUERIES" {
		t.Errorf("one more in that second: %s", code)
	}
}

// TestQueryHints checks that weir.Queryable is advised only where a program can give it.
func TestQueryHints(t *testing.T) {
	value := func(name string) *metapb.State {
		return &metapb.State{Name: name, Kind: metapb.StateKind_STATE_KIND_VALUE}
	}
	const rows = `operator "sales" the option weir.Queryable, and query its state "rows"`
	for name, c := range map[string]struct {
		op    *metapb.Operator
		state *metapb.State
		want  string
	}{
		"Process":         {&metapb.Operator{}, value("total"), "declare it"},
		"Fold":            {&metapb.Operator{}, value("value"), "Fold"},
		"JoinTable":       {&metapb.Operator{Uid: "sales", KeepsTable: true}, value("rows"), rows},
		"Table.Filter":    {&metapb.Operator{Uid: "sales", View: job.ViewFilter}, nil, rows},
		"stage":           {&metapb.Operator{Uid: "sales#match", View: job.ViewJoin}, value("right"), rows},
		"queryable table": {&metapb.Operator{KeepsTable: true, States: []*metapb.State{{Queryable: true}}}, value("marks"), ""},
		"sink":            {&metapb.Operator{View: job.ViewTransactions}, nil, ""},
		"temporal join":   {&metapb.Operator{}, value("weir.current"), ""},
		"window":          {&metapb.Operator{StateShape: "windows"}, &metapb.State{Kind: metapb.StateKind_STATE_KIND_MAP}, ""},
		"operator state":  {&metapb.Operator{}, &metapb.State{Kind: metapb.StateKind_STATE_KIND_UNION_LIST}, ""},
	} {
		got := strings.Join(queryHints(c.op, c.state), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: the hint is %q, want %q", name, got, c.want)
		}
	}
}
