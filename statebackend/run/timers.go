package run

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// The timer index of a file has, for each key group with timers, a lower bound of their times. A restore
// finds the timers that are due by it, without a scan. It is optional: it is the last entry of the schema table
// in the file's property (format.go), under a state id that is never allocated, and readers that do not know it
// ignore it. NB: persisted.
//
//	byte       version: 1. An index of another version is ignored
//	then for each state of timers that the writer knew of, also if the file has none of its timers:
//	uvarint    state id
//	string     for each key group in which the file sets a timer of the state, in ascending order:
//	  uvarint  the group, minus the one before (at first 0)
//	  varint   the earliest time in ms >> timerShift, minus the one before (at first 0)
//
// Tombstones do not count.
const (
	timerIndexID      statebackend.StateID = math.MaxUint32
	timerIndexVersion                      = 1
	// timerShift rounds times down to about a second, so that a group mostly takes two to four bytes.
	timerShift = 10
)

// stateTimers is the part of a timer index for one state.
type stateTimers struct {
	state  statebackend.StateID
	groups []byte // encoded

	// The last group in groups, and its time, while the index is being written.
	group stream.KeyGroup
	at    int64
}

// TimerIndex is the timer index of a file. It is empty if the file has none.
type TimerIndex []stateTimers

func newTimerIndex(states []statebackend.StateID) (x TimerIndex) {
	for _, id := range states {
		x = append(x, stateTimers{state: id})
	}
	return x
}

// add notes a key that is set. Keys ascend, so the first of a state in a group has the earliest time.
func (x TimerIndex) add(key []byte) {
	id, group := statebackend.StateOf(key), statebackend.GroupOf(key)
	for i := range x {
		t := &x[i]
		if t.state != id || group == t.group && len(t.groups) > 0 {
			continue
		}
		at := int64(math.MinInt64) // for a key that is no timer's: whoever loads it reports that
		if len(key) >= statebackend.PrefixLen+statebackend.TimeLen {
			at = statebackend.DecodeTime(key[statebackend.PrefixLen:])
		}
		at >>= timerShift
		t.groups = binary.AppendVarint(binary.AppendUvarint(t.groups, uint64(group-t.group)), at-t.at)
		t.group, t.at = group, at
	}
}

// appendTo returns a schema table with the index, unless that is empty. It does not change schemas.
func (x TimerIndex) appendTo(schemas []Schema) []Schema {
	if len(x) == 0 {
		return schemas
	}
	b := []byte{timerIndexVersion}
	for _, t := range x {
		b = appendString(binary.AppendUvarint(b, uint64(t.state)), t.groups)
	}
	return append(slices.Clip(schemas), Schema{timerIndexID, b})
}

var errTimerIndex = fmt.Errorf("the timer index does not decode: %w", ErrCorrupt)

// timerIndexIn returns the index in a schema table.
func timerIndexIn(schemas []Schema) (x TimerIndex, err error) {
	i := slices.IndexFunc(schemas, func(s Schema) bool { return s.State == timerIndexID })
	if i < 0 || len(schemas[i].Bytes) == 0 || schemas[i].Bytes[0] != timerIndexVersion {
		return nil, nil
	}
	for d := (statebackend.FieldDecoder{Rest: schemas[i].Bytes[1:]}); len(d.Rest) > 0; {
		id := d.Uvarint()
		t := stateTimers{state: statebackend.StateID(id), groups: d.Bytes(d.Uvarint())}
		if d.Failed || id >= uint64(timerIndexID) || !t.each(func(stream.KeyGroup, int64) {}) {
			return nil, errTimerIndex
		}
		x = append(x, t)
	}
	return x, nil
}

// each calls f for each group, and reports whether all of them decode.
func (t stateTimers) each(f func(g stream.KeyGroup, at int64)) bool {
	group, at := uint64(0), int64(0)
	for b := t.groups; len(b) > 0; {
		further, n := binary.Uvarint(b)
		if n <= 0 || further >= stream.KeyGroups-group {
			return false
		}
		later, m := binary.Varint(b[n:])
		if group, at = group+further, at+later; m <= 0 || at<<timerShift>>timerShift != at {
			return false
		}
		f(stream.KeyGroup(group), at<<timerShift)
		b = b[n+m:]
	}
	return true
}

// Each calls f for each key group in which the file has timers of a state, with a time in ms that none of them
// precedes. known is false if the index does not cover the state: then any group may have timers of any time.
func (x TimerIndex) Each(state statebackend.StateID, f func(g stream.KeyGroup, at int64)) (known bool) {
	i := slices.IndexFunc(x, func(t stateTimers) bool { return t.state == state })
	return i >= 0 && x[i].each(f)
}

// ReadTimerIndex reads the timer index of file n from the file's tail. r is that of ReadIndex.
func (run Run) ReadTimerIndex(ctx context.Context, n int, r objstore.Reader) (TimerIndex, error) {
	t, err := run.openKept(ctx, n, r)
	if err != nil {
		return nil, err
	}
	var x TimerIndex
	err = t.guard("read the timer index", func() (err error) {
		x, err = timerIndexIn(t.prop.Schemas)
		return err
	})
	return x, errors.Join(err, t.Close())
}
