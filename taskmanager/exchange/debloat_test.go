package exchange

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/base/network"
)

// backlog is an edge to one consumer whose producers always have records. The test's goroutine plays all subtasks.
type backlog struct {
	producers []*producer[pair]
	active    int // number of producers that emit
	consumer  *consumer[pair]
	inFlight  int
	taken     []int // by producer
}

func newBacklog(t *testing.T, d distribution, p placement) *backlog {
	sites := fabrics(t, graphOf(len(p.from), 1, d), p, wire{memory: &network.Memory{}, debloat: time.Second})
	e := pairEdge(t)
	e.Target = func(pair, int) int { return 0 }
	b := &backlog{active: len(p.from), taken: make([]int, len(p.from))}
	for i, name := range p.from {
		b.producers = append(b.producers, newProducer(t, sites[name].Fabric, i, e))
	}
	b.consumer = newConsumer(t, sites[p.to[0]].Fabric, 0, e, func(v pair) {
		b.inFlight--
		b.taken[v.Key]++
	})
	return b
}

// run consumes for d, at a cost for each record. It returns the most work that was in flight.
func (b *backlog) run(d, cost time.Duration) (most time.Duration) {
	clear(b.taken)
	for end := time.Now().Add(d); time.Now().Before(end); {
		synctest.Wait()
		for i, p := range b.producers[:b.active] {
			for p.rt.Turn = time.Now(); p.Room(); b.inFlight++ {
				p.Receive(pair{Key: uint64(i)})
			}
		}
		before := b.inFlight
		most = max(most, time.Duration(before)*cost)
		b.consumer.next()
		<-time.After(time.Duration(before-b.inFlight) * cost) // in virtual time
	}
	return most
}

// TestDebloating changes the speed of a consumer, on each kind of edge, inside a worker and between workers.
func TestDebloating(t *testing.T) {
	for _, d := range []distribution{forward, hashed, rebalance, broadcast, direct} {
		for _, worker := range []string{"a", "b"} {
			t.Run(fmt.Sprint(d, " to ", worker), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					const slow, fast = 20 * time.Millisecond, 20 * time.Microsecond
					b := newBacklog(t, d, placement{[]string{"a"}, []string{worker}})
					aboutASecond := func(when string) {
						if most := b.run(20*time.Second, slow); most < time.Second/2 || most > 3*time.Second/2 {
							t.Errorf("%s, up to %v of work was in flight", when, most)
						}
					}
					aboutASecond("from the start")
					if records := b.run(time.Second, fast) / fast; records < 300 {
						t.Errorf("a second after the consumer became fast, %d records were in flight", records)
					}
					b.run(time.Duration(b.inFlight)*slow+30*time.Second, slow)
					aboutASecond("after the channel has drained")
				})
			})
		}
	}
}

// TestLateProducerGetsItsShare: a channel that starts small does not stay behind one that has grown.
func TestLateProducerGetsItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, rebalance, alone(2, 1))
		b.active = 1
		b.run(20*time.Second, time.Millisecond)
		b.active = 2
		b.run(40*time.Second, time.Millisecond)
		if b.run(5*time.Second, time.Millisecond); b.taken[1] < b.taken[0]/3 {
			t.Errorf("the producers have sent %v records", b.taken)
		}
	})
}

// TestDrainedChannelHasRoom: whatever the limit has done, a producer whose records were all processed is not left
// waiting for an acknowledgement.
func TestDrainedChannelHasRoom(t *testing.T) {
	for _, worker := range []string{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 2))
			b := newBacklog(t, forward, placement{[]string{"a"}, []string{worker}})
			p := b.producers[0]
			for step := range 500 {
				p.rt.Turn = p.rt.Turn.Add(time.Millisecond << rng.IntN(15))
				for range 1 + rng.IntN(1<<rng.IntN(10)) {
					p.Receive(pair{})
					b.inFlight++
				}
				for p.Flush(); b.inFlight > 0; {
					b.consumer.next()
				}
				if synctest.Wait(); !p.Room() {
					t.Fatalf("step %d: the empty channel to worker %s has no room", step, worker)
				}
			}
		})
	}
}

// TestPacedBatchesFillChannel: whatever the size of its batches, a wide channel stops its producer only when another
// such batch would exceed the limit, and it never invites a batch that does.
func TestPacedBatchesFillChannel(t *testing.T) {
	now := time.Now()
	for _, recent := range []float64{0, 30, 200, 5000} {
		for size := 1; size <= 512; size++ {
			d := debloater{floor: 4, wide: 32}
			d.throughput = Throughput{target: time.Second, window: wideWindow, recent: recent, at: now}
			d.resize()
			for !d.full() {
				d.send(now, min(size, d.batch))
			}
			if d.inFlight > d.limit || d.inFlight+size <= d.limit && size <= d.limit/2 {
				t.Fatalf("batches of %d records stop at %d of %d", size, d.inFlight, d.limit)
			}
		}
	}
}
