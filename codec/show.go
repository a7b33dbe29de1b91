package codec

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/internal/base/layout"
)

// Show decodes the value or key at the front of b for display. It uses only the layout in
// s, not the types of the program. n is the length of the value in bytes.
//
// The result is a bool, int64, uint64, float64 (as text if it is not finite), string,
// []byte, time.Time, []any, Shown or nil. Shown is a struct, or a map with its keys as
// text. Arrays of bytes, protocol buffers and values with a custom codec are shown as
// hexadecimal text, and so are marshalled values, after 0x. A History shows the value with the fields of its last schema, but older
// versions of registered types as they are stored.
func (s Schema) Show(b []byte) (v any, n int, err error) {
	history := s.history()
	info, err := history[0].Parse()
	if err != nil {
		return nil, 0, err
	}
	l, steps, err := replay(history)
	if err != nil {
		return nil, 0, err
	}
	if len(steps) == 0 {
		v, n, err = layout.Decode(l, b, info.Key, show)
	} else {
		d := decoder{src: b}
		if b, err = (&chain{steps: steps}).move(&d, nil); err == nil {
			v, _, err = layout.Decode(l, b, false, show)
		}
		n = d.pos
	}
	if err != nil {
		return nil, n, err
	}
	return v, n, nil
}

// Shown is a struct or map as Show returns it, with its fields in order.
type Shown []ShownField

// ShownField is a field of a struct or an entry of a map.
type ShownField struct {
	Name  string
	Value any
}

// MarshalJSON returns a JSON object with the fields in order.
func (s Shown) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, f := range s {
		if i > 0 {
			b.WriteByte(',')
		}
		name, err := json.Marshal(f.Name)
		if err != nil {
			return nil, err
		}
		value, err := json.Marshal(f.Value)
		if err != nil {
			return nil, err
		}
		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// show renders a decoded value, whose parts it has already rendered, in the form of Schema.Show.
func show(l *layout.Type, v any) any {
	switch x := v.(type) {
	case layout.StructValue:
		s := make(Shown, len(x.Values))
		for i, f := range l.Fields {
			s[i] = ShownField{f.Name, x.Values[i]}
		}
		return s
	case layout.MapValue:
		s := make(Shown, len(x))
		for i, p := range x {
			name, ok := p.Key.(string)
			if !ok {
				text, _ := json.Marshal(p.Key) // can't fail for a result of show
				name = string(text)
			}
			s[i] = ShownField{name, p.Value}
		}
		return s
	case []any:
		if x == nil {
			return []any{}
		}
	case string:
		if !utf8.ValidString(x) {
			return []byte(x)
		}
	case []byte:
		if l.Marshalled() { // many are numbers, so the digits must not look like one
			return "0x" + hex.EncodeToString(x)
		} else if l.Kind != layout.String {
			return hex.EncodeToString(x)
		} else if x == nil {
			return []byte{}
		}
	case float32:
		return show(l, float64(x))
	case float64:
		if math.IsNaN(x) || math.IsInf(x, 0) {
			return strconv.FormatFloat(x, 'g', -1, 64)
		}
	case time.Time:
		if _, offset := x.Zone(); offset%60 != 0 || max(offset, -offset) >= 24*3600 { // RFC 3339 has no such offsets
			return show(l, x.UTC())
		} else if y := x.Year(); y < 0 || y > 9999 { // such a time has no form in JSON
			return fmt.Sprintf("%d.%09d s after the start of year 1", x.Unix()+secondsToYear1, x.Nanosecond())
		}
	}
	return v
}
