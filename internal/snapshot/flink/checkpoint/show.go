package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/savepoint"
)

// Shown is an entry in the same JSON form as an entry of a Weir snapshot.
type Shown struct {
	savepoint.Shown
	Namespace any `json:"namespace,omitempty"` // such as a window
}

var errOwnLayout = errors.New("only the coordinator's own code knows the layout")

// Show is like savepoint.Reader.Show. If the keyed state can't be read, it shows the other states
// before it returns the reason.
func (o *Operator) Show(ctx context.Context, state, key string, f func(Shown) error) error {
	want := func(s *State) bool { return state == "" || s.Name == state }
	show := func(e *Entry) error {
		if key != "" && !keyMatches(dynamic.Show(e.Key), key) {
			return nil
		}
		return f(e.shown())
	}
	var keyedErr error
	if state == "" || o.byName[stateName{state, true}] != nil {
		if keyedErr = o.Keyed(ctx, want, show); keyedErr != nil && !isUnsupported(keyedErr) {
			return keyedErr
		}
	}
	if key != "" {
		return keyedErr
	}
	if o.HasCoordinator && (state == "" || state == CoordinatorState) {
		b, err := o.Coordinator(ctx)
		if err == nil {
			err = f(Shown{Shown: savepoint.Shown{State: CoordinatorState, Value: dynamic.Show(dynamic.Raw{Bytes: b, Reason: errOwnLayout})}})
		}
		if err != nil {
			return err
		}
	}
	for _, s := range o.States {
		if !s.Kind.Keyed() && want(s) {
			if err := o.Entries(ctx, s, show); err != nil {
				return err
			}
		}
	}
	if state == "" {
		return cmp.Or(keyedErr, o.listsErr)
	}
	return keyedErr
}

func (e *Entry) shown() Shown {
	s := Shown{Shown: savepoint.Shown{State: e.State.Name, Subtask: e.Subtask}}
	kind := e.State.Kind
	if kind.Keyed() {
		s.KeyGroup, s.Key = new(e.KeyGroup), orNull(e.Key)
		if void, is := e.Namespace.(dynamic.Struct); !is || len(void.Values) > 0 {
			s.Namespace = dynamic.Show(e.Namespace)
		}
	}
	if e.State.MapKey != nil {
		s.MapKey = orNull(e.MapKey)
	}
	if kind != Timers || e.Value != nil {
		s.Value = orNull(e.Value)
	} else if at := time.UnixMilli(e.Time).UTC(); at.Year() >= 0 && at.Year() <= 9999 {
		s.Time = &at
	} else {
		s.Value = e.Time // JSON has no form for such a time, as that of a global window
	}
	return s
}

// orNull is like dynamic.Show, but its result is not omitted from JSON if v is nil.
func orNull(v any) any {
	if v == nil {
		return json.RawMessage("null")
	}
	return dynamic.Show(v)
}

// keyMatches reports whether text denotes key: either as its JSON form or, for a string, unquoted.
func keyMatches(key any, text string) bool {
	b, err := json.Marshal(key)
	if err != nil {
		return false
	}
	var s string
	return string(b) == text || json.Unmarshal(b, &s) == nil && s == text
}
