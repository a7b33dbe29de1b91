// Package dynamic represents values whose types are known only at run time, such as those in a
// savepoint of Flink, in a table or in JSON, and encodes them in the layout of a codec.Schema. The
// inverse, layout.Decode, is the only decoder of stored values that does not need their Go types.
//
// A value is nil, a bool, int64, uint64, float32, float64, string, []byte, time.Time, time.Duration
// or []any, or one of this package's types. The package starts no goroutine. Read value.go first,
// then encode.go.
package dynamic

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/zone"
)

// Structs and maps, which layout.Decode also returns.
type (
	Struct = layout.StructValue
	Names  = layout.Names
	Map    = layout.MapValue
	Pair   = layout.Pair
)

// RowKind is the name of one more field that a row has unless it is an insertion. A layout may end
// with such a field even if the others are matched by position.
const RowKind = "row_kind"

// Set is a set, in any order.
type Set []any

// Ordered is a Map or a Set whose order is part of its value.
type Ordered struct{ Of any }

// Key is the key of a map that is stored in another form, so that the layout does not show it.
type Key struct{ Of any }

// Zoned is a time with a zone.
type Zoned struct {
	Time time.Time // has the offset of the zone
	Zone string    // a region such as Europe/Berlin, an offset such as +02:00, or Z
}

// String returns the form that Java parses, such as 2024-01-02T03:04:05+01:00[Europe/Berlin].
func (z Zoned) String() string {
	format := time.RFC3339Nano
	if _, offset := z.Time.Zone(); offset%60 != 0 {
		format += ":00"
	}
	text := z.Time.Format(format)
	if strings.HasSuffix(text, z.Zone) {
		return text
	}
	return text + "[" + z.Zone + "]"
}

// located returns z as a time with its location. If this host's rules for the zone are unknown or give
// another offset, the time has only its offset, and exact is false.
func (z Zoned) located() (t time.Time, exact bool) {
	if z.Zone == "Z" || z.Zone == "UTC" {
		return z.Time.UTC(), true
	}
	loc, err := zone.Parse(z.Zone)
	if err != nil {
		return z.Time, false
	}
	_, want := z.Time.Zone()
	if _, offset := z.Time.In(loc).Zone(); offset != want {
		return z.Time, false
	}
	return z.Time.In(loc), true
}

// Char is a UTF-16 code unit.
type Char uint16

// UUID is a UUID, with its most significant byte first.
type UUID [16]byte

// String returns the usual form with hyphens.
func (u UUID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// Decimal is the number Unscaled × 10^-Scale. An integer of any size has the scale 0.
type Decimal struct {
	Unscaled *big.Int
	Scale    int32
}

// maxPlainScale is the largest scale that is written without an exponent. It keeps the text of a
// damaged number short.
const maxPlainScale = 1000

// String returns the number with all digits of its scale, such as 1.50.
func (d Decimal) String() string {
	digits, negative := strings.CutPrefix(d.Unscaled.String(), "-")
	switch scale := int(d.Scale); {
	case scale < 0 || scale > maxPlainScale:
		digits += "e" + strconv.Itoa(-scale)
	case scale > 0:
		digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	}
	if negative {
		return "-" + digits
	}
	return digits
}

// Expiring is a value with a time to live.
type Expiring struct {
	LastAccess int64 // in ms since 1970
	Value      any
}

// Raw is a value that could not be decoded.
type Raw struct {
	Bytes  []byte
	Reason error
}

// Zero stands for the zero value of any layout.
type Zero struct{}

// Encoded is a value that a codec has encoded already. It fits only the same layout.
type Encoded struct {
	Layout string // as layout.Type.Text
	Bytes  []byte
	Key    bool // it is encoded as a key
}

// Show returns v in the form of codec.Schema.Show, which can be marshaled as JSON.
func Show(v any) any {
	switch v := v.(type) {
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
	case time.Time:
		if y := v.Year(); y < 0 || y > 9999 { // such a time has no form in JSON
			return v.String()
		}
	case Char:
		return string(rune(v))
	case time.Duration, UUID, Decimal, Zoned:
		return fmt.Sprint(v)
	case Ordered:
		return Show(v.Of)
	case Set:
		return Show([]any(v))
	case []any:
		all := make([]any, len(v))
		for i, e := range v {
			all[i] = Show(e)
		}
		return all
	case Struct:
		if v.Names == nil {
			return Show(v.Values)
		}
		s := codec.Shown{}
		for i, name := range v.Names.Fields {
			s = append(s, codec.ShownField{Name: name, Value: Show(v.Values[i])})
		}
		return s
	case Map:
		s := codec.Shown{}
		for _, p := range v {
			s = append(s, codec.ShownField{Name: text(p.Key), Value: Show(p.Value)})
		}
		return s
	case Expiring:
		return codec.Shown{
			{Name: "last-access", Value: Show(time.UnixMilli(v.LastAccess).UTC())}, {Name: "value", Value: Show(v.Value)},
		}
	case Raw:
		return codec.Shown{{Name: "bytes", Value: hex.EncodeToString(v.Bytes)}, {Name: "reason", Value: v.Reason.Error()}}
	}
	return v
}

// text returns a string as it is, and other values as JSON.
func text(v any) string {
	shown := Show(v)
	if s, ok := shown.(string); ok {
		return s
	}
	b, _ := json.Marshal(shown) // can't fail for a result of Show
	return string(b)
}

// Quote returns the beginning of v for a message. It contains no control characters.
func Quote(v any) string {
	const limit = 80
	s, cut := text(v), ""
	if len(s) > limit {
		s, cut = strings.ToValidUTF8(s[:limit], ""), "…"
	}
	if _, ok := Show(v).(string); ok || strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		s = strconv.Quote(s)
	}
	return s + cut
}
