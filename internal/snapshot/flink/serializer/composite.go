package serializer

import (
	"math"
	"slices"
	"strconv"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// composite describes a subclass of CompositeTypeSerializerSnapshot.
type composite struct {
	newest int32 // the newest supported version of the outer snapshot
	parts  int   // the number of nested serializers
	build  func(outer, []*Type) *Type
	extras func(*javaio.Reader, *outer) // reads what precedes the nested serializers, if anything
}

// anyNumber in composite.parts allows any number of nested serializers.
const anyNumber = -1

// outer holds the fields of a composite snapshot other than its nested serializers.
type outer struct {
	version int32
	text    string
	padding int
	flag    bool
}

func readOuterText(r *javaio.Reader, o *outer) { o.text = r.UTF() }

// flagSince returns the reader of a flag that Flink introduced in the given version. The flag is
// false in earlier versions, true in that version, and stored explicitly in later ones.
func flagSince(version int32) func(*javaio.Reader, *outer) {
	return func(r *javaio.Reader, o *outer) { o.flag = o.version == version || o.version > version && r.Bool() }
}

// composites has the composite snapshots by their classes.
var composites = map[string]composite{
	base + "ListSerializerSnapshot":         {1, 1, list, nil},
	state + "ArrayListSerializerSnapshot":   {1, 1, list, nil},
	base + "SetSerializerSnapshot":          {1, 1, set, nil},
	base + "MapSerializerSnapshot":          {1, 2, mapping, nil},
	base + "GenericArraySerializerSnapshot": {1, 1, array, readOuterText},

	javaRuntime + "TupleSerializerSnapshot":             {2, anyNumber, tuple, readOuterText},
	javaRuntime + "RowSerializer$RowSerializerSnapshot": {4, anyNumber, row, flagSince(3)},
	javaRuntime + "JavaEitherSerializerSnapshot":        {1, 2, either, nil},
	javaRuntime + "NullableSerializer$NullableSerializerSnapshot": {2, 1, nullable,
		func(r *javaio.Reader, o *outer) { o.padding = r.Count() }},

	state + "ttl.TtlStateFactory$TtlSerializerSnapshot":    {2, 2, expiring, nil},
	state + "v2.ttl.TtlStateFactory$TtlSerializerSnapshot": {2, 2, expiring, nil},

	streaming + "api.operators.TimerSerializerSnapshot":                                        {2, 2, timer, nil},
	streaming + "api.datastream.CoGroupedStreams$UnionSerializerSnapshot":                      {2, 2, taggedUnion, nil},
	streaming + "api.operators.co.IntervalJoinOperator$BufferEntrySerializerSnapshot":          {2, 1, bufferEntry, nil},
	streaming + "runtime.streamrecord.StreamElementSerializer$StreamElementSerializerSnapshot": {2, 1, streamElement, nil},

	streaming + "api.functions.sink.TwoPhaseCommitSinkFunction$StateSerializerSnapshot":        twoPhaseCommit,
	streaming + "api.functions.sink.legacy.TwoPhaseCommitSinkFunction$StateSerializerSnapshot": twoPhaseCommit,

	table + "LinkedListSerializer$LinkedListSerializerSnapshot":     {3, 1, linkedList, flagSince(2)},
	table + "RawValueDataSerializer$RawValueDataSerializerSnapshot": {0, 1, rawValue, nil},
	table + "ExternalSerializer$ExternalSerializerSnapshot": {1, 1, unchanged,
		func(r *javaio.Reader, _ *outer) { readObject(r); r.Bool() }},

	scala + "ScalaCaseClassSerializerSnapshot":  {2, anyNumber, caseClass, readOuterText},
	scala + "Tuple2CaseClassSerializerSnapshot": {2, 2, caseClass, readOuterText},
	scala + "ScalaEitherSerializerSnapshot":     {1, 2, either, nil},
	scala + "ScalaOptionSerializerSnapshot":     {2, 1, option, nil},
	scala + "TraversableSerializerSnapshot":     {2, 1, traversable, readOuterText},
}

// unchanged returns the nested type of a wrapping serializer that adds no bytes of its own.
func unchanged(_ outer, parts []*Type) *Type { return parts[0] }

// rawValue returns the SQL type RAW: a value of another serializer, prefixed with its length.
func rawValue(_ outer, parts []*Type) *Type {
	return generic("RAW", func(r *javaio.Reader) any {
		inner := r.Inner(r.Blob())
		v := parts[0].decode(inner)
		r.Fail(inner.End())
		return v
	}, parts...)
}

// fieldsOf returns a decoder of fields that follow each other. The names may be nil.
func fieldsOf(names *dynamic.Names, fields []*Type) decoder {
	return func(r *javaio.Reader) any {
		if !r.Enter() { // Avro's records may contain themselves
			return nil
		}
		values := make([]any, len(fields))
		for i, f := range fields {
			values[i] = f.decode(r)
		}
		r.Leave()
		return dynamic.Struct{Names: names, Values: values}
	}
}

// allowance is the number of structs and zero-size values that are permitted for each value that
// consumes input.
const allowance = 8

// limitExpansion returns t, a struct with these fields, unless decoding it would allocate much
// while consuming little input. In that case it returns an unreadable type. Avro's records can
// double in size with each level of a short schema.
func limitExpansion(t *Type, fields []*Type) *Type {
	cost := 1
	for _, f := range fields {
		cost = max(cost+f.excess-allowance, -math.MaxInt16)
	}
	if cost > maxZeroSize {
		return opaque(t.text, unsupported("a type with more than %d parts without bytes", maxZeroSize))
	}
	t.excess = cost + allowance
	return t
}

func tuple(_ outer, fields []*Type) *Type {
	t := generic("Tuple", fieldsOf(nil, fields), fields...)
	// Flink treats a tuple as variable-length if one of its fields has length 0.
	if !slices.ContainsFunc(fields, func(f *Type) bool { return f.Length == 0 }) {
		t.sized(0, fields...)
	}
	return limitExpansion(t, fields)
}

// rowKinds has the names of the kinds of rows, by their numbers.
var rowKinds = [...]any{"INSERT", "UPDATE_BEFORE", "UPDATE_AFTER", "DELETE"}

// rowShape holds the field names of a row type, for rows of kind INSERT and for all other kinds.
type rowShape struct{ insert, other *dynamic.Names }

// newRowShape returns the shape of rows with n fields. Their names may be nil.
func newRowShape(n int, names []string) rowShape {
	var s rowShape
	if names != nil {
		s.insert = &dynamic.Names{Type: "Row", Fields: names}
	}
	for i := len(names); i < n; i++ {
		names = append(names, "f"+strconv.Itoa(i))
	}
	s.other = &dynamic.Names{Type: "Row", Fields: append(slices.Clip(names), dynamic.RowKind)}
	return s
}

// value returns a row. A kind other than INSERT becomes an additional field, so that it is not
// dropped unnoticed.
func (s rowShape) value(kind byte, values []any) any {
	if kind == 0 {
		return dynamic.Struct{Names: s.insert, Values: values}
	}
	return dynamic.Struct{Names: s.other, Values: append(values, rowKinds[kind])}
}

func row(o outer, fields []*Type) *Type {
	shape, kindBits := newRowShape(len(fields), nil), 0
	if o.flag {
		kindBits = 2
	}
	return generic("Row", func(r *javaio.Reader) any {
		mask := r.Take((kindBits + len(fields) + 7) / 8)
		if r.Err() != nil {
			return nil
		}
		values := make([]any, len(fields))
		for i, f := range fields {
			if !bit(mask, kindBits+i) {
				values[i] = f.decode(r)
			}
		}
		if kindBits == 0 {
			return shape.value(0, values)
		}
		return shape.value(mask[0]>>6, values)
	}, fields...)
}

func nullable(o outer, parts []*Type) *Type {
	t := newType(parts[0].text+"?", func(r *javaio.Reader) any {
		if r.Bool() {
			r.Take(o.padding)
			return nil
		}
		return parts[0].decode(r)
	}, parts...)
	if o.padding > 0 {
		t.Length = 1 + o.padding
	}
	return t
}

// oneOf returns a type with two alternatives. A tag byte before each value selects one of them.
func oneOf(names *dynamic.Names, tags [2]byte, parts []*Type) *Type {
	return generic(names.Type, func(r *javaio.Reader) any {
		tag := r.Uint8()
		i := slices.Index(tags[:], tag)
		if i < 0 {
			r.Damaged("a value of %s with the tag %d", names.Type, tag)
			return nil
		}
		values := make([]any, 2)
		values[i] = parts[i].decode(r)
		return dynamic.Struct{Names: names, Values: values}
	}, parts...)
}

// Names of the structs that Flink's own classes become.
var (
	eitherNames    = &dynamic.Names{Type: "Either", Fields: []string{"left", "right"}}
	unionNames     = &dynamic.Names{Type: "TaggedUnion", Fields: []string{"one", "two"}}
	timerNames     = &dynamic.Names{Type: "Timer", Fields: []string{"time", "key", "namespace"}}
	entryNames     = &dynamic.Names{Type: "BufferEntry", Fields: []string{"element", "hasBeenJoined"}}
	recordNames    = &dynamic.Names{Type: "StreamRecord", Fields: []string{"timestamp", "value"}}
	watermarkNames = &dynamic.Names{Type: "Watermark", Fields: []string{"watermark"}}
	holderNames    = &dynamic.Names{Type: "TransactionHolder", Fields: []string{"handle", "startTime"}}
	commitNames    = &dynamic.Names{Type: "TwoPhaseCommit", Fields: []string{"open", "pending", "context"}}
)

func either(_ outer, parts []*Type) *Type { return oneOf(eitherNames, [2]byte{1, 0}, parts) }

// taggedUnion returns the type of the records in the windows of a join or a coGroup.
func taggedUnion(_ outer, parts []*Type) *Type { return oneOf(unionNames, [2]byte{1, 2}, parts) }

// expiring returns the type of a value with a TTL. parts[0] is the type of the timestamp, and
// parts[1] the type of the value.
func expiring(_ outer, parts []*Type) *Type {
	value := parts[1]
	return generic("TTL", func(r *javaio.Reader) any {
		return dynamic.Expiring{LastAccess: r.Int64(), Value: value.decode(r)}
	}, value).sized(8, value).as(TTL, nil, value)
}

func timer(_ outer, parts []*Type) *Type {
	key, namespace := parts[0], parts[1]
	return generic("Timer", func(r *javaio.Reader) any {
		return dynamic.Struct{Names: timerNames, Values: []any{r.Int64() ^ math.MinInt64, key.decode(r), namespace.decode(r)}}
	}, parts...).sized(8, parts...).as(Timer, key, namespace)
}

// bufferEntry returns the type of the records that an interval join keeps.
func bufferEntry(_ outer, parts []*Type) *Type {
	return generic("BufferEntry", func(r *javaio.Reader) any {
		joined := r.Bool()
		return dynamic.Struct{Names: entryNames, Values: []any{parts[0].decode(r), joined}}
	}, parts...)
}

// streamElement returns the type of the records in windows with an evictor, and of the records and
// watermarks that wait for asynchronous calls. The timestamp of a record may be nil.
func streamElement(_ outer, parts []*Type) *Type {
	return generic("StreamElement", func(r *javaio.Reader) any {
		switch tag := r.Uint8(); tag {
		case 0:
			return dynamic.Struct{Names: recordNames, Values: []any{r.Int64(), parts[0].decode(r)}}
		case 1:
			return dynamic.Struct{Names: recordNames, Values: []any{nil, parts[0].decode(r)}}
		case 2:
			return dynamic.Struct{Names: watermarkNames, Values: []any{r.Int64()}}
		default:
			r.Unsupported("a stream element with the tag %d", tag)
			return nil
		}
	}, parts...)
}

// twoPhaseCommit describes the state of a TwoPhaseCommitSinkFunction. Its parts are the types of a
// transaction and of the context.
var twoPhaseCommit = composite{4, 2, func(o outer, parts []*Type) *Type {
	holder := fieldsOf(holderNames, []*Type{parts[0], {decode: decodeLong}})
	open, pending, context := holder, listOf(holder), flagged(false, parts[1].decode)
	if o.flag {
		open = flagged(false, holder)
	}
	return generic(commitNames.Type, func(r *javaio.Reader) any {
		return dynamic.Struct{Names: commitNames, Values: []any{open(r), pending(r), context(r)}}
	}, parts...)
}, flagSince(3)}
