package worker

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// deafConn blocks writes once it is deaf, as a connection does when the other end does not read.
type deafConn struct {
	net.Conn
	deaf     *atomic.Bool
	deadline atomic.Pointer[time.Time]
}

func (c *deafConn) SetDeadline(at time.Time) error {
	c.deadline.Store(&at)
	return c.Conn.SetDeadline(at)
}

func (c *deafConn) Write(b []byte) (int, error) {
	if c.deaf.Load() {
		if at := c.deadline.Load(); at != nil {
			<-time.After(time.Until(*at))
		}
		return 0, os.ErrDeadlineExceeded
	}
	return c.Conn.Write(b)
}

// TestCloseDoesNotBlockLoop checks that closing a deployment does not block the worker's loop. The
// fabric sends a last frame to other workers, which may not read it. Only the worker's shutdown may
// wait for that.
func TestCloseDoesNotBlockLoop(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		graph := &job.Graph{
			Plan: &metapb.Plan{Operators: []*metapb.Operator{{Uid: "from"}, {Uid: "to"}}},
			Vertices: []job.Vertex{
				{ID: 0, Operators: []int{0}, Parallelism: 1, Outputs: []int{0}},
				{ID: 1, Operators: []int{1}, Parallelism: 1, Inputs: []int{0}},
			},
			Edges: []job.Edge{
				{From: 0, To: 1, ToOperator: 1, Distribution: metapb.Distribution_DISTRIBUTION_REBALANCE},
			},
		}
		locations := map[job.SubtaskID]exchange.Location{
			{Vertex: 0}: {Worker: "a", Machine: "h", TCP: "a"}, {Vertex: 1}: {Worker: "b", Machine: "h", TCP: "b"},
		}
		var deaf atomic.Bool
		data := new(network.Memory)
		fabric := func(name string) (*exchange.Network, *exchange.Fabric) {
			n, err := exchange.NewNetwork(exchange.NetworkOptions{
				Job: "0123456789abcdef0123456789abcdef", Machine: "h", TCP: name, Listen: data.Listen,
				Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
					c, err := data.Dial(ctx, network, address)
					return &deafConn{Conn: c, deaf: &deaf}, err
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			f, err := n.NewFabric(exchange.FabricOptions{
				Incarnation: 1, Secret: []byte("s"), Graph: graph, Locations: locations, Worker: name,
				DebloatTarget: time.Second,
			})
			if err != nil {
				t.Fatal(err)
			}
			return n, f
		}
		network, mine := fabric("a")
		other, theirs := fabric("b")
		ints, err := codec.For[int]()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := mine.Output(job.SubtaskID{Vertex: 0}, 0, &exchange.Edge[int]{Codec: ints}, &operator.Runtime{},
			func() {}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // they are connected
		w := newWorker(Options{})
		w.network = network
		if w.backends, err = newBackends(map[string]string{"state.backend.type": "heap"}, divideMemory(100<<20),
			dir, ""); err != nil {
			t.Fatal(err)
		}
		d := &deployment{
			incarnation: 1, fabric: mine, live: 1, over: make(chan struct{}), tables: &tables{},
		}
		w.deployments[1] = d
		deaf.Store(true)
		began := time.Now() // virtual time
		w.do(func(*Worker) {
			w.returned(d, nil, nil)
			if took := time.Since(began); took > 0 {
				t.Errorf("the loop was blocked for %v", took)
			}
			w.loop.Close()
		})
		w.loop.Run(t.Context(), func(f event) { f(w) })
		w.close()
		if time.Since(began) == 0 {
			t.Error("the test shows nothing: close did not wait, so the other worker has read")
		}
		theirs.Close()
		if err := other.Close(); err != nil {
			t.Error(err)
		}
	})
}
