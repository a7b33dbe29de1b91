package dynamic

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"time"
	"unicode/utf16"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/zone"
)

// scalarCodec encodes a Go type as a value or as a key.
type scalarCodec[T any] struct {
	value codec.Codec[T]
	key   codec.Key[T]
}

func newScalarCodec[T any]() scalarCodec[T] {
	value, err := codec.For[T]()
	key, keyErr := codec.ForKey[T]()
	if err != nil || keyErr != nil {
		panic(fmt.Sprintf("weir: BUG: codecs of %T: %v, %v", *new(T), err, keyErr))
	}
	return scalarCodec[T]{value, key}
}

func (c scalarCodec[T]) append(dst []byte, v T, key bool) []byte {
	if key {
		return c.key.Append(dst, v)
	}
	return c.value.Append(dst, v)
}

var (
	bools    = newScalarCodec[bool]()
	float32s = newScalarCodec[float32]()
	float64s = newScalarCodec[float64]()
	texts    = newScalarCodec[string]()
	times    = newScalarCodec[time.Time]()
)

func (e *Encoder) scalar(dst []byte, n *node, v any) ([]byte, error) {
	switch x := v.(type) {
	case Decimal:
		if x.Scale != 0 && n.Kind != layout.String {
			e.lose(n, lostScale)
		}
	case Zoned:
		if n.Kind != layout.Time {
			break
		}
		t, exact := x.located()
		if v = t; !exact || n.Text == layout.Instant && t.Location() != time.UTC {
			e.lose(n, lostZone)
		}
	}
	switch n.Kind {
	case layout.Bool:
		if b, ok := v.(bool); ok {
			return bools.append(dst, b, e.key), nil
		}
	case layout.Int, layout.Uint:
		if word, ok := asWord(v, n.Type); ok {
			return e.appendWord(dst, n.Type, word), nil
		}
	case layout.Float:
		switch f, ok := asFloat(v); {
		case ok && n.Size == 8:
			return float64s.append(dst, f, e.key), nil
		case ok && (float64(float32(f)) == f || math.IsNaN(f)):
			return float32s.append(dst, float32(f), e.key), nil
		}
	case layout.String:
		if s, ok := asString(v, n.Text == "bytes"); ok && n.Nilable() && !e.key {
			return append(e.appendCount(dst, n, len(s)), s...), nil
		} else if ok {
			return texts.append(dst, s, e.key), nil
		}
	case layout.Time:
		if t, ok := v.(time.Time); ok {
			return e.time(dst, n, t)
		}
	default:
		return dst, n.errorf("only the program can encode %.60s", n.Text)
	}
	return dst, mismatch(n, causeOf(v, n.Kind), v)
}

func (e *Encoder) time(dst []byte, n *node, t time.Time) ([]byte, error) {
	if n.Text == layout.Instant {
		return times.append(dst, t.UTC(), e.key)[:len(dst)+layout.InstantSize], nil
	}
	if _, err := zone.Of(t); err != nil {
		return dst, n.problem(WrongValue, "%v", err)
	}
	return times.append(dst, t, false), nil
}

// causeOf tells why v does not fit into a scalar of that kind.
func causeOf(v any, kind layout.Kind) Cause {
	switch v.(type) {
	case int64, uint64, Decimal:
		if kind == layout.Int || kind == layout.Uint || kind == layout.Float {
			return WrongValue
		}
	case float64:
		if kind == layout.Float {
			return WrongValue
		}
	}
	return WrongType
}

// appendWord appends the low bytes of word as an integer of the layout l.
func (e *Encoder) appendWord(dst []byte, l *layout.Type, word uint64) []byte {
	if e.key {
		if word <<= 64 - 8*l.Size; l.Kind == layout.Int {
			word ^= 1 << 63
		}
		return binary.BigEndian.AppendUint64(dst, word)[:len(dst)+l.Size]
	}
	return binary.LittleEndian.AppendUint64(dst, word)[:len(dst)+l.Size]
}

// asWord returns v in two's complement, if it is an integer within the range of l.
func asWord(v any, l *layout.Type) (word uint64, ok bool) {
	var i int64
	switch v := v.(type) {
	case int64:
		i = v
	case uint64:
		if i = int64(v); i < 0 {
			return v, l.Text == "uint64"
		}
	case Char:
		i = int64(v)
	case time.Duration:
		i = int64(v)
	case Decimal:
		r, ok := v.rat()
		if !ok || !r.IsInt() {
			return 0, false
		}
		if !r.Num().IsInt64() {
			return r.Num().Uint64(), r.Num().IsUint64() && l.Text == "uint64"
		}
		i = r.Num().Int64()
	default:
		return 0, false
	}
	unused := 64 - 8*l.Size
	if l.Kind == layout.Uint {
		return uint64(i), i >= 0 && uint64(i)<<unused>>unused == uint64(i)
	}
	return uint64(i), i<<unused>>unused == i
}

// asFloat returns v if a float64 can hold it exactly.
func asFloat(v any) (f float64, ok bool) {
	switch v := v.(type) {
	case float64:
		return v, true
	case float32:
		return float64(v), true
	case uint64:
		f = float64(v)
		return f, f < 1<<64 && uint64(f) == v
	case int64:
		f = float64(v)
		return f, f < 1<<63 && int64(f) == v
	case Decimal:
		if r, ok := v.rat(); ok {
			return r.Float64()
		}
	}
	return 0, false
}

// rat returns d as a fraction, unless its scale is too large to compute with.
func (d Decimal) rat() (*big.Rat, bool) {
	if d.Scale > maxPlainScale || d.Scale < -maxPlainScale {
		return nil, false
	}
	power := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(d.Scale, -d.Scale))), nil)
	if d.Scale < 0 {
		return new(big.Rat).SetInt(power.Mul(power, d.Unscaled)), true
	}
	return new(big.Rat).SetFrac(d.Unscaled, power), true
}

// asString returns v as the contents of a string, or of a []byte if binary is set.
func asString(v any, binary bool) (s string, ok bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case []byte:
		return string(v), true
	case Char:
		return string(rune(v)), !utf16.IsSurrogate(rune(v))
	case Decimal:
		return v.String(), !binary
	case Zoned:
		return v.String(), !binary
	case UUID:
		if binary {
			return string(v[:]), true
		}
		return v.String(), true
	}
	return "", false
}
