package main

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
)

// rowBytes is the size of a value of the workload updates.
const rowBytes = 512

func declareUpdates(env *weir.Env, p params) {
	source := generator.Range(int64(p.n), func(i uint64) event { return event{updatedKey(i, p.keys), i} }, p.source...)
	env.From("events", source).
		KeyBy(func(e event) uint64 { return e.Key }).
		Process("rows", func(s *weir.Setup) *updater { return &updater{row: s.Value[[]byte]("row")} }).
		To("sums", sums[counted]{word: func(c counted) uint64 { return countWord(c.Key, c.Count) }, rate: p.sinkRate})
}

// updatedKey returns the key of record i. Even records take all keys in turn, so that twice as many
// records as keys make the whole state, however an engine divides them among its subtasks.
func updatedKey(i, keys uint64) uint64 {
	if i%2 == 0 {
		return i / 2 * 2654435761 % keys // a prime, so that the keys do not arrive sorted
	}
	return mix(i) % keys
}

// updater keeps a row for each key: its count, followed by random bytes.
type updater struct {
	row  *weir.Value[[]byte]
	next [rowBytes]byte
}

// Process implements weir.Processor.
func (u *updater) Process(_ *weir.Ctx[uint64], e event, out *weir.Collector[counted]) error {
	n := uint64(1)
	if old, ok := u.row.Get(); ok {
		n += binary.LittleEndian.Uint64(old)
	}
	binary.LittleEndian.PutUint64(u.next[:], n)
	fill(u.next[8:], e.Value)
	u.row.Set(u.next[:])
	out.Emit(counted{e.Key, n})
	return nil
}

// message is a record of the workload uuids. ID is the UUID of Number.
type message struct {
	ID     string
	Number uint64
}

func declareUUIDs(env *weir.Env, p params) {
	env.From("messages", generator.Range(int64(p.n), messageOf, p.source...)).
		KeyBy(func(m message) string { return m.ID }).
		Process("first", func(s *weir.Setup) *deduplicator { return &deduplicator{s.Value[bool]("seen")} }).
		To("sums", sums[uint64]{word: mix, rate: p.sinkRate})
}

// messageOf returns record i. Each tenth repeats any earlier one.
func messageOf(i uint64) message {
	n := i - i/10
	if i%10 == 9 {
		n = mix(i) % n
	}
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], mix(n))
	binary.BigEndian.PutUint64(id[8:], mix(^n))
	text := hex.AppendEncode(make([]byte, 0, 36), id[:4])
	for _, part := range [][]byte{id[4:6], id[6:8], id[8:10], id[10:]} {
		text = hex.AppendEncode(append(text, '-'), part)
	}
	return message{string(text), n}
}

// deduplicator emits the number of each key's first message.
type deduplicator struct{ seen *weir.Value[bool] }

// Process implements weir.Processor.
func (d *deduplicator) Process(_ *weir.Ctx[string], m message, out *weir.Collector[uint64]) error {
	if _, seen := d.seen.Get(); !seen {
		d.seen.Set(true)
		out.Emit(m.Number)
	}
	return nil
}
