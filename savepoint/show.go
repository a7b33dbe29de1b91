package savepoint

import (
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/proto/metapb"
)

// Shown is one entry of a state, decoded with the schemas of the snapshot.
type Shown struct {
	State    string     `json:"state"`
	Subtask  int        `json:"subtask"`
	KeyGroup *int       `json:"key-group,omitempty"` // of keyed state
	Key      any        `json:"key,omitempty"`       // of keyed state, as codec.Schema.Show returns it
	MapKey   any        `json:"map-key,omitempty"`
	Value    any        `json:"value,omitempty"` // of a list: all elements
	Time     *time.Time `json:"time,omitempty"`  // of a timer
	// Position is Value as data for JSON, if that is a split of one of Weir's sources.
	Position any `json:"position,omitempty"`
}

// Show calls f for each entry of a state, keyed or not. If state is "", it does so for all
// states of the operator. If key is not "", only entries of that key are shown; write a
// string as it is, and other keys as JSON. Values without a schema in the snapshot are
// shown as hexadecimal text.
func (r *Reader) Show(ctx context.Context, state, key string, f func(Shown) error) error {
	q := snapshot.Query{States: r.op.Keyed}
	if st := snapshot.Find(r.op.Keyed, state); state != "" && st != nil {
		q.States = []*snapshot.State{st}
	} else if state != "" {
		if q.States = nil; snapshot.Find(r.op.Unkeyed, state) == nil {
			return fmt.Errorf("operator %q: no state %q; it has %q", r.op.Uid, state, append(snapshot.Names(r.op.Keyed), snapshot.Names(r.op.Unkeyed)...))
		}
	}
	if key != "" {
		key = snapshot.Normalized(r.op.KeySchema, key)
		q.Keys = snapshot.KeysShownAs(r.op.KeySchema, key)
	}
	split := position.Shower(r.s.raw.Meta, r.op.Uid)
	for i, sub := range r.op.Subtasks {
		err := r.each(r.op.ScanSubtask(ctx, i, q), func(e *snapshot.Entry) error {
			s, err := showKeyed(e)
			if err != nil || key != "" && !snapshot.ShownAs(s.Key, key) {
				return err
			}
			s.Value = showValue(e)
			return f(s)
		})
		if err != nil {
			return err
		}
		for _, st := range sub.OperatorStates {
			if key != "" || state != "" && st.Name != state {
				continue
			}
			for _, e := range st.Entries {
				s := Shown{State: st.Name, Subtask: int(sub.Index), Value: snapshot.Show(st.Schema, e)}
				if v, ok := split(e); ok && st.Kind == metapb.StateKind_STATE_KIND_SPLIT_LIST {
					s.Position = v
				}
				if err := f(s); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// showKeyed decodes an entry of a keyed state, except for its value.
func showKeyed(e *snapshot.Entry) (s Shown, err error) {
	s = Shown{State: e.State.Name, Subtask: e.Subtask, KeyGroup: new(int(e.Key.Group))}
	if e.Key.Timer {
		s.Time = new(time.UnixMilli(e.Key.Time).UTC())
	}
	schema, n := codec.Schema(e.State.Op.KeySchema), len(e.Key.User)
	if len(schema) == 0 {
		s.Key = hex.EncodeToString(e.Key.User)
	} else if s.Key, n, err = schema.Show(e.Key.User); err != nil {
		return s, fmt.Errorf("state %q, key %x: key: %w: %w", s.State, userdata.Of(e.RunKey), ErrDamaged, err)
	}
	if n < len(e.Key.User) {
		s.MapKey = snapshot.Show(e.Version(e.Head.Schema).MapKey, e.Key.User[n:])
	}
	return s, nil
}

// showValue decodes the value of an entry. If that fails, it returns it as hexadecimal text.
func showValue(e *snapshot.Entry) any {
	if e.Key.Timer {
		return nil
	} else if metapb.StateKind(e.Head.Kind) != metapb.StateKind_STATE_KIND_LIST {
		return snapshot.Show(e.Version(e.Head.Schema).Shown, e.Payload)
	}
	all := []any{}
	for _, p := range e.Pieces {
		schema := e.Version(p.Schema).Shown
		for range p.Count {
			v, n, err := schema.Show(p.Elements)
			if err != nil {
				return hex.EncodeToString(e.Payload)
			}
			all, p.Elements = append(all, v), p.Elements[n:]
		}
	}
	return all
}
