package jobtest

import (
	"math/rand/v2"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Garble sets some fields of m, and of messages in it, to invalid or extreme values.
func Garble(r *rand.Rand, m proto.Message) { garble(r, m.ProtoReflect()) }

func garble(r *rand.Rand, m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		inOneof := f.ContainingOneof() != nil && !m.Has(f)
		switch {
		case inOneof && r.IntN(50) > 0, f.IsMap(): // setting it would clear the field that is set
		case f.IsList():
			l := m.Mutable(f).List()
			switch r.IntN(8) {
			case 0:
				l.Truncate(r.IntN(l.Len() + 1))
			case 1:
				if l.Len() > 0 {
					l.Append(l.Get(r.IntN(l.Len())))
				}
			case 2:
				if f.Message() == nil {
					l.Append(scalar(r, f))
				} else {
					x := l.AppendMutable()
					garble(r, x.Message())
				}
			}
			for k := range l.Len() {
				if f.Message() != nil && r.IntN(3) == 0 {
					garble(r, l.Get(k).Message())
				}
			}
		case f.Message() != nil:
			if r.IntN(12) == 0 {
				m.Clear(f)
			} else if m.Has(f) || r.IntN(12) == 0 {
				garble(r, m.Mutable(f).Message())
			}
		case r.IntN(6) == 0:
			m.Set(f, scalar(r, f))
		}
	}
}

// scalar returns a value at the limits of the type of a field.
func scalar(r *rand.Rand, f protoreflect.FieldDescriptor) protoreflect.Value {
	n := []uint64{0, 1, 2, 3, 7, 1 << 16, 1<<31 - 1, 1<<32 - 1, 1<<63 - 1, 1<<64 - 1}[r.IntN(10)]
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(n%2 == 0)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n % 12))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoreflect.ValueOfUint32(uint32(n))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(n)
	case protoreflect.Int32Kind, protoreflect.Sint32Kind:
		return protoreflect.ValueOfInt32(int32(n))
	case protoreflect.Int64Kind, protoreflect.Sint64Kind:
		return protoreflect.ValueOfInt64(int64(n))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(float64(n))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte{byte(n), byte(n >> 8), 0xff}[:r.IntN(4)])
	}
	return protoreflect.ValueOfString([]string{"", "x", "../../x", "chk-1/_metadata", "e1.n1", strings.Repeat("long", 1000), "0123456789abcdef0123456789abcdef", "out"}[r.IntN(8)])
}
