package jobmaster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// This file implements queries of keyed state that the program declares queryable. First,
// resolveQuery uses the job graph to find the subtask that owns the key. Then queryTracker gives
// the query an id and remembers its caller. The subtask responds between two batches of records,
// with at most maxResponseBytes. If the subtask is lost, no response arrives, and the caller gives
// up after queryTimeout.

// maxResponseBytes limits the encoded size of the response to a query.
const maxResponseBytes = 1 << 20

// resolvedQuery is a state query that has been validated against the job graph.
type resolvedQuery struct {
	Subtask job.SubtaskID // the owner of the key
	uid     string
	state   *metapb.State
	keys    codec.Schema
	key     []byte
}

// resolveQuery validates q and finds the subtask that owns its key.
func resolveQuery(g *job.Graph, q api.StateQuery) (*resolvedQuery, error) {
	i := slices.IndexFunc(g.Plan.Operators, func(op *metapb.Operator) bool { return op.Uid == q.UID && !op.Hidden })
	if i < 0 {
		return nil, api.NewError(api.ErrNotFound, "OPERATOR_NOT_FOUND",
			fmt.Sprintf("the job has no operator %.80q", q.UID), advice.Describe("JOB").For("to see its operators").String())
	}
	op := g.Plan.Operators[i]
	var names []string
	var state *metapb.State
	for _, s := range op.States {
		if s.Queryable {
			names = append(names, s.Name)
		}
		if s.Name == q.State {
			state = s
		}
	}
	others := "the operator has no queryable state"
	if len(names) > 0 {
		others = "its queryable states are " + strings.Join(names, ", ")
	}
	switch {
	case state == nil:
		return nil, api.NewError(api.ErrNotFound, "STATE_NOT_FOUND",
			fmt.Sprintf("operator %q has no state %.80q; %s", q.UID, q.State, others), queryHints(op, nil)...)
	case !state.Queryable:
		return nil, api.NewError(api.ErrConflict, "STATE_NOT_QUERYABLE",
			fmt.Sprintf("state %q of operator %q is not queryable; %s", q.State, q.UID, others),
			queryHints(op, state)...)
	}
	keys := codec.Schema(op.KeySchema)
	key, err := keys.ReadKey(q.Key)
	if err != nil {
		return nil, api.NewError(api.ErrInvalid, "BAD_KEY",
			fmt.Sprintf("key %.80q of operator %q: %v", q.Key, q.UID, err))
	}
	v := g.VertexOf(i)
	n := stream.SubtaskOf(stream.GroupOf(codec.HashBytes(key)), g.Vertices[v].Parallelism)
	return &resolvedQuery{job.SubtaskID{Vertex: v, Index: n}, q.UID, state, keys, key}, nil
}

// queryHints says how a program makes a state of op queryable, if it can. state is nil if op lacks it.
func queryHints(op *metapb.Operator, state *metapb.State) []string {
	if op.KeepsTable || op.View != "" && op.View != job.ViewTransactions {
		if slices.ContainsFunc(op.States, (*metapb.State).GetQueryable) {
			return nil
		}
		return []string{fmt.Sprintf(`give operator %q the option weir.Queryable, and query its state "rows"`, job.OwnerOf(op.Uid))}
	}
	switch kind := state.GetKind(); {
	case kind < metapb.StateKind_STATE_KIND_VALUE || kind > metapb.StateKind_STATE_KIND_AGGREGATING:
		return nil // it has no values by key
	case strings.HasPrefix(state.Name, "weir."):
		return nil // a window or a join declares it
	case kind == metapb.StateKind_STATE_KIND_MAP && op.StateShape != "":
		return nil // a plan does not tell the state of each window from a map
	case kind == metapb.StateKind_STATE_KIND_VALUE && state.Name == "value":
		return []string{"give the option weir.Queryable to the Fold, Reduce or Setup.Value that declares it"}
	}
	return []string{"declare it with the option weir.Queryable"}
}

// decodeResponse converts the subtask's response to JSON, using the schemas of the state.
func (q *resolvedQuery) decodeResponse(a *weirpb.StateAnswer) (*api.StateValue, error) {
	switch {
	case a.TooLarge:
		return nil, api.NewError(api.ErrTooLarge, "STATE_TOO_LARGE",
			fmt.Sprintf("state %q of operator %q is too large for this key: "+
				"a response is limited to %d bytes, and a map to 10,000 entries", q.state.Name, q.uid, maxResponseBytes))
	case a.Failure != "":
		return nil, unavailableError(a.Failure)
	case len(a.Values) == 0:
		return nil, api.NewError(api.ErrNotFound, "KEY_NOT_FOUND",
			fmt.Sprintf("state %q of operator %q has nothing for the key", q.state.Name, q.uid))
	}
	v := &api.StateValue{
		UID: q.uid, State: q.state.Name,
		Kind: strings.ToLower(strings.TrimPrefix(q.state.Kind.String(), "STATE_KIND_")),
	}
	var err error
	if v.Key, err = toJSON(q.keys, q.key); err != nil {
		return nil, err
	}
	values := make([]json.RawMessage, len(a.Values))
	for i, b := range a.Values {
		if values[i], err = toJSON(q.state.ValueSchema, b); err != nil {
			return nil, fmt.Errorf("state %q of operator %q: %w", q.state.Name, q.uid, err)
		}
	}
	switch q.state.Kind {
	case metapb.StateKind_STATE_KIND_LIST:
		v.Value, err = json.Marshal(values)
	case metapb.StateKind_STATE_KIND_MAP:
		if len(a.Keys) != len(values) {
			return nil, fmt.Errorf("state %q of operator %q: the subtask sent %d keys with %d values", q.state.Name,
				q.uid, len(a.Keys), len(values))
		}
		entries := make([]api.StateEntry, len(values))
		for i, k := range a.Keys {
			entries[i].Value = values[i]
			if entries[i].Key, err = toJSON(q.state.NamespaceSchema, k); err != nil {
				return nil, fmt.Errorf("state %q of operator %q: %w", q.state.Name, q.uid, err)
			}
		}
		v.Value, err = json.Marshal(entries)
	default:
		v.Value = values[0]
	}
	return v, err
}

func toJSON(schema codec.Schema, b []byte) (json.RawMessage, error) {
	v, _, err := schema.Show(b)
	if err != nil {
		return nil, fmt.Errorf("show %d bytes: %w", len(b), err)
	}
	return json.Marshal(v)
}

func unavailableError(why string) error {
	return api.NewError(api.ErrConflict, "STATE_UNAVAILABLE", "the subtask that owns the key is unavailable: "+why,
		"try again when the job is RUNNING")
}

const (
	// queryTimeout is how long a query waits for the subtask, which may be busy in user code or
	// reading from disk. It is shorter than the 5 s after which clients retry.
	queryTimeout = 4 * time.Second
	// maxPendingQueries and maxQueriesPerSecond limit the queries to one job. A subtask serves one
	// query after each batch, which takes about 1 µs if the state is in memory.
	maxPendingQueries   = 64
	maxQueriesPerSecond = 1000
)

// queryTracker holds the pending queries of a job and enforces their limits. The zero value is
// ready to use.
type queryTracker struct {
	last        uint64
	pending     map[uint64]pendingQuery
	windowStart time.Time // start of the current one-second window of the rate limit
	windowCount int       // queries started in that window
}

type pendingQuery struct {
	reply    chan<- *weirpb.StateAnswer // buffered, so that sending never blocks
	deadline time.Time
}

// begin registers a query and returns the message to send to its subtask. x is the subtask's
// current attempt, and ok is false if there is none.
func (o *queryTracker) begin(
	now time.Time, q *resolvedQuery, x execgraph.Execution, ok bool, reply chan<- *weirpb.StateAnswer,
) (*weirpb.QueryState, error) {
	for id, w := range o.pending {
		if now.After(w.deadline) { // no response arrived, and the caller has timed out
			delete(o.pending, id)
		}
	}
	if now.Sub(o.windowStart) >= time.Second {
		o.windowStart, o.windowCount = now, 0
	}
	switch {
	case !ok || x.State != execgraph.TaskRunning:
		return nil, unavailableError("the job is starting or restarting")
	case len(o.pending) >= maxPendingQueries || o.windowCount >= maxQueriesPerSecond:
		return nil, api.NewError(api.ErrConflict, "TOO_MANY_QUERIES",
			fmt.Sprintf("too many queries to the job: %d are pending and %d began within a second; the limits are %d and %d",
				len(o.pending), o.windowCount, maxPendingQueries, maxQueriesPerSecond))
	}
	if o.pending == nil {
		o.pending = map[uint64]pendingQuery{}
	}
	o.last++
	o.windowCount++
	o.pending[o.last] = pendingQuery{reply, now.Add(queryTimeout)}
	return &weirpb.QueryState{
		Id: o.last, Incarnation: uint64(x.Incarnation),
		Subtask: &weirpb.SubtaskRef{Vertex: uint32(q.Subtask.Vertex), Subtask: uint32(q.Subtask.Index)}, Uid: q.uid,
		State: q.state.Name, Key: q.key, Limit: maxResponseBytes,
	}, nil
}

// deliver passes a response to its caller, if the query is still pending.
func (o *queryTracker) deliver(a *weirpb.StateAnswer) {
	if w, ok := o.pending[a.Id]; ok {
		delete(o.pending, a.Id)
		w.reply <- a
	}
}

// queryTimeoutError returns the error for a query that got no response within queryTimeout.
func queryTimeoutError() error {
	return unavailableError(fmt.Sprintf("no response within %v", queryTimeout))
}
