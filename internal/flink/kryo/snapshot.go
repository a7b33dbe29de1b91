// Package kryo decodes the JDK's own types as Flink's KryoSerializer writes them.
//
// Kryo writes neither the names nor the types of fields, so only classes whose layout is known can
// be read. Any other class is refused by name, and so is a known one for which the job has
// registered a serializer. The package starts no goroutine. Read snapshot.go first, then decode.go;
// classes.go lists the classes.
package kryo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/flink/javaio"
)

// The values of javaio.Reader.Release. Flink 1.x has Kryo 2, and Flink 2.x has Kryo 5.
const (
	flink1 = 1
	flink2 = 2
)

// Snapshot is a KryoSerializerSnapshot.
type Snapshot struct {
	Class string // the declared Java class of the values

	release    int             // of Flink
	registered []string        // the classes numbered from firstRegistered, up to the first uncertain number
	custom     map[string]bool // the classes for which the job has registered a serializer
	defaults   []string        // JDK classes with a default serializer of the job, which subclasses inherit
}

const (
	snapshotVersion = 2
	tableMagic      = 0x4F2C69A3D70
)

// The ways in which a registration names its serializer.
const (
	byDefault = iota
	byClass
	byInstance
)

// ReadSnapshot reads the body of a KryoSerializerSnapshot. It never returns nil. The snapshot does
// not record the version of Kryo, so the caller must set r.Release.
func ReadSnapshot(r *javaio.Reader, version int32) *Snapshot {
	s := &Snapshot{release: r.Release, custom: map[string]bool{}}
	if version != snapshotVersion {
		r.Unsupported("version %d of KryoSerializerSnapshot", version)
	}
	s.Class = r.UTF()
	s.readRegistrations(r)
	for range 2 { // default serializers, as instances and as classes
		readTable(r, func(class string, _ []byte) {
			if isJDK(class) && !slices.Contains(s.defaults, class) {
				s.defaults = append(s.defaults, class)
			}
			if len(s.defaults) > maxDefaults {
				r.Unsupported("a job with more than %d default serializers of Kryo for the JDK's classes", maxDefaults)
			}
		})
	}
	return s
}

// maxDefaults bounds the work for each value, which is compared with all default serializers.
const maxDefaults = 200

// readRegistrations reads the registered classes and numbers them in order, as Flink does. A class
// that already has a number and keeps its default serializer is skipped.
func (s *Snapshot) readRegistrations(r *javaio.Reader) {
	certain, foreignCode := true, false
	readTable(r, func(class string, registration []byte) {
		if registration == nil { // Flink could not load the class
			s.custom[class], certain = true, false
			return
		}
		body := javaio.FromBytes(registration)
		class, kind := body.UTF(), body.Int32()
		if body.Err() != nil || class == "" || kind < byDefault || kind > byInstance {
			r.Damaged("the registration of %.200q with Kryo is malformed", class)
		}
		switch {
		case kind != byDefault:
			s.custom[cmp.Or(boxed[class], class)] = true
			foreignCode = foreignCode || kind == byClass && !strings.HasPrefix(body.UTF(), "org.apache.flink.")
		case predefined(class):
			return
		case strings.HasPrefix(class, "scala."), class == "void", class == "java.lang.Void", foreignCode:
			// Whether these have a number already depends on the class path, on the version of
			// Kryo, and on what the constructor of the job's serializer has registered.
			certain = false
		}
		if certain {
			s.registered = append(s.registered, class)
		}
	})
}

// readTable reads a LinkedOptionalMap, and calls f with the name and the value of each entry.
func readTable(r *javaio.Reader, f func(name string, value []byte)) {
	if r.Int64() != tableMagic {
		r.Damaged("a table of KryoSerializerSnapshot has the wrong header")
	}
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		name := r.UTF()
		if r.Bool() {
			r.Blob() // the name again
		}
		var value []byte
		if r.Bool() {
			value = r.Blob()
		}
		f(name, value)
	}
}

// isJDK reports whether class is a JDK class, or an array of JDK classes or primitives.
func isJDK(class string) bool {
	element := strings.TrimLeft(class, "[")
	return strings.HasPrefix(class, "java.") || element != class && (len(element) == 1 || strings.HasPrefix(element, "Ljava."))
}

// overridden reports whether a serializer of the job may have written the objects of a class.
func (s *Snapshot) overridden(class string) bool {
	if s.custom[class] {
		return true
	}
	return len(s.defaults) > 0 && !predefined(class) &&
		slices.ContainsFunc(s.defaults, func(super string) bool { return mayExtend(class, super) })
}

// Unreadable returns an error if the snapshot alone shows that no value can be decoded.
func (s *Snapshot) Unreadable() error {
	if !isJDK(s.Class) || classes[s.Class] != nil {
		return s.check(s.Class)
	}
	return nil // the values may be of a known subclass
}

// check returns an error unless the objects of a class can be decoded.
func (s *Snapshot) check(class string) error {
	var detail string
	switch {
	case s.overridden(class) && isJDK(class):
		detail = " with a serializer of the job"
	case classes[class] == nil:
	case s.release != flink1 && s.release != flink2:
		detail = " of an unknown version"
	default:
		return nil
	}
	return fmt.Errorf("the class %.200q in Kryo%s is %w", class, detail, javaio.ErrUnsupported)
}
