package main

import (
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// valueTable is the state in Weir's table, above either cold tier.
type valueTable struct {
	table  *table.Store
	values *table.Value[value]
	hashes [stream.MaxBatch]uint64
}

func (t *valueTable) declare(s *table.Store) error {
	c, err := codec.For[value]()
	if err != nil {
		return err
	}
	d := statebackend.Descriptor{ID: stateID, Name: "value", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: c.Schema()}
	t.table = s
	t.values, err = table.NewValue(s, d, c)
	return err
}

// update applies a batch of records as a subtask does.
func (t *valueTable) update(first int, keys []uint64) error {
	s, n := t.table, len(keys)
	for i, key := range keys {
		t.hashes[i] = hashOf(key)
	}
	slots, values := 0, 0 // records before these have been prefetched
	for i, key := range keys {
		if i%prefetchStep == 0 {
			later, soon := min(i+3*prefetchStep, n), min(i+2*prefetchStep, n)
			s.Prefetch(t.hashes[slots:later], t.hashes[values:soon])
			slots, values = later, soon
		}
		if i%operator.MaxWarm == 0 && s.Spilled() {
			for j := i; j < min(i+operator.MaxWarm, n); j++ {
				s.Ahead(t.hashes[j], keys[j], nil)
			}
			s.FetchAhead()
		}
		s.SetWord(t.hashes[i], key)
		v, _ := t.values.Get()
		v.update(first + i)
		t.values.Set(v)
	}
	return s.Err()
}

func (t *valueTable) checksum() (sum uint64, err error) {
	for b := 0; b < t.values.Bundles() && err == nil; b++ {
		err = t.values.Each(b, func(k table.Key, v value) error {
			sum += digest(k.Word, v[:])
			return nil
		})
	}
	return sum, err
}
