package exchange

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/stream"
)

// TestDeepChannels: the channels of a slow consumer hold enough records for LookAhead while they are deep, and about a
// second of work before and afterwards.
func TestDeepChannels(t *testing.T) {
	for _, worker := range []string{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			const cost = 100 * time.Millisecond
			b := newBacklog(t, hashed, placement{[]string{"a", "a"}, []string{worker}})
			if most := b.run(10*time.Second, cost); most > 2*time.Second {
				t.Errorf("to %s: %v of work was in flight at first", worker, most)
			}
			b.consumer.SetDeep(true)
			if records := b.run(cost, cost) / cost; records < aheadRecords*2/3 || records > aheadRecords {
				t.Errorf("to %s: deep channels took %d records", worker, records)
			}
			b.consumer.SetDeep(false)
			b.run(2*aheadRecords*cost, cost)
			if most := b.run(10*time.Second, cost); most > 2*time.Second {
				t.Errorf("to %s: %v of work was in flight in the end", worker, most)
			}
		})
	}
}

// TestDepthBeforeProducer: a producer that is deployed later gets the depth too.
func TestDepthBeforeProducer(t *testing.T) {
	for _, worker := range []string{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			sites := fabrics(t, graphOf(1, 1, hashed), placement{[]string{"a"}, []string{worker}}, wire{memory: &network.Memory{}, debloat: time.Second})
			e := pairEdge(t)
			newConsumer(t, sites[worker].Fabric, 0, e, func(pair) {}).SetDeep(true)
			synctest.Wait()
			p := newProducer(t, sites["a"].Fabric, 0, e)
			synctest.Wait() // for the connection
			p.Receive(pair{})
			if p.Flush(); Limit(p.Output) != aheadRecords {
				t.Errorf("to %s: the limit is %d", worker, Limit(p.Output))
			}
		})
	}
}

// TestLookAhead: each record of each channel is seen once, before it is processed, and not much earlier than needed.
// Whenever the depth changes, a producer whose records were all processed has room.
func TestLookAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		sites := fabrics(t, graphOf(3, 1, hashed), placement{[]string{"a", "b", "b"}, []string{"a"}}, wire{memory: &network.Memory{}, debloat: time.Second})
		e, seen, sent, farthest := pairEdge(t), []int64{}, int64(0), 0
		var producers []*producer[pair]
		for i, name := range []string{"a", "b", "b"} {
			producers = append(producers, newProducer(t, sites[name].Fabric, i, e))
		}
		left := 0
		c := newConsumer(t, sites["a"].Fabric, 0, e, func(v pair) {
			i := slices.Index(seen, v.Value)
			if i < 0 {
				t.Fatalf("record %d was not seen", v.Value)
			}
			seen, left = slices.Delete(seen, i, i+1), left-1
		})
		for step := range 100 {
			c.SetDeep(r.IntN(2) == 0)
			synctest.Wait()
			for _, p := range producers {
				for range r.IntN(200) {
					p.Receive(pair{Value: sent})
					if sent, left = sent+1, left+1; r.IntN(4) == 0 {
						p.Flush()
					}
				}
				p.Broadcast(stream.Event{Kind: stream.WatermarkEvent, Time: sent})
			}
			for left > 0 {
				synctest.Wait()
				c.LookAhead(func(_ int, batch any) {
					for _, v := range batch.(*stream.Batch[pair]).Values {
						seen = append(seen, v.Value)
					}
				})
				farthest = max(farthest, len(seen))
				c.next()
			}
			if synctest.Wait(); len(seen) > 0 || slices.ContainsFunc(producers, func(p *producer[pair]) bool { return !p.Room() }) {
				t.Fatalf("step %d: %d records were seen twice, or an empty channel has no room", step, len(seen))
			}
		}
		if farthest < aheadRecords || farthest > aheadRecords*3/2 {
			t.Errorf("up to %d records were seen ahead", farthest)
		}
	})
}
