package task

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
)

// Deleting a key from a snapshot ends the failure of its timer only if the cause is in that snapshot.
// If a later record is the cause, the job reads it again, and the key's state is lost for nothing. So
// a careful subtask notes which keys have got records, and vouches only for timers and windows to
// which none of these records can have contributed.

// maxTouched limits the keys that a subtask notes. It vouches for no timer once it has that many.
const maxTouched = 1 << 20

// firing is a timer whose callback runs.
type firing struct {
	table.Timer
	domain operator.TimeDomain
}

// watchTimers makes the subtask note each timer that fires, until the end of the careful replay.
func (c *careful) watchTimers() {
	fire := c.t.onTimer
	c.touched, c.relink = map[uint64]int64{}, append(c.relink, func() { c.t.onTimer = fire })
	c.t.onTimer = func(t table.Timer, d operator.TimeDomain) error {
		w := c.now
		w.timer = &firing{t, d}
		c.set(w)
		err := fire(t, d)
		if err == nil {
			w = c.now
			w.timer = nil
			c.set(w)
		}
		return err
	}
}

// touch notes that a record has selected the key of w.
func (c *careful) touch(w work) {
	if c.touched == nil || w.timer != nil || len(c.touched) == maxTouched {
		return
	}
	key := poison.Digest([]byte(w.Key))
	if at, ok := c.touched[key]; !ok || c.t.rt.Time < at {
		c.touched[key] = c.t.rt.Time
	}
}

// restoredTimer returns the FailedRecord.timer of the failure r during w. ofRecord tells whether a
// sink has marked the error with poison.OfRecord.
func (c *careful) restoredTimer(w work, r *metapb.FailedRecord, ofRecord bool) *metapb.RestoredTimer {
	t, f := c.t, w.timer
	if f == nil || len(c.touched) == maxTouched {
		return nil
	}
	// An event-time timer or window covers the records up to the time of its results.
	if at, ok := c.touched[poison.Digest([]byte(w.Key))]; ok && (f.domain != operator.EventTimeDomain || at <= max(f.At, t.rt.Time)) {
		return nil
	}
	// The operators behind the head may fail at an earlier result, and a sink because of its server.
	if slices.ContainsFunc(t.chain[1:], func(in *instance) bool {
		return (in.mayHaveEarlier() || len(in.lists) > 0) && r.Uid != t.UID() ||
			in.plan.Uid == r.Uid && in.plan.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK && !ofRecord &&
				(r.Kind != metapb.FailedRecord_KIND_PANIC || in.buffers() && !in.ofWeir)
	}) {
		return nil
	}
	head, encoded := t.chain[0], f.Enc
	if head.keyWidth > 0 {
		encoded = binary.BigEndian.AppendUint64(nil, f.Word)[8-head.keyWidth:]
	}
	key, ok := typedKey(head.plan.KeySchema, encoded)
	if !ok || t.o.Redact(key) != key {
		return nil
	}
	return &metapb.RestoredTimer{Uid: head.plan.Uid, Key: key}
}

// typedKey returns an encoded key as a user types it, in characters that a terminal shows. It reports
// false if there is no such text of at most poison.MaxContent bytes.
func typedKey(s codec.Schema, encoded []byte) (string, bool) {
	v, _, err := s.Show(encoded)
	quoted, jsonErr := json.Marshal(v)
	if err != nil || jsonErr != nil || len(quoted) > poison.MaxContent {
		return "", false
	}
	text := string(quoted)
	_ = json.Unmarshal(quoted, &text) // only a string changes, and loses its quotes
	if again, err := s.ReadKey(text); err != nil || !bytes.Equal(again, encoded) {
		return "", false
	}
	hidden := func(r rune) bool { return !unicode.IsGraphic(r) }
	if text == "" || text[0] == '"' || strings.ContainsFunc(text, hidden) {
		text = string(quoted)
	}
	return text, !strings.ContainsFunc(text, hidden)
}
