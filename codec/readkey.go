package codec

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/weirstream/weir/internal/base/layout"
)

// ErrKeyText means that a text is not a key of the type.
var ErrKeyText = errors.New("wrong key")

// ReadKey returns the encoding of a key that a user has typed; s is the schema of the key.
// It is the inverse of Show. Strings, numbers, times (RFC 3339) and arrays of bytes
// (hexadecimal) are written without quotes. All others are JSON: true, [1,2], and for a
// struct {"Field":1}. The error is ErrKeyText if text is not such a key.
func (s Schema) ReadKey(text string) ([]byte, error) {
	info, err := s.Parse()
	if err != nil {
		return nil, err
	}
	l, err := parseLayout(info.Description)
	if err != nil {
		return nil, fmt.Errorf("schema of %s: %w", info.TypeName, err)
	}
	if !info.Key {
		return nil, fmt.Errorf("%w: %s is the type of a value", ErrKeyText, l.Text)
	}
	var v any = text
	if !readsAsText(l) && l.Kind != layout.Int && l.Kind != layout.Uint && l.Kind != layout.Float {
		d := json.NewDecoder(bytes.NewReader([]byte(text)))
		d.UseNumber()
		if err := d.Decode(&v); err != nil || d.More() {
			return nil, fmt.Errorf("%w: %s must be written as JSON", ErrKeyText, l.Text)
		}
	} else if l.Text == "bytes" {
		v = base64.StdEncoding.EncodeToString([]byte(text))
	}
	return appendKeyText(nil, l, v)
}

// readsAsText reports whether a key with layout l is a string in JSON.
func readsAsText(l *layout.Type) bool {
	return l.Kind == layout.String || l.Kind == layout.Time || isByteArray(l)
}

func isByteArray(l *layout.Type) bool {
	return l.Kind == layout.Array && l.Elem.Kind == layout.Uint && l.Elem.Size == 1
}

// appendKeyText appends the encoding of a key; v is its value from JSON.
func appendKeyText(dst []byte, l *layout.Type, v any) ([]byte, error) {
	wrong := fmt.Errorf("%w: %.60q is not of type %s", ErrKeyText, fmt.Sprint(v), l.Text)
	text, isText := v.(string)
	switch {
	case readsAsText(l) && !isText:
		return nil, wrong
	case l.Text == "bytes":
		b, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, wrong
		}
		return appendEscaped(dst, string(b)), nil
	case l.Kind == layout.String:
		return appendEscaped(dst, text), nil
	case l.Kind == layout.Time:
		t, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return nil, wrong
		}
		dst = binary.BigEndian.AppendUint64(dst, uint64(t.Unix()+secondsToYear1)^1<<63)
		return binary.BigEndian.AppendUint32(dst, uint32(t.Nanosecond())), nil
	case isByteArray(l):
		b, err := hex.DecodeString(text)
		if err != nil || len(b) != l.Size {
			return nil, wrong
		}
		return append(dst, b...), nil
	}
	switch l.Kind {
	case layout.Bool:
		if b, ok := v.(bool); ok {
			return append(dst, map[bool]byte{true: 1}[b]), nil
		}
	case layout.Int, layout.Uint, layout.Float:
		if u, ok := numberKey(l, fmt.Sprint(v)); ok {
			var b [8]byte
			binary.BigEndian.PutUint64(b[:], u)
			return append(dst, b[8-l.Size:]...), nil
		}
	case layout.Array:
		all, ok := v.([]any)
		if !ok || len(all) != l.Size {
			return nil, wrong
		}
		for _, e := range all {
			var err error
			if dst, err = appendKeyText(dst, l.Elem, e); err != nil {
				return nil, err
			}
		}
		return dst, nil
	case layout.Struct:
		return appendStructText(dst, l, v, wrong)
	}
	return nil, wrong
}

func appendStructText(dst []byte, l *layout.Type, v any, wrong error) ([]byte, error) {
	fields, ok := v.(map[string]any)
	if !ok {
		return nil, wrong
	}
	for _, f := range l.Fields {
		x, ok := fields[f.Name]
		if !ok {
			return nil, fmt.Errorf("%w: field %q of %s is missing", ErrKeyText, f.Name, l.Text)
		}
		var err error
		if dst, err = appendKeyText(dst, f.Type, x); err != nil {
			return nil, err
		}
	}
	if len(fields) > len(l.Fields) {
		return nil, fmt.Errorf("%w: %d fields are given, %s has %d", ErrKeyText, len(fields), l.Text, len(l.Fields))
	}
	return dst, nil
}

// numberKey returns the encoding of a number in a key, as a right-aligned word.
func numberKey(l *layout.Type, text string) (u uint64, ok bool) {
	bits := 8 * l.Size
	switch l.Kind {
	case layout.Int:
		i, err := strconv.ParseInt(text, 10, bits)
		return uint64(i) ^ 1<<(bits-1), err == nil
	case layout.Uint:
		u, err := strconv.ParseUint(text, 10, bits)
		return u, err == nil
	}
	f, err := strconv.ParseFloat(text, bits)
	if bits == 32 {
		return uint64(orderedFloat32(float32(f))), err == nil
	}
	return orderedFloat64(f), err == nil
}
