package serializer

import (
	"bytes"
	"math"
	"math/big"
	"time"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// simpleTypes has the types whose snapshots have no body, by the class of the snapshot.
var simpleTypes = newSimpleTypes()

func newSimpleTypes() map[string]Type {
	all := map[string]Type{}
	add := func(prefix, name string, t *Type) {
		all[prefix+name+"Serializer$"+name+"SerializerSnapshot"] = *t
	}
	for name, t := range map[string]*Type{
		"Boolean": newType("boolean", decodeBool).sized(1),
		"Byte":    newType("byte", decodeByte).sized(1),
		"Short":   newType("short", decodeShort).sized(2),
		"Char":    newType("char", decodeChar).sized(2),
		"Int":     newType("int", decodeInt).sized(4),
		"Long":    newType("long", decodeLong).sized(8),
		"Float":   newType("float", decodeFloat).sized(4),
		"Double":  newType("double", decodeDouble).sized(8),
	} {
		add(base, name, t)
		add(base, name+"Value", t)
		add(base+"array.", name+"PrimitiveArray", newType(t.text+"[]", listOf(t.decode)))
	}
	add(base+"array.", "BytePrimitiveArray", newType("byte[]", decodeBytes))
	add(base+"array.", "StringArray", newType("String[]", listOf(decodeString)))
	add(base, "String", newType("String", decodeString))
	add(base, "StringValue", newType("String", func(r *javaio.Reader) any { return readText(r, readVarint(r)) }))
	add(base, "NullValue", nothing("NullValue", dynamic.Struct{}))
	add(base, "Void", newType("Void", func(r *javaio.Reader) any { r.Uint8(); return nil }).sized(1))
	add(base, "BigInt", newType("BigInteger", decodeBigInteger))
	add(base, "BigDec", newType("BigDecimal", decodeBigDecimal))
	add(base, "Date", newType("Date", decodeDate).sized(8))
	add(base, "SqlDate", newType("sql.Date", decodeDate).sized(8))
	add(base, "SqlTime", newType("sql.Time", decodeDate).sized(8))
	add(base, "SqlTimestamp", newType("sql.Timestamp", decodeTimestamp).sized(12))
	add(base, "Instant", newType("Instant", decodeInstant).sized(12))
	add(base, "LocalDate", newType("LocalDate", decodeLocalDate).sized(6))
	add(base, "LocalTime", newType("LocalTime", decodeLocalTime).sized(7))
	add(base, "LocalDateTime", newType("LocalDateTime", decodeLocalDateTime).sized(13))
	add(base, "Variant", opaque("Variant", unsupported("the type Variant")))
	add(base, "Bitmap", opaque("Bitmap", unsupported("the type Bitmap")))
	add(state, "Java", opaque("Serializable", unsupported("a value in Java's serialization (JavaSerializer)")))
	add(state, "VoidNamespace", marker("VoidNamespace").as(Void, nil, nil))
	add(scala, "Unit", marker("Unit"))
	add(table, "StringData", newType("STRING", decodeUTF8))
	add(dataView, "Null", newType("NULL", func(r *javaio.Reader) any { r.Uint8(); return nil }).sized(1))
	const producer = streaming + "connectors.kafka.FlinkKafkaProducer$"
	add(producer, "TransactionState", newType("KafkaTransaction", decodeKafkaTransaction))
	add(producer, "ContextState", newType("List<String>", listOf(func(r *javaio.Reader) any { return r.UTF() })))
	add(producer, "NextTransactionalIdHint", newType("NextTransactionalIdHint", decodeIDHint).sized(12))
	all[javaRuntime+"Tuple0SerializerSnapshot"] = *marker("Tuple0")
	addWindow := func(prefix, name string, t *Type) { all[prefix+name+"$Serializer$"+name+"SerializerSnapshot"] = *t }
	const windows, sqlWindows = streaming + "api.windowing.windows.", flink + "table.runtime.operators.window."
	for _, prefix := range []string{windows, sqlWindows} {
		addWindow(prefix, "TimeWindow", newType("TimeWindow", decodeWindow).sized(16).as(Window, nil, nil))
	}
	addWindow(windows, "GlobalWindow", marker("GlobalWindow").as(Void, nil, nil))
	addWindow(sqlWindows, "CountWindow", newType("CountWindow", decodeLong).sized(8))
	return all
}

// nothing returns a type with a single value, whose encoding is empty.
func nothing(text string, value any) *Type {
	t := newType(text, func(*javaio.Reader) any { return value }).sized(0)
	t.excess = allowance + 1
	return t
}

// marker returns a type with a single value, which is encoded as one dummy byte.
func marker(text string) *Type {
	var empty any = dynamic.Struct{}
	return newType(text, func(r *javaio.Reader) any { r.Uint8(); return empty }).sized(1)
}

// enum returns a type whose values are stored as indexes into names.
func enum(class string, names []string) *Type {
	values := make([]any, len(names))
	for i, name := range names {
		values[i] = name
	}
	return newType("enum "+simpleName(class), func(r *javaio.Reader) any {
		i := int(r.Int32())
		if i < 0 || i >= len(values) {
			r.Damaged("the enum %.300q has no constant %d", class, i)
			return nil
		}
		return values[i]
	}).sized(4)
}

func decodeBool(r *javaio.Reader) any   { return r.Bool() }
func decodeByte(r *javaio.Reader) any   { return int64(int8(r.Uint8())) }
func decodeShort(r *javaio.Reader) any  { return int64(int16(r.Uint16())) }
func decodeChar(r *javaio.Reader) any   { return dynamic.Char(r.Uint16()) }
func decodeInt(r *javaio.Reader) any    { return int64(r.Int32()) }
func decodeLong(r *javaio.Reader) any   { return r.Int64() }
func decodeFloat(r *javaio.Reader) any  { return float64(math.Float32frombits(uint32(r.Int32()))) }
func decodeDouble(r *javaio.Reader) any { return math.Float64frombits(uint64(r.Int64())) }

// decodeBytes copies the bytes, so that a value does not depend on the buffer that it was read from.
func decodeBytes(r *javaio.Reader) any { return bytes.Clone(r.Blob()) }

var windowNames = &dynamic.Names{Type: "TimeWindow", Fields: []string{"start", "end"}}

func decodeWindow(r *javaio.Reader) any {
	return dynamic.Struct{Names: windowNames, Values: []any{r.Int64(), r.Int64()}}
}

// Names of the structs in the states of FlinkKafkaProducer.
var (
	transactionNames = &dynamic.Names{Type: "KafkaTransaction", Fields: []string{"transactionalId", "producerId", "epoch"}}
	idHintNames      = &dynamic.Names{Type: "NextTransactionalIdHint", Fields: []string{"nextFreeTransactionalId", "lastParallelism"}}
)

// decodeKafkaTransaction reads a transaction. Its id is nil unless the producer writes exactly once.
func decodeKafkaTransaction(r *javaio.Reader) any {
	var id any
	if r.Bool() {
		id = r.UTF()
	}
	return dynamic.Struct{Names: transactionNames, Values: []any{id, decodeLong(r), decodeShort(r)}}
}

func decodeIDHint(r *javaio.Reader) any {
	return dynamic.Struct{Names: idHintNames, Values: []any{decodeLong(r), decodeInt(r)}}
}

// readVarint reads a length that has 7 bits in each byte, the low bits first.
func readVarint(r *javaio.Reader) int {
	var n int64
	for shift := 0; shift < 35; shift += 7 {
		b := r.Uint8()
		if n |= int64(b&0x7f) << shift; b < 0x80 && n <= javaio.MaxLength {
			return int(n)
		} else if b < 0x80 {
			break
		}
	}
	r.Damaged("a length above the limit of %d", javaio.MaxLength)
	return 0
}

func decodeString(r *javaio.Reader) any {
	n := readVarint(r)
	if n == 0 {
		return nil
	}
	return readText(r, n-1)
}

// readText reads n units of UTF-16, each of which is a varint.
func readText(r *javaio.Reader, n int) string {
	b := r.Take(n) // each unit has at least one byte
	var bits byte
	for _, c := range b {
		bits |= c
	}
	if bits < 0x80 {
		return string(b)
	}
	var short [64]uint16
	units := short[:0]
	var unit, shift uint32
	for ; len(b) > 0; b = r.Take(n - len(units)) {
		for _, c := range b {
			unit, shift = unit|uint32(c&0x7f)<<shift, shift+7
			if unit > math.MaxUint16 || shift > 21 {
				r.Damaged("a character of a string has more than 16 bits")
				return ""
			}
			if c < 0x80 {
				units, unit, shift = append(units, uint16(unit)), 0, 0
			}
		}
	}
	return r.Text(units)
}

// maxNumber limits the size of a big number in bytes, because printing one takes superlinear time.
const maxNumber = 64 << 10

// twosComplement converts b, which has its most significant byte first.
func twosComplement(r *javaio.Reader, b []byte) *big.Int {
	n := new(big.Int)
	if len(b) > maxNumber {
		r.Unsupported("a number of %d bytes", len(b))
	} else if len(b) == 0 {
		r.Damaged("a number without bytes")
	} else if n.SetBytes(b); b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return n
}

// readBigInteger returns nil for null.
func readBigInteger(r *javaio.Reader) *big.Int {
	switch n := int(r.Int32()); n {
	case 0:
		return nil
	case 1, 2:
		return big.NewInt(int64(n - 1))
	case 3:
		return big.NewInt(10)
	default:
		return twosComplement(r, r.Take(n-4))
	}
}

func decodeBigInteger(r *javaio.Reader) any {
	if n := readBigInteger(r); n != nil {
		return dynamic.Decimal{Unscaled: n}
	}
	return nil
}

func decodeBigDecimal(r *javaio.Reader) any {
	if n := readBigInteger(r); n != nil {
		return dynamic.Decimal{Unscaled: n, Scale: r.Int32()}
	}
	return nil
}

func decodeDate(r *javaio.Reader) any {
	if ms := r.Int64(); ms != math.MinInt64 {
		return time.UnixMilli(ms).UTC()
	}
	return nil
}

// readNanos reads the nanoseconds of a second.
func readNanos(r *javaio.Reader) int64 {
	ns := int64(r.Int32())
	if ns < 0 || ns >= 1e9 {
		r.Damaged("a time with %d nanoseconds", ns)
	}
	return ns
}

func decodeTimestamp(r *javaio.Reader) any {
	if ms := r.Int64(); ms != math.MinInt64 {
		return time.Unix(time.UnixMilli(ms).Unix(), readNanos(r)).UTC()
	}
	r.Take(4)
	return nil
}

// maxYear is the limit of the years in java.time, in both directions.
const maxYear = 1_000_000_000

func decodeInstant(r *javaio.Reader) any {
	s := r.Int64()
	if s == math.MinInt64 {
		r.Take(4)
		return nil
	}
	if limit := int64(maxYear * 366 * 86400); s < -limit || s > limit {
		r.Damaged("an instant of %d seconds", s)
	}
	return time.Unix(s, readNanos(r)).UTC()
}

func decodeLocalDate(r *javaio.Reader) any {
	year, month, day := int(r.Int32()), time.Month(r.Uint8()), int(r.Uint8())
	if year == math.MinInt32 {
		return nil
	}
	t := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	if _, m, d := t.Date(); m != month || d != day || year <= -maxYear || year >= maxYear {
		r.Damaged("the date %d-%02d-%02d", year, month, day)
	}
	return t
}

func decodeLocalTime(r *javaio.Reader) any {
	h, m, s := int64(r.Uint8()), int64(r.Uint8()), int64(r.Uint8())
	if h == 0x80 {
		r.Take(4)
		return nil
	}
	if h > 23 || m > 59 || s > 59 {
		r.Damaged("the time %02d:%02d:%02d", h, m, s)
	}
	return time.Duration((h*3600+m*60+s)*1e9 + readNanos(r))
}

func decodeLocalDateTime(r *javaio.Reader) any {
	date, hasDate := decodeLocalDate(r).(time.Time)
	clock, hasClock := decodeLocalTime(r).(time.Duration)
	if hasDate != hasClock {
		r.Damaged("half of a LocalDateTime is null")
	}
	if !hasDate {
		return nil
	}
	return date.Add(clock)
}
