package instrument

import (
	"fmt"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
)

// printer formats records so that equal values have the same text in every process. Package fmt
// does not: it prints addresses, and a String method may leave fields out. The text also omits what
// encoding a record may change: the zone of a time, and whether an empty slice or map is nil.
type printer struct {
	text []byte
	path []reference // the references that lead to the current value
}

// reference identifies a pointer, a map or a slice.
type reference struct {
	typ     reflect.Type
	address uintptr
}

// line returns v as one line, which is valid until the next call.
func (p *printer) line(v reflect.Value) []byte {
	p.text = p.text[:0]
	p.value(v)
	p.write("\n")
	return p.text
}

func (p *printer) write(s string) { p.text = append(p.text, s...) }

func (p *printer) value(v reflect.Value) {
	if k := v.Kind(); k == reflect.Pointer || (k == reflect.Map || k == reflect.Slice) && v.Len() > 0 {
		r := reference{v.Type(), v.Pointer()}
		if slices.Contains(p.path, r) {
			p.write("cycle")
			return
		}
		p.path = append(p.path, r)
		defer func() { p.path = p.path[:len(p.path)-1] }()
	}
	switch k := v.Kind(); {
	case k == reflect.Invalid:
		p.write("nil")
	case k == reflect.Bool:
		p.text = strconv.AppendBool(p.text, v.Bool())
	case v.CanInt():
		p.text = strconv.AppendInt(p.text, v.Int(), 10)
	case v.CanUint():
		p.text = strconv.AppendUint(p.text, v.Uint(), 10)
	case v.CanFloat():
		p.text = strconv.AppendFloat(p.text, v.Float(), 'g', -1, v.Type().Bits())
	case v.CanComplex():
		p.text = fmt.Append(p.text, v.Complex())
	case k == reflect.String:
		p.text = strconv.AppendQuote(p.text, v.String())
	case k == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		p.text = strconv.AppendQuote(p.text, string(v.Bytes()))
	case k == reflect.Slice, k == reflect.Array:
		p.elements(v)
	case k == reflect.Map:
		p.entries(v)
	case k == reflect.Struct:
		p.fields(v)
	case k == reflect.Interface && !v.IsNil():
		p.write(v.Elem().Type().String() + "(")
		p.value(v.Elem())
		p.write(")")
	case k == reflect.Interface, k == reflect.Pointer:
		p.value(v.Elem())
	default: // functions and channels have no value to compare
		p.write(k.String())
	}
}

func (p *printer) elements(v reflect.Value) {
	p.write("[")
	for i := range v.Len() {
		if i > 0 {
			p.write(" ")
		}
		p.value(v.Index(i))
	}
	p.write("]")
}

func (p *printer) entries(v reflect.Value) {
	var all []string
	start := len(p.text)
	for it := v.MapRange(); it.Next(); {
		p.value(it.Key())
		p.write(":")
		p.value(it.Value())
		all = append(all, string(p.text[start:]))
		p.text = p.text[:start]
	}
	slices.Sort(all)
	p.write("map[" + strings.Join(all, " ") + "]")
}

func (p *printer) fields(v reflect.Value) {
	if !v.CanAddr() {
		addressable := reflect.New(v.Type()).Elem()
		addressable.Set(v)
		v = addressable
	}
	onlyExported := false
	switch known := v.Addr().Interface().(type) {
	case *time.Time:
		p.text = known.UTC().AppendFormat(p.text, time.RFC3339Nano)
		return
	case *big.Int, *big.Rat, *netip.Addr, *time.Location:
		p.text = fmt.Appendf(p.text, "%q", fmt.Sprint(known))
		return
	case proto.Message: // the other fields are caches
		onlyExported = v.NumField() > 0 && v.Type().Field(0).Name == "state"
	}
	p.write("{")
	separator := ""
	for i := range v.NumField() {
		f := v.Type().Field(i)
		if onlyExported && !f.IsExported() || f.Name == "Position" && isDeadLetter(v.Type()) {
			continue
		}
		p.write(separator + f.Name + ":")
		separator = " "
		// A value from NewAt can be used even if the field is not exported.
		p.value(reflect.NewAt(f.Type, v.Field(i).Addr().UnsafePointer()).Elem())
	}
	p.write("}")
}

// isDeadLetter reports whether t is a weir.DeadLetter, whose position depends on the size of batches.
func isDeadLetter(t reflect.Type) bool { return strings.HasPrefix(t.String(), "weir.DeadLetter[") }
