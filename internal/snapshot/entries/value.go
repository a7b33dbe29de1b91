package entries

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/statebackend"
)

// place returns the state, the keys and the time of the entry.
func (e *entry) place() api.EntryPlace {
	p := api.EntryPlace{State: e.State.Name}
	key, mapKey := e.keys()
	if p.Key = jsonText(snapshot.Show(e.State.Op.KeySchema, key)); len(mapKey) > 0 {
		p.MapKey = jsonText(snapshot.Show(e.State.MapKey, mapKey))
	}
	if e.Key.Timer {
		// JSON has no form for times outside of the years 0 to 9999, which timers often have.
		if at := time.UnixMilli(e.Key.Time).UTC(); at.Year() >= 0 && at.Year() <= 9999 {
			p.Time = &at
		} else {
			p.MapKey = jsonText(e.Key.Time)
		}
	}
	return p
}

// keys returns the encodings of the user's key and of the key within a map.
func (e *entry) keys() (key, mapKey []byte) {
	key = e.Key.User
	if e.State.Kind == kindMap {
		if _, n, err := codec.Schema(e.State.Op.KeySchema).Show(key); err == nil {
			return key[:n], key[n:]
		}
	}
	return key, nil
}

// text returns the value as JSON, or "" for a timer.
func (e *entry) text() string {
	if e.State.Kind == kindTimer {
		return ""
	}
	return jsonText(e.value(nil))
}

// value decodes the value as codec.Schema.Show does, but omits the expired elements of a list. If
// target is not nil, the value is converted as a program with that schema would convert it. A value
// that can't be decoded is returned as hexadecimal text.
func (e *entry) value(target codec.Schema) any {
	switch {
	case e.Digest:
		return fmt.Sprintf("a value of %d bytes with the SHA-256 %x", e.Size, e.Payload)
	case e.State.Kind != kindList:
		return snapshot.Show(converting(e.Versions[e.Head.Schema].Shown, target), e.Payload)
	}
	all := []any{}
	for _, p := range e.Pieces {
		version := e.Versions[p.Schema]
		schema := converting(version.Shown, target)
		for range min(p.Count, maxWhole) { // elements may have no bytes
			v, n, err := schema.Show(p.Elements)
			if err != nil {
				return hex.EncodeToString(e.Payload)
			}
			if !version.Dated || n < layout.DateSize || codec.DateOf(p.Elements) > e.State.Expired {
				all = append(all, v)
			}
			p.Elements = p.Elements[n:]
		}
	}
	return all
}

// converting returns a schema that shows the values of s, converted to target unless that is nil.
func converting(s, target codec.Schema) codec.Schema {
	if s == nil || target == nil {
		return s
	}
	return codec.History(s, target)
}

// sameValue reports whether two entries of matching states have the same value. A conversion to the
// schema of the newer snapshot does not count as a change.
func sameValue(a, b *entry) bool {
	if a.State.Kind == kindTimer {
		return true
	}
	x, y := a.Versions[a.Head.Schema], b.Versions[b.Head.Schema]
	if len(x.Stored) > 0 && len(y.Stored) > 0 && !a.Head.Pieces && !b.Head.Pieces && !x.Dated &&
		bytes.Equal(a.Payload, b.Payload) && statebackend.SameLayout(x.Stored, y.Stored) {
		return true
	}
	if takenBefore(b.State.Op, a.State.Op) {
		a, b = b, a
	}
	var target codec.Schema
	if !bytes.Equal(a.State.Value, b.State.Value) {
		target = b.State.Value
	}
	now := b.value(nil)
	// Values that can't be converted may still look the same, as after a change from int64 to int32.
	return reflect.DeepEqual(a.value(target), now) || target != nil && reflect.DeepEqual(a.value(nil), now)
}

// written returns the times from which the TTL of the entry runs: none, one, or that of each element
// of a list that has not expired.
func (e *entry) written() (times []int64) {
	for _, p := range e.Pieces {
		version := e.Versions[p.Schema]
		for i := uint64(0); version.Dated && i < p.Count; i++ {
			_, n, err := version.Shown.Show(p.Elements)
			if err != nil || n < layout.DateSize {
				break
			}
			if at := codec.DateOf(p.Elements); at > e.State.Expired {
				times = append(times, at)
			}
			p.Elements = p.Elements[n:]
		}
	}
	if len(times) == 0 && e.Head.HasTime {
		return []int64{e.Head.Time}
	}
	return times
}

// changedTimes returns the last pair of the entries' times of writing that differs, counted from the
// ends of lists, or nils. A time is also nil if its entry has none.
func changedTimes(a, b *entry) (from, to *time.Time) {
	last := func(times []int64) *time.Time {
		if len(times) == 0 {
			return nil
		}
		// JSON has no form for years beyond 9999.
		return new(time.UnixMilli(min(max(times[len(times)-1], 0), maxShownTime)).UTC())
	}
	x, y := a.written(), b.written()
	for len(x) > 0 && len(y) > 0 && x[len(x)-1] == y[len(y)-1] {
		if x, y = x[:len(x)-1], y[:len(y)-1]; len(x) == 0 || len(y) == 0 {
			return nil, nil // if elements are left, the value has changed
		}
	}
	return last(x), last(y)
}

// maxShownTime is the end of the year 9999, in ms since 1970.
const maxShownTime = 253402300799999

// takenBefore reports whether the snapshot of a was taken before the snapshot of b.
func takenBefore(a, b *snapshot.Operator) bool {
	return a.Snapshot.Meta.TriggeredAtMs < b.Snapshot.Meta.TriggeredAtMs
}

// unescapeHTML undoes the HTML escaping of package json, which also applies to the output of
// MarshalJSON methods.
var unescapeHTML = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&")

// jsonText returns a result of snapshot.Show as JSON. It escapes all characters that are not graphic, so that
// the text can't control a terminal or reorder a line.
func jsonText(v any) string {
	b, _ := json.Marshal(v) // can't fail for a result of snapshot.Show
	var text strings.Builder
	for _, r := range unescapeHTML.Replace(string(b)) {
		if unicode.IsGraphic(r) {
			text.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&text, `\u%04x`, unit)
		}
	}
	return text.String()
}
