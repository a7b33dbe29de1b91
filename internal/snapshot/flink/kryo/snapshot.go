// Package kryo decodes what Flink's KryoSerializer writes.
//
// Kryo writes neither the names nor the types of fields, so only classes whose layout is known can
// be read: those of the JDK in classes.go. Any other class is refused by name, and so is a known one
// for which the job has registered a serializer. A Twin also reads the job's own classes, as Go
// structs (fields.go) or with the user's functions (hook.go). The package starts no goroutine. Read
// snapshot.go first, then decode.go and twin.go.
package kryo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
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
	// ownCustom and ownDefaults are set if the job has such serializers for classes outside of the JDK.
	ownCustom, ownDefaults bool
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
			s.ownDefaults = s.ownDefaults || !isJDK(class)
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

// avroArray is a class for which Flink always registers a serializer, or for a stand-in of its own.
const avroArray = "org.apache.avro.generic.GenericData$Array"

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
			s.ownCustom = s.ownCustom || !isJDK(class) && class != avroArray && !strings.HasPrefix(class, "org.apache.flink.")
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
		r.Damaged("a map of KryoSerializerSnapshot has the wrong header")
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

// decodes reports whether the objects of a class can be decoded without a Twin.
func (s *Snapshot) decodes(class string) bool {
	return classes[class] != nil && !s.overridden(class) && (s.release == flink1 || s.release == flink2)
}

// writesFields reports whether class is one of the job that Kryo is taken to write field by field.
// A default serializer for any class of the job may be that of its superclass.
func (s *Snapshot) writesFields(class string) bool {
	return !isJDK(class) && !strings.HasPrefix(class, "scala.") && !s.custom[class] && !s.ownDefaults &&
		(s.release == flink1 || s.release == flink2)
}

// ClassError means that a value has an object that only a Twin may be able to decode. It matches
// javaio.ErrUnsupported.
type ClassError struct{ class, detail string }

func (e *ClassError) Error() string {
	return fmt.Sprintf("the class %.200q in Kryo%s is %v", e.class, e.detail, javaio.ErrUnsupported)
}

func (e *ClassError) Unwrap() error { return javaio.ErrUnsupported }

// check returns an error unless the objects of a class can be decoded without a Twin.
func (s *Snapshot) check(class string) error {
	switch {
	case s.decodes(class):
		return nil
	case s.overridden(class) && isJDK(class):
		return &ClassError{class, " with a serializer of the job"}
	case classes[class] != nil:
		return &ClassError{class, " of an unknown version"}
	}
	return &ClassError{class: class}
}
