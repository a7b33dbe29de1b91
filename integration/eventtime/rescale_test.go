package eventtime

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/window"
)

// TestRescalesKeepWindowsClosed rescales three times while one subtask has closed a window and has late
// records in flight, and the other has yet to reach that watermark (I64). Few seeds of TestRule get there.
func TestRescalesKeepWindowsClosed(t *testing.T) {
	const keys = 8
	synctest.Test(t, func(t *testing.T) {
		in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 1)}}
		var hurry atomic.Bool
		add := func(n uint32, v rec) uint32 {
			if v.ID > 0 && !hurry.Load() {
				<-time.After(millis(int64(v.ID)))
			}
			return n + 1
		}
		x := start(t, 2, func(env *weir.Env, sink weir.Sink[rec]) {
			byKey(in.read(env, "in")).Window(window.Tumbling(time.Second)).
				Fold("window", 0, add, func(key int, w window.Span, n uint32) rec { return rec{Key: key, At: w.Start, ID: n} }).
				To("out", sink)
		}, "taskmanager.network.memory.buffer-debloat.target", "0 s")
		deliver := func(at int64, cost uint32, times int) {
			for i := range times * keys {
				in.topic.add(rec{Key: i % keys, At: at, ID: cost})
			}
		}
		deliver(0, 0, 1)
		in.topic.add(slices.Repeat([]rec{{ID: 500}}, 200)...) // the subtask of key 0 falls behind
		in.topic.add(rec{At: 2500})
		x.await("the other subtask has fired", func() bool { return len(x.output("out")) > 0 })
		deliver(2600, 500, 20)
		deliver(500, 0, 1)
		for _, parallelism := range []int{1, 3, 1} {
			<-time.After(time.Second)
			if x.complete(x.cluster.JobManager().API().Rescale(t.Context(), x.id, api.RescaleRequest{Parallelism: parallelism})) == nil {
				t.Fatal("the rescale has failed")
			}
		}
		hurry.Store(true)
		<-time.After(10 * time.Second)
		x.drain()
		if first := slices.DeleteFunc(x.output("out"), func(v rec) bool { return v.At > 0 }); len(first) != keys {
			t.Errorf("results %v, want one for each of %d keys", first, keys)
		}
	})
}
