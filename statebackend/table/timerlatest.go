package table

import (
	"cmp"
	"math"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend"
)

// latestTimers has the latest time of each key's timers, by the key's hash; see Timers.Pended.
type latestTimers struct {
	inMemory map[uint64]int64 // of the timers in the table; nil: they have not been read yet

	// The timers of the spill do not fit into memory, so their times are in a file: a run with one
	// record for each hash. The hash is in the place of its time, and the time is its key.
	run    *timerRun // nil: none
	blocks []latestBlock
}

// latestBlock is the index entry of a block of latestTimers.run.
type latestBlock struct{ hash, offset int64 }

// latestBlockSize balances a lookup, which reads a block, against the index: 1 byte for 16 keys.
const latestBlockSize = 4 << 10

func (m *timers) Pended(at int64) bool {
	l, hash := &m.latest, m.t.s.hash
	if l.inMemory == nil {
		m.findLatest()
	}
	if last, ok := l.inMemory[hash]; ok && at <= last {
		return true
	}
	last, ok, err := l.read(int64(hash))
	return m.check(err) && ok && at <= last
}

// findLatest reads all timers into m.latest.
func (m *timers) findLatest() {
	latest := map[uint64]int64{}
	m.eachInTable(func(at int64, key []byte) {
		hash := codec.HashBytes(key)
		if last, ok := latest[hash]; !ok || at > last {
			latest[hash] = at
		}
	})
	m.latest.inMemory = latest
	if !m.spill.empty() {
		byHash := timerSpill{create: m.spill.create, blockSize: m.spill.blockSize}
		defer byHash.close()
		if m.check(m.sortByHash(&byHash)) {
			m.check(m.latest.write(&byHash))
		}
	}
}

// sortByHash adds the timers that only the spill has to q, sorted by hash and the latest first.
func (m *timers) sortByHash(q *timerSpill) error {
	limit := int(max(m.t.s.Budget()/residentShare/timerBytes, 64))
	var batch timerBatch
	var inverse []byte
	err := m.eachOnlyInSpill(math.MaxInt64, func(at int64, key []byte) error {
		inverse = statebackend.AppendTime(inverse[:0], ^at)
		if batch.add(int64(codec.HashBytes(key)), inverse, false); len(batch.items) == limit {
			return q.add(&batch)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return q.add(&batch)
}

// write makes the run from the first record of each hash in q.
func (l *latestTimers) write(q *timerSpill) (err error) {
	w := timerWriter{create: q.create, blockSize: latestBlockSize}
	for err == nil && !q.empty() {
		var r *timerRecord
		if r, err = q.pop(); err != nil || w.records > 0 && r.at == w.last {
			continue
		}
		err = w.add(r)
		if n := len(l.blocks); n == 0 || l.blocks[n-1].offset != w.size {
			l.blocks = append(l.blocks, latestBlock{r.at, w.size})
		}
	}
	if err == nil && w.records > 0 {
		l.run, err = w.finish()
	}
	if err != nil {
		closeTemp(w.file)
		l.blocks = nil
	}
	return err
}

// read returns the time that the run has for a hash.
func (l *latestTimers) read(hash int64) (at int64, ok bool, err error) {
	i, found := slices.BinarySearchFunc(l.blocks, hash, func(b latestBlock, hash int64) int { return cmp.Compare(b.hash, hash) })
	if !found {
		i--
	}
	if i < 0 {
		return 0, false, nil
	}
	r := l.run
	if r.pos, r.head.at = timerBlockHeader, 0; r.file != nil {
		r.next = l.blocks[i].offset
		if err := r.readBlock(); err != nil {
			return 0, false, err
		}
	}
	for r.decode(); r.head.at < hash && r.pos < len(r.block); {
		r.decode()
	}
	return ^statebackend.DecodeTime(r.head.key), r.head.at == hash, nil
}

func (l *latestTimers) close() {
	if l.run != nil {
		closeTemp(l.run.file)
	}
	l.run, l.blocks = nil, nil
}
