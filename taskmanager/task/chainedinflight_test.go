package task

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// chainedRig has the chain in -> first -> second, and a sink in another subtask. The records from 0 to
// chainedRecords-1 are in flight: the lower half to second, and the upper half to first.
type chainedRig struct {
	*rig
	in          *feed
	chain, sink job.SubtaskID
	restored    map[job.SubtaskID][]*weirpb.RestoredOperator
}

const chainedRecords = 40_000 // more than the channel to the sink holds

func newChainedRig(t *testing.T) *chainedRig {
	u := &chainedRig{rig: newRig(t), in: &feed{}, sink: job.SubtaskID{Vertex: 1}, restored: map[job.SubtaskID][]*weirpb.RestoredOperator{}}
	u.memory = 1 << 10
	from, e := u.source("in", 1, u.in), intEdge(t)
	for i, uid := range []string{"first", "second"} {
		op := u.add(uid, transformKind, 1, mapLink(func(v int) int { return v }))
		u.from(op, from, forward, e)
		state := &metapb.ChannelState{FromUid: u.plan.Operators[from].Uid, Distribution: rebalance}
		w := must[*exchange.PieceWriter](t)(exchange.NewPieceWriter(t.Context(), u.store, fmt.Sprint("old/inflight-", i)))
		records := upTo(chainedRecords)[(1-i)*chainedRecords/2:][:chainedRecords/2]
		must[bool](t)(w.Part(state, func() (err error) {
			for piece := range slices.Chunk(records, stream.MaxBatch) {
				err = errors.Join(err, w.Write(exchange.AppendPiece(nil, 0, len(piece), e.Codec.AppendBatch(nil, piece))))
			}
			return err
		}))
		if err := w.Commit(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.restored[u.chain] = append(u.restored[u.chain], &weirpb.RestoredOperator{Uid: uid, Channels: []*weirpb.RestoredChannel{{State: state}}})
		from = op
	}
	u.rig.sink("sink", from, rebalance, 1, e, &events{})
	return u
}

func upTo(n int) (all []int) {
	for v := range n {
		all = append(all, v)
	}
	return all
}

// TestChainedInFlight checks that restored records of chained operators are processed in order, under back
// pressure, and before the subtask runs.
func TestChainedInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newChainedRig(t)
		u.in.put(0, chainedRecords)
		u.deploy(1, u.restored, u.sink)
		if states := u.reports.of(u.tasks[u.chain]); len(states) != 1 {
			t.Errorf("without a consumer the states are %q", states)
		}
		u.start(u.sink, 1, nil)
		synctest.Wait()
		u.inject(2, stream.CheckpointBarrier)
		if got := listOf(t, u.ackOf("sink", 2), "sink"); !slices.Equal(got, upTo(chainedRecords+1)) {
			t.Errorf("the sink has %d records, sorted: %t", len(got), slices.IsSorted(got))
		}
		u.stop()
	})
}

// TestChainedInFlightEndsEarly checks that such a subtask can be cancelled, and reports damaged records.
func TestChainedInFlightEndsEarly(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			u := newChainedRig(t)
			if damaged {
				u.restored[u.chain][1].Channels[0].State.Digest[0] ^= 1
				u.deploy(1, u.restored)
			} else {
				u.deploy(1, u.restored, u.sink)
			}
			u.stop()
			f, failed := errors.AsType[*Failure](u.results[u.chain])
			if failed != damaged || failed && !f.Damaged {
				t.Errorf("damaged: %t; the attempt has ended with %+v", damaged, f)
			}
		})
	}
}
