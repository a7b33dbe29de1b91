package exchange

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
)

// Location names the worker of a subtask, and the worker's addresses.
type Location struct {
	Worker  string // id of the worker process, unique in the cluster
	Machine string // its host; workers of the same host connect by unix socket
	TCP     string // host:port
	Unix    string // path
}

// FabricOptions describe one incarnation of the job.
type FabricOptions struct {
	Incarnation job.Incarnation
	Secret      []byte // of the job, from Deploy; the handshake proves that both ends know it
	Graph       *job.Graph
	// Locations has the subtasks of the deployed regions. Other regions may be missing, wholly or in part.
	Locations map[job.SubtaskID]Location
	Worker    string // this worker's id, as in Locations
	// Memory is the number of bytes for queued records; 0: NetworkOptions.Memory.
	Memory int64
	// DebloatTarget is the time that a consumer should need for the records in flight to it.
	// If it is 0, debloating is off, and the room of channels does not depend on time.
	DebloatTarget time.Duration
}

// PeerError reports that the connection to another worker is broken. Records may have been lost, so the subtasks must
// be restarted.
type PeerError struct {
	Worker   string          // the peer
	Subtasks []job.SubtaskID // the subtasks of this worker that exchange records with it
	Err      error
	// Silent means that the peer has not responded within the deadline. It is false if the
	// connection was closed or refused.
	Silent bool
}

// Error implements error.
func (e *PeerError) Error() string {
	return fmt.Sprintf("exchange records with worker %s: %v", e.Worker, e.Err)
}

// Unwrap returns the cause.
func (e *PeerError) Unwrap() error { return e.Err }

// ErrClosed is the error of a closed Fabric or Network.
var ErrClosed = errors.New("exchange is closed")

// Fabric is one incarnation of the job in this worker: its channels and its
// connections to the other workers. Safe for concurrent use.
type Fabric struct {
	// Immutable after NewFabric.
	network     *Network
	incarnation job.Incarnation
	secret      []byte
	graph       *job.Graph
	locations   map[job.SubtaskID]Location
	worker      string
	memory      int64       // bytes for all channels
	budgets     []int64     // by edge: bytes for each channel
	producers   []producers // by edge
	failed      chan *PeerError
	workers     map[string]Location // of all subtasks
	goroutines  sync.WaitGroup

	debloatTarget time.Duration // see FabricOptions

	stale atomic.Uint64 // frames that were dropped because they belong to another incarnation

	mu      sync.Mutex
	closed  bool
	gates   map[job.SubtaskID]*Gate
	outputs []*outputCore
	opened  map[outputKey]bool   // outputs
	types   map[int]reflect.Type // record type of each edge seen so far
	peers   map[string]*peer
}

type outputKey struct {
	subtask job.SubtaskID
	edge    int
}

// NewFabric opens an incarnation. Gates and outputs open the connections that they need.
func (n *Network) NewFabric(o FabricOptions) (*Fabric, error) {
	if o.Graph == nil || o.Worker == "" || o.Incarnation == 0 {
		return nil, fmt.Errorf("open incarnation %d on worker %q: graph, worker and incarnation are needed", o.Incarnation, o.Worker)
	}
	workers := map[string]Location{}
	for s, l := range o.Locations {
		if l.Worker == "" {
			return nil, fmt.Errorf("open incarnation %d: the location of subtask %v names no worker", o.Incarnation, s)
		}
		workers[l.Worker] = l
	}
	f := &Fabric{
		network: n, incarnation: o.Incarnation, secret: slices.Clone(o.Secret), graph: o.Graph,
		locations: maps.Clone(o.Locations), worker: o.Worker, workers: workers,
		failed: make(chan *PeerError, len(workers)), producers: make([]producers, len(o.Graph.Edges)),
		gates: map[job.SubtaskID]*Gate{}, opened: map[outputKey]bool{},
		types: map[int]reflect.Type{}, peers: map[string]*peer{}, debloatTarget: o.DebloatTarget,
	}
	f.memory = cmp.Or(o.Memory, n.options.Memory)
	f.share(f.memory)
	if err := n.register(f); err != nil {
		return nil, fmt.Errorf("open incarnation %d: %w", o.Incarnation, err)
	}
	return f, nil
}

// maxEdgeMemory limits the memory of an edge's channels in one worker. It is what two cores process in
// a tenth of a second, so more would only delay barriers. It affects edges with hundreds of channels here.
const maxEdgeMemory = 64 << 20

// share divides memory among the channels that start or end in this worker.
func (f *Fabric) share(memory int64) {
	var all int64
	f.budgets = make([]int64, len(f.graph.Edges))
	for i, e := range f.graph.Edges {
		var channels int64
		for from, to := range f.channelsOf(e) {
			if f.here(from) || f.here(to) {
				channels++
			}
		}
		f.budgets[i] = maxEdgeMemory / max(1, channels)
		all += channels
	}
	for i := range f.budgets {
		f.budgets[i] = min(f.budgets[i], memory/max(1, all))
	}
}

// window returns the bytes of credit of an edge's channels between workers.
func (f *Fabric) window(edge int) int64 { return min(maxWindow, max(minWindow, f.budgets[edge])) }

// channelsOf yields both ends of every channel of an edge.
func (f *Fabric) channelsOf(e job.Edge) iter.Seq2[job.SubtaskID, job.SubtaskID] {
	return func(yield func(from, to job.SubtaskID) bool) {
		for i := range f.graph.Vertices[e.From].Parallelism {
			for j := range f.graph.Vertices[e.To].Parallelism {
				if e.Distribution == metapb.Distribution_DISTRIBUTION_FORWARD && i != j {
					continue
				}
				if !yield(job.SubtaskID{Vertex: e.From, Index: i}, job.SubtaskID{Vertex: e.To, Index: j}) {
					return
				}
			}
		}
	}
}

// checkPartner returns an error if the location of a subtask is missing with which sub exchanges records.
func (f *Fabric) checkPartner(sub, partner job.SubtaskID) error {
	if _, known := f.locations[partner]; !known {
		return fmt.Errorf("subtask %v has no location, but %v of this worker exchanges records with it", partner, sub)
	}
	return nil
}

func (f *Fabric) here(s job.SubtaskID) bool { return f.locations[s].Worker == f.worker }

// Gate opens the input side of a subtask of this worker. edges has one entry for each input of its vertex. wake is
// called, from any goroutine, when there is a new item after Poll has found none.
func (f *Fabric) Gate(sub job.SubtaskID, edges []AnyEdge, wake func()) (*Gate, error) {
	if err := f.check(sub); err != nil {
		return nil, fmt.Errorf("open gate: %w", err)
	}
	inputs := f.graph.Vertices[sub.Vertex].Inputs
	if len(edges) != len(inputs) {
		return nil, fmt.Errorf("open gate of %v: %d edges given, the vertex has %d inputs", sub, len(edges), len(inputs))
	}
	cores := make([]*edgeCore, len(edges))
	for i, e := range edges {
		if err := f.checkEdge(inputs[i], e); err != nil {
			return nil, fmt.Errorf("open gate of %v: input %d: %w", sub, i, err)
		}
		cores[i] = e.core()
	}
	g, err := f.gate(sub)
	if err != nil {
		return nil, fmt.Errorf("open gate of %v: %w", sub, err)
	}
	if err := g.attach(cores, wake); err != nil {
		return nil, err
	}
	return g, nil
}

// Output opens the producer's end of an edge in a subtask of this worker. edgeIndex is the edge's index in the graph.
// wake is called, from any goroutine, when there is room again or a new hint.
func (f *Fabric) Output(sub job.SubtaskID, edgeIndex int, e AnyEdge, rt *operator.Runtime, wake func()) (Output, error) {
	if err := f.check(sub); err != nil {
		return nil, fmt.Errorf("open output: %w", err)
	}
	if edgeIndex < 0 || edgeIndex >= len(f.graph.Edges) || f.graph.Edges[edgeIndex].From != sub.Vertex {
		return nil, fmt.Errorf("open output of %v: edge %d does not start at its vertex", sub, edgeIndex)
	}
	if err := f.checkEdge(edgeIndex, e); err != nil {
		return nil, fmt.Errorf("open output of %v to edge %d: %w", sub, edgeIndex, err)
	}
	key := outputKey{sub, edgeIndex}
	f.mu.Lock()
	twice := f.opened[key]
	f.opened[key] = true
	f.mu.Unlock()
	if twice {
		return nil, fmt.Errorf("output of %v to edge %d exists already in incarnation %d", sub, edgeIndex, f.incarnation)
	}
	lanes, err := f.lanes(sub, edgeIndex)
	if err != nil {
		return nil, fmt.Errorf("open output of %v to edge %d: %w", sub, edgeIndex, err)
	}
	out, core, err := newOutput(e.core(), outputConfig{
		subtask: sub, distribution: f.graph.Edges[edgeIndex].Distribution,
		rt: rt, wake: wake, lanes: lanes, budget: f.budgets[edgeIndex], pace: f.paceOf(edgeIndex, wake),
		debloater: f.newDebloater(edgeIndex),
	})
	if err != nil {
		return nil, fmt.Errorf("open output of %v: %w", sub, err)
	}
	f.addOutput(core)
	return out, nil
}

// lanes returns the ways from a producer to all consumers of an edge.
func (f *Fabric) lanes(sub job.SubtaskID, edge int) ([]laneEnd, error) {
	e := f.graph.Edges[edge]
	first, next := 0, f.graph.Vertices[e.To].Parallelism
	if e.Distribution == metapb.Distribution_DISTRIBUTION_FORWARD {
		if sub.Index >= next {
			return nil, fmt.Errorf("forward edge leads from parallelism %d to %d", f.graph.Vertices[e.From].Parallelism, next)
		}
		first, next = sub.Index, sub.Index+1
	}
	lanes := make([]laneEnd, 0, next-first)
	for i := first; i < next; i++ {
		to := job.SubtaskID{Vertex: e.To, Index: i}
		if err := f.checkPartner(sub, to); err != nil {
			return nil, err
		}
		if f.here(to) {
			g, err := f.gate(to)
			if err != nil {
				return nil, err
			}
			lanes = append(lanes, laneEnd{local: g.channelFrom(edge, sub.Index)})
			continue
		}
		p, err := f.peer(f.locations[to].Worker)
		if err != nil {
			return nil, err
		}
		lanes = append(lanes, laneEnd{remote: p.lane(edge, sub.Index, i)})
	}
	return lanes, nil
}

func (f *Fabric) check(sub job.SubtaskID) error {
	l, ok := f.locations[sub]
	if !ok {
		return fmt.Errorf("incarnation %d has no subtask %v", f.incarnation, sub)
	}
	if l.Worker != f.worker {
		return fmt.Errorf("subtask %v belongs to worker %s, this is %s", sub, l.Worker, f.worker)
	}
	return nil
}

// checkEdge compares e with the graph, and its record type with that of the edge's other end.
func (f *Fabric) checkEdge(edge int, e AnyEdge) error {
	if e == nil {
		return errors.New("edge is nil")
	}
	if err := e.core().validate(f.graph.Edges[edge].Distribution); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := e.core().recordType
	if known, ok := f.types[edge]; ok && known != t {
		return fmt.Errorf("edge carries %v here and %v at its other end", t, known)
	}
	f.types[edge] = t
	return nil
}

// gate returns the gate of a subtask of this worker. It creates the gate if the subtask is not deployed yet.
func (f *Fabric) gate(sub job.SubtaskID) (*Gate, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, ErrClosed
	}
	g := f.gates[sub]
	if g == nil {
		g = newGate(f, sub)
		for _, c := range g.channels {
			if err := f.checkPartner(sub, c.from); err != nil {
				return nil, err
			}
			if !f.here(c.from) {
				c.peer = f.peerLocked(f.locations[c.from].Worker)
				c.setRoom(max(1, int(c.window/frameCost)))
			}
		}
		f.gates[sub] = g
	}
	return g, nil
}

func (f *Fabric) addOutput(c *outputCore) {
	f.mu.Lock()
	f.outputs = append(f.outputs, c)
	closed := f.closed
	f.mu.Unlock()
	if closed {
		c.shut()
	}
}

// peer returns another worker of the incarnation.
func (f *Fabric) peer(worker string) (*peer, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, ErrClosed
	}
	return f.peerLocked(worker), nil
}

// peerLocked is peer with f.mu held. On the first call it dials the peer, if this worker is the one that dials.
func (f *Fabric) peerLocked(worker string) *peer {
	p := f.peers[worker]
	if p == nil {
		p = newPeer(f, f.workers[worker])
		f.peers[worker] = p
		if p.dials() {
			f.goroutines.Go(p.dial)
		}
	}
	return p
}

// report reports a peer's failure.
func (f *Fabric) report(worker string, err error) {
	e := &PeerError{Worker: worker, Subtasks: f.partners(worker), Err: err, Silent: errors.Is(err, errSilent)}
	f.network.options.Log.Warn("lost a worker", "incarnation", uint64(f.incarnation), "worker", worker, "error", err)
	f.failed <- e // does not block: the buffer has room for each worker, and each fails once
}

// partners returns the subtasks of this worker that exchange records with another worker.
func (f *Fabric) partners(worker string) (subtasks []job.SubtaskID) {
	for _, e := range f.graph.Edges {
		for from, to := range f.channelsOf(e) {
			switch {
			case f.here(from) && f.locations[to].Worker == worker:
				subtasks = append(subtasks, from)
			case f.here(to) && f.locations[from].Worker == worker:
				subtasks = append(subtasks, to)
			}
		}
	}
	slices.SortFunc(subtasks, func(a, b job.SubtaskID) int {
		return cmp.Or(cmp.Compare(a.Vertex, b.Vertex), cmp.Compare(a.Index, b.Index))
	})
	return slices.Compact(subtasks)
}

// Failed delivers an error for each peer whose connection broke, once, and none after Close.
func (f *Fabric) Failed() <-chan *PeerError { return f.failed }

// Close closes all gates, outputs and connections of the incarnation, and waits for the fabric's goroutines. If a peer
// does not read, that takes up to byeTimeout.
func (f *Fabric) Close() {
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return
	}
	f.closed = true
	gates, outputs, peers := maps.Values(f.gates), f.outputs, maps.Values(f.peers)
	f.mu.Unlock()
	for p := range peers {
		p.end(peerClosed)
	}
	f.network.unregister(f)
	for _, o := range outputs {
		o.shut()
	}
	for g := range gates {
		g.Close()
	}
	f.goroutines.Wait()
}
