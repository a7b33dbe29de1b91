package exchange

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Each record keeps its trace, and its batch the origin, within a worker and between workers.
func TestTraces(t *testing.T) {
	const records, traced = 1500, 1400
	traceOf := func(i int) string { // three records share one, and they fill several frames
		if i >= traced {
			return ""
		}
		return fmt.Sprint(i/3, strings.Repeat("x", 300))
	}
	for _, d := range []metapb.Distribution{
		metapb.Distribution_DISTRIBUTION_HASH, metapb.Distribution_DISTRIBUTION_REBALANCE, metapb.Distribution_DISTRIBUTION_BROADCAST,
	} {
		synctest.Test(t, func(t *testing.T) {
			sites := fabrics(t, graphOf(1, 2, d), placement{[]string{"a"}, []string{"a", "b"}}, wire{memory: new(network.Memory)})
			edge := func() *Edge[int] {
				e := &Edge[int]{Codec: codecOf[int](t)}
				if d == metapb.Distribution_DISTRIBUTION_HASH {
					e.Hash = func(v int) uint64 { return uint64(v) * 0x9E3779B97F4A7C15 }
				}
				return e
			}
			counts := make(chan int)
			for i, name := range []string{"a", "b"} {
				go func() {
					n, c := 0, newConsumer(t, sites[name].Fabric, i, edge(), nil)
					for it := (Item{}); it.Event.Kind != stream.EndOfInputEvent; {
						var ok bool
						if it, ok = c.Poll(); !ok {
							<-c.wake
						} else if it.Batch != nil {
							for j := range c.Len(it.Batch) {
								if _, v, trace := c.Pick(it.Batch, j); trace != traceOf(v.(int)) || c.Origin(it.Batch) != "here" {
									t.Errorf("%v: record %d has trace %.9q and origin %q", d, v, trace, c.Origin(it.Batch))
								}
								n++
							}
							c.Release(it)
						}
					}
					counts <- n
				}()
			}
			p := newProducer(t, sites["a"].Fabric, 0, edge())
			p.rt.Origin = func() string { return "here" }
			synctest.Wait()
			for i := range records {
				if i == traced {
					p.Flush()
				}
				if p.Trace(traceOf(i)) {
					p.Flush()
				}
				p.emit(i)
			}
			p.Broadcast(endOfInput)
			want := records
			if d == metapb.Distribution_DISTRIBUTION_BROADCAST {
				want *= 2
			}
			if a, b := <-counts, <-counts; a == 0 || b == 0 || a+b != want {
				t.Errorf("%v: the consumers have got %d and %d records, want %d in all", d, a, b, want)
			}
		})
	}
}
