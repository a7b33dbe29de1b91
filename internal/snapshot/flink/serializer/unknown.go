package serializer

import (
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// skipUnknown skips a snapshot of an unknown class, and returns a type whose values are unreadable.
// It fails r if the end of the snapshot can't be inferred. Skipping matters because a state can be
// converted from its raw bytes only if its header can be read. It usually succeeds, because most
// custom snapshots extend Flink's simple or composite ones.
func skipUnknown(r *javaio.Reader, class string, version int32) *Type {
	t := opaque(simpleName(strings.TrimSuffix(class, "Snapshot")), unsupported("the serializer %.300q", class))
	ahead := javaio.FromBytes(r.Peek(16))
	magic, _, nested := ahead.Int32(), ahead.Int32(), ahead.Int32()
	switch {
	case version == 3 && magic == compositeMagic && nested == nestedMagic:
		r.Take(8)
		readNested(r)
	case r.More():
		at := func(is func(*javaio.Reader) bool) bool { return is(javaio.FromBytes(r.Peek(maxText))) }
		if !at(headerContinues) && !at(listsEnd) && !at(snapshotFollows) {
			r.Fail(t.unreadable)
		}
	}
	return t
}

// snapshotFollows reports whether r is positioned before another snapshot, as between the parts of a
// composite one.
func snapshotFollows(r *javaio.Reader) bool {
	class, version := r.UTF(), r.Int32()
	return strings.HasSuffix(class, "Snapshot") && printable(class) == class && version > 0 && version < 100
}

// listsEnd reports whether r is positioned after the last list state in the header of operator
// state. The number of broadcast states and their descriptions follow there.
func listsEnd(r *javaio.Reader) bool {
	if r.Uint16() == 0 {
		return r.End() == nil
	}
	return headerContinues(r)
}

// headerContinues reports whether r is positioned after a serializer in a header. Either the role
// of the next serializer or the description of the next state follows there.
func headerContinues(r *javaio.Reader) bool {
	isRole := func(s string) bool {
		return s == "KEY_SERIALIZER" || s == "VALUE_SERIALIZER" || s == "NAMESPACE_SERIALIZER"
	}
	if isRole(r.UTF()) {
		return true
	}
	r.Int32()           // the kind of the state
	if r.Int32() == 0 { // timers have no options
		r.Int32()
		return isRole(r.UTF())
	}
	option := r.UTF()
	return option == "KEYED_STATE_TYPE" || option == "OPERATOR_STATE_DISTRIBUTION_MODE"
}
