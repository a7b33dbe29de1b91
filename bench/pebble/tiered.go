package main

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// tiered is Weir's table above a database, which is its cold tier and takes its checkpoints. It
// differs from runList only below the table, and implements table.Cold.
//
// A barrier writes the cut to the database before it returns. A product would do that in the
// background, with the same CPU time and uploads, but without the pause.
type tiered struct {
	valueTable
	*database
	schemas []*metapb.Schema // of the last checkpoint
	hand    int              // next bundle to evict
	value   []byte           // of GetMany
}

func (t *tiered) open(dir string) error {
	if err := t.database.open(dir); err != nil {
		return err
	}
	s := table.New(table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: t.workload.budget(), Cold: t})
	if err := t.declare(s); err != nil || t.id == 0 {
		return err
	}
	s.MarkSpilled()
	return s.Evolve(t.schemas)
}

func (t *tiered) process(first int, keys []uint64) error {
	const evictEntries = 16 << 10 // as in statebackend/backend
	if s := t.table; s.Memory() > s.Limit() {
		cut, bundles := s.CutBundles(t.hand, evictEntries)
		if err := t.write(cut); err != nil {
			return err
		}
		for range bundles {
			s.DropClean(t.hand)
			t.hand = (t.hand + 1) % s.Bundles()
		}
	}
	return t.update(first, keys)
}

func (t *tiered) barrier() error {
	cut, err := t.table.Freeze(false)
	if err != nil {
		return err
	}
	for !t.table.CopyFrozen(copySlice) {
	}
	if err := t.write(cut); err != nil {
		return err
	}
	t.schemas = t.table.Schemas()
	return t.database.barrier()
}

// write writes a cut to the database as one sorted batch.
func (t *tiered) write(cut *table.Cut) error {
	batch := t.db.NewBatch()
	defer batch.Close()
	if err := cut.Encode(batchSink{batch}); err != nil {
		return err
	}
	t.table.Durable(cut)
	return t.commit(batch)
}

// batchSink implements table.Sink.
type batchSink struct{ batch *pebble.Batch }

func (s batchSink) Set(key, value []byte) error { return s.batch.Set(key, value, nil) }
func (s batchSink) Delete(key []byte) error     { return s.batch.Delete(key, nil) }
func (s batchSink) Merge(_, _ []byte) error     { return errors.ErrUnsupported }

func (t *tiered) Get(dst, key []byte) (value []byte, ok bool, err error) {
	b, closer, err := t.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return dst, false, nil
	}
	if err != nil {
		return dst, false, err
	}
	dst = append(dst, b...)
	return dst, true, closer.Close()
}

func (t *tiered) GetMany(keys [][]byte, f func(i int, value []byte, ok bool) error) (err error) {
	for i := 0; i < len(keys) && err == nil; i++ {
		var ok bool
		if t.value, ok, err = t.Get(t.value[:0], keys[i]); err == nil {
			err = f(i, t.value, ok)
		}
	}
	return err
}

func (t *tiered) Scan(prefix, from []byte, f func(key, value []byte) bool) error {
	return t.Walk(from, nil, func(key, value []byte) bool { return bytes.HasPrefix(key, prefix) && f(key, value) })
}

func (t *tiered) Walk(from, to []byte, f func(key, value []byte) bool) error {
	it, err := t.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && f(it.Key(), it.Value()); ok = it.Next() {
	}
	return it.Close()
}

func (t *tiered) checksum() (uint64, error) { return t.valueTable.checksum() }

func (t *tiered) close() error {
	t.valueTable = valueTable{}
	return t.database.close()
}
