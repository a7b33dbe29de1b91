package serializer

import (
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/flink/kryo"
)

// Prefixes of the names of Flink's classes.
const (
	flink       = "org.apache.flink."
	base        = flink + "api.common.typeutils.base."
	javaRuntime = flink + "api.java.typeutils.runtime."
	state       = flink + "runtime.state."
	streaming   = flink + "streaming."
	scala       = flink + "api.scala.typeutils."
	table       = flink + "table.runtime.typeutils."
	dataView    = flink + "table.dataview."
)

// Magic numbers of CompositeTypeSerializerSnapshot and of the list of snapshots inside it.
const (
	compositeMagic = 911108
	nestedMagic    = 1333245
)

// Read reads a serializer from the header of a state: a version, followed by a snapshot. It never
// returns nil. Snapshots have no length prefix, so an unknown class makes r fail, unless the end of
// its snapshot can be inferred. In that case only its values are refused.
func Read(r *javaio.Reader) *Type {
	if version := r.Int32(); version != 2 {
		r.Unsupported("version %d of the format of serializers", version)
	}
	return readSnapshot(r)
}

// ReadBare is like Read, but expects no version before the snapshot. Timers in raw state use this
// form.
func ReadBare(r *javaio.Reader) *Type { return readSnapshot(r) }

// readSnapshot reads the class of a snapshot, its version and its body.
func readSnapshot(r *javaio.Reader) *Type {
	if !r.Enter() {
		return failed(r)
	}
	defer r.Leave()
	class, version := r.UTF(), r.Int32()
	t := readBody(r, class, version)
	if r.Err() != nil {
		t = failed(r)
	}
	if t.Class == "" { // a transparent wrapper keeps the class of the nested snapshot
		t.Class = class
	}
	return t
}

// readBody reads the body of a snapshot. It may return nil if r has failed.
func readBody(r *javaio.Reader, class string, version int32) *Type {
	// known reports whether the version is one of those whose layout is known.
	known := func(oldest, newest int32) bool {
		if version < oldest || version > newest {
			r.Unsupported("version %d of the serializer %.300q", version, class)
		}
		return r.Err() == nil
	}
	if t, ok := simpleTypes[class]; ok && known(2, 3) {
		if version == 2 {
			r.UTF() // the class of the serializer
		}
		return &t
	}
	if c, ok := composites[class]; ok && known(1, 3) {
		return readComposite(r, class, version, c)
	}
	switch {
	case class == javaRuntime+"PojoSerializerSnapshot" && known(2, 2):
		return readPOJO(r)
	case class == base+"EnumSerializer$EnumSerializerSnapshot" && known(3, 3):
		return enum(r.UTF(), readStrings(r))
	case class == scala+"ScalaEnumSerializerSnapshot" && known(3, 3):
		return readScalaEnum(r)
	case class == flink+"formats.avro.typeutils.AvroSerializerSnapshot" && known(2, 3):
		return readAvro(r, version)
	case class == javaRuntime+"kryo.KryoSerializerSnapshot":
		return readKryo(r, version)
	case class == state+"ttl.TtlAwareSerializerSnapshot" && known(1, 1):
		r.Bool() // whether the following snapshot is one of a TTL
		return readSnapshot(r)
	case class == javaRuntime+"ValueSerializer$ValueSerializerSnapshot" && known(2, 2),
		class == javaRuntime+"CopyableValueSerializer$CopyableValueSerializerSnapshot" && known(2, 2),
		class == javaRuntime+"WritableSerializer$WritableSerializerSnapshot" && known(2, 2):
		value := r.UTF()
		return opaque(simpleName(value), unsupported("the class %.300q, which serializes itself,", value))
	case strings.HasPrefix(class, table):
		if t := readSQL(r, class[len(table):], known); t != nil {
			return t
		}
	}
	return skipUnknown(r, class, version)
}

func readKryo(r *javaio.Reader, version int32) *Type {
	s := kryo.ReadSnapshot(r, version)
	t := newType("Kryo<"+printable(strings.TrimPrefix(s.Class, "java.lang."))+">",
		func(r *javaio.Reader) any { return kryo.Decode(r, s) })
	t.unreadable = s.Unreadable()
	return t
}

// readComposite reads the body of a CompositeTypeSerializerSnapshot.
func readComposite(r *javaio.Reader, class string, version int32, c composite) *Type {
	o := outer{version: version}
	if version == 3 { // earlier versions have no separate outer version
		if magic := r.Int32(); magic != compositeMagic {
			r.Damaged("the snapshot %q begins with %#x", class, magic)
		}
		o.version = r.Int32()
	}
	if o.version < 0 || o.version > c.newest {
		r.Unsupported("version %d of the serializer %q", o.version, class)
	}
	if c.extras != nil {
		c.extras(r, &o)
	}
	parts := readNested(r)
	if c.parts != anyNumber && len(parts) != c.parts {
		r.Damaged("the snapshot %q has %d parts instead of %d", class, len(parts), c.parts)
	}
	if r.Err() != nil {
		return nil
	}
	return c.build(o, parts)
}

// readNested reads the snapshots inside a composite one.
func readNested(r *javaio.Reader) []*Type {
	if magic, version := r.Int32(), r.Int32(); magic != nestedMagic || version != 1 {
		r.Damaged("a list of serializers begins with %#x and %d", magic, version)
	}
	var parts []*Type
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		parts = append(parts, readSnapshot(r))
	}
	return parts
}

// readStrings reads a count and that many strings in modified UTF-8.
func readStrings(r *javaio.Reader) []string {
	var all []string
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		all = append(all, r.UTF())
	}
	return all
}
