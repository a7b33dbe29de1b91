package exchange

// A consumer that waits for a remote store for each record would take few records in a second. Its channels would then
// hold few, so that it could not overlap its reads, and would stay slow. SetDeep and LookAhead break that circle.

const (
	// aheadRecords is the number of records that LookAhead looks at, and that the deep channels of an input hold together.
	// It is enough for the requests that a worker has in flight, although a channel that has been full fills again
	// only when it is half empty.
	aheadRecords = 256
	// minDepth is the least depth of a channel, because one full channel stops its producer.
	minDepth = 8
)

// SetDeep makes the channels of keyed inputs hold enough records for LookAhead whatever their throughput, as far as
// their memory allows, or ends that. Barriers that do not overtake wait longer meanwhile.
func (g *Gate) SetDeep(deep bool) {
	if deep == g.deep {
		return
	}
	g.owner.Touch()
	g.deep = deep
	channels := make([]int, len(g.edges)) // by input
	for _, c := range g.channels {
		channels[c.input]++
	}
	for _, c := range g.channels {
		if !g.edges[c.input].keyed {
			continue
		}
		records := 0
		if deep {
			records = max(minDepth, aheadRecords/channels[c.input])
		}
		if c.peer != nil {
			c.peer.deepen(c.edge, c.from.Index, g.subtask.Index, records)
			continue
		}
		g.mu.Lock()
		c.debloater.setDepth(records)
		c.unlockAndFree()
	}
}

// unseen is a batch or a retained frame that LookAhead has not passed on yet.
type unseen struct {
	input int
	batch any
	frame *frame
}

// LookAhead calls f with the batches of keyed inputs that Poll will return next, each once, in about that order. f must not
// change or keep a batch, and must not use the gate.
func (g *Gate) LookAhead(f func(input int, batch any)) {
	g.owner.Touch()
	g.findUnseen()
	for _, u := range g.unseen {
		if u.frame == nil {
			f(u.input, u.batch)
			continue
		}
		// Poll decodes the frame again: a capture needs it as it is. It also reports one that does not decode.
		e := g.edges[u.input]
		batch, err := e.decode(u.frame, g.spare[u.input])
		g.spare[u.input] = nil
		if u.frame.release(); err == nil {
			f(u.input, batch)
			e.recycle(batch)
			g.spare[u.input] = batch
		}
	}
	clear(g.unseen)
}

// findUnseen sets g.unseen. Like Poll, it takes one entry of each channel in turn.
func (g *Gate) findUnseen() {
	g.unseen = g.unseen[:0]
	g.mu.Lock()
	defer g.mu.Unlock()
	for at, records, more := 0, 0, true; more; at++ {
		more = false
		for i := 0; i < g.ready.Len() && records < aheadRecords; i++ {
			c := *g.ready.At(i)
			if c.blocked || c.broken || at >= c.queue.Len() || !g.edges[c.input].keyed {
				continue
			}
			e := c.queue.At(at)
			more, records = true, records+int(e.records)
			if e.seen || e.event.Kind != 0 {
				continue
			}
			if e.seen = true; e.frame != nil {
				e.frame.retain()
			}
			g.unseen = append(g.unseen, unseen{c.input, e.batch, e.frame})
		}
	}
}
