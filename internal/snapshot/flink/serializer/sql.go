package serializer

import (
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// The largest precisions with which a decimal and a timestamp fit into a long.
const (
	compactDecimal   = 18
	compactTimestamp = 3
)

// readSQL reads the body of a snapshot from Flink's table runtime, whose class is given without the
// package. It returns nil for an unknown class.
func readSQL(r *javaio.Reader, class string, known func(oldest, newest int32) bool) *Type {
	types := sqlTypes{r: r, done: map[*object]*column{}}
	switch {
	case class == "RowDataSerializer$RowDataSerializerSnapshot" && known(3, 3):
		var fields []*column
		for n := r.Count(); n > 0 && r.Err() == nil; n-- {
			fields = append(fields, types.of(readObject(r)))
		}
		readNested(r) // the serializers; the logical types are more precise
		return binaryRow(nil, fields).framed()
	case class == "BinaryRowDataSerializer$BinaryRowDataSerializerSnapshot" && known(3, 3):
		return newType(fmt.Sprintf("BinaryRowData of %d fields", r.Int32()), decodeBytes) // it has no types
	case class == "ArrayDataSerializer$ArrayDataSerializerSnapshot" && known(3, 3):
		elem := types.of(readObject(r))
		readObject(r) // its serializer
		return binaryArray(elem).framed()
	case class == "MapDataSerializer$MapDataSerializerSnapshot" && known(3, 3):
		key, value := types.of(readObject(r)), types.of(readObject(r))
		readObject(r) // their serializers
		readObject(r)
		return binaryMap(key, value).framed()
	case class == "DecimalDataSerializer$DecimalSerializerSnapshot" && known(3, 3):
		precision, scale := r.Int32(), r.Int32()
		return newType(fmt.Sprintf("DECIMAL(%d, %d)", precision, scale), func(r *javaio.Reader) any {
			if precision <= compactDecimal {
				return dynamic.Decimal{Unscaled: big.NewInt(r.Int64()), Scale: scale}
			}
			return decimal(r, r.Blob(), int(scale))
		})
	case class == "TimestampDataSerializer$TimestampDataSerializerSnapshot" && known(1, 1):
		if r.Int32() <= compactTimestamp {
			return newType("TIMESTAMP", func(r *javaio.Reader) any { return timestamp(r, r.Int64(), 0) }).sized(8)
		}
		return newType("TIMESTAMP", func(r *javaio.Reader) any { return timestamp(r, r.Int64(), uint32(r.Int32())) }).sized(12)
	case class == "SortedMapSerializerSnapshot" && known(3, 3):
		readObject(r) // the comparator
		parts := readNested(r)
		if len(parts) == 2 {
			return mapping(outer{}, parts)
		}
		r.Damaged("a sorted map has %d parts", len(parts))
	}
	return nil
}

// timestamp converts milliseconds since 1970, plus nanoseconds within the millisecond.
func timestamp(r *javaio.Reader, ms int64, ns uint32) any {
	if ns >= 1e6 {
		r.Damaged("a millisecond with %d nanoseconds", ns)
	}
	return time.UnixMilli(ms).Add(time.Duration(ns)).UTC()
}

// sqlTypes converts instances of LogicalType.
type sqlTypes struct {
	r    *javaio.Reader
	done map[*object]*column // types may share their parts
}

func (s sqlTypes) of(o *object) *column {
	if o == nil {
		s.r.Damaged("a type of SQL is missing")
	}
	if !s.r.Enter() {
		return &column{Type: failed(s.r)}
	}
	defer s.r.Leave()
	if s.done[o] == nil {
		s.done[o] = s.convert(o)
	}
	return s.done[o]
}

func (s sqlTypes) convert(o *object) *column {
	switch class := strings.TrimPrefix(o.class, flink+"table.types.logical."); class {
	case "ArrayType":
		return binaryArray(s.of(o.child("elementType"))).nested()
	case "MapType":
		return binaryMap(s.of(o.child("keyType")), s.of(o.child("valueType"))).nested()
	case "MultisetType":
		return binaryMap(s.of(o.child("elementType")), scalarColumn("IntType", nil)).nested()
	case "RowType":
		return s.row(o.child("fields"))
	case "StructuredType":
		if o.child("superType") == nil {
			return s.row(o.child("attributes"))
		}
	case "DistinctType":
		return s.of(o.child("sourceType"))
	default:
		if c := scalarColumn(class, o); c != nil {
			return c
		}
	}
	t := opaque(simpleName(o.class), unsupported("the SQL type %.300q", o.class))
	return &column{t, 8, func(b *binaryData, _ []byte) any { return t.decode(b.r) }}
}

// row converts a list of fields.
func (s sqlTypes) row(list *object) *column {
	if inner := list.child("list"); inner != nil { // Collections.unmodifiableList
		list = inner
	}
	if list == nil || list.class != "java.util.ArrayList" {
		s.r.Unsupported("a row whose fields are not in an ArrayList")
		return &column{Type: failed(s.r)}
	}
	if s.done[list] == nil {
		names, fields := []string{}, []*column{}
		for i := 0; i < len(list.items) && s.r.Err() == nil; i++ {
			field, _ := list.items[i].(*object)
			names, fields = append(names, field.text("name")), append(fields, s.of(field.child("type")))
		}
		s.done[list] = binaryRow(names, fields).nested()
	}
	return s.done[list]
}

// scalarColumn returns the column for a subclass of LogicalType without parts, or nil.
func scalarColumn(class string, o *object) *column {
	// fixed returns a column whose values are stored in the slot itself. They are sign-extended and
	// passed to convert.
	fixed := func(text string, size int, convert func(*javaio.Reader, int64) any) *column {
		return &column{newType(text, nil), size, func(b *binaryData, slot []byte) any {
			var word int64
			for i := size - 1; i >= 0; i-- {
				word = word<<8 | int64(slot[i])
			}
			return convert(b.r, word<<(64-8*size)>>(64-8*size))
		}}
	}
	integer := func(_ *javaio.Reader, n int64) any { return n }
	millis := func(r *javaio.Reader, n int64) any { return duration(r, n, time.Millisecond) }
	switch precision, scale := o.number("precision"), o.number("scale"); class {
	case "BooleanType":
		return fixed("BOOLEAN", 1, func(_ *javaio.Reader, n int64) any { return n != 0 })
	case "TinyIntType":
		return fixed("TINYINT", 1, integer)
	case "SmallIntType":
		return fixed("SMALLINT", 2, integer)
	case "IntType":
		return fixed("INT", 4, integer)
	case "BigIntType":
		return fixed("BIGINT", 8, integer)
	case "FloatType":
		return fixed("FLOAT", 4, func(_ *javaio.Reader, n int64) any { return float64(math.Float32frombits(uint32(n))) })
	case "DoubleType":
		return fixed("DOUBLE", 8, func(_ *javaio.Reader, n int64) any { return math.Float64frombits(uint64(n)) })
	case "DateType":
		return fixed("DATE", 4, func(_ *javaio.Reader, n int64) any { return dateOfDays(int32(n)) })
	case "TimeType":
		return fixed("TIME", 4, millis)
	case "YearMonthIntervalType":
		return fixed("INTERVAL MONTH", 4, integer)
	case "DayTimeIntervalType":
		return fixed("INTERVAL SECOND", 8, millis)
	case "NullType":
		return fixed("NULL", 8, func(*javaio.Reader, int64) any { return nil })
	case "CharType", "VarCharType":
		return &column{newType("STRING", nil), 8, func(b *binaryData, slot []byte) any { return utf8Text(b.r, b.bytes(slot)) }}
	case "BinaryType", "VarBinaryType":
		return &column{newType("BYTES", nil), 8, func(b *binaryData, slot []byte) any { return append([]byte{}, b.bytes(slot)...) }}
	case "DecimalType":
		text := fmt.Sprintf("DECIMAL(%d, %d)", precision, scale)
		if precision > compactDecimal {
			return &column{newType(text, nil), 8, func(b *binaryData, slot []byte) any { return decimal(b.r, b.contents(slot), scale) }}
		}
		return fixed(text, 8, func(_ *javaio.Reader, n int64) any {
			return dynamic.Decimal{Unscaled: big.NewInt(n), Scale: int32(scale)}
		})
	case "TimestampType", "LocalZonedTimestampType":
		if precision > compactTimestamp {
			return &column{newType("TIMESTAMP", nil), 8, (*binaryData).timestamp}
		}
		return fixed("TIMESTAMP", 8, func(r *javaio.Reader, n int64) any { return timestamp(r, n, 0) })
	}
	return nil
}
