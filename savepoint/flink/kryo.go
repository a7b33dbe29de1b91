package flink

import "github.com/weirstream/weir/internal/snapshot/flink/convert"

// ConvertKryo makes Import call f for each object of a Java class that Kryo has written, wherever it
// is in the value of a state. The rest of the value is converted as usual. It is for what no struct
// can describe: enums, subclasses that share a field, and classes with a serializer of the job.
// class is the name as the refusal shows it, such as "com.shop.Order$Item". T must be the type that
// the program has in the object's place.
//
// f must read the whole object, and have no other effects: Kryo does not store how a field was
// declared, so f may be called several times for an object, and is abandoned when the bytes do not
// fit. An error of f refuses the import.
func ConvertKryo[T any](class string, f func(*KryoReader) (T, error)) Change {
	return hook(convert.NewKryoHook(class, func(r *convert.KryoReader) (T, error) { return f(&KryoReader{r}) }))
}

// KryoReader reads one object for ConvertKryo. Unless the class has a serializer of its own, Kryo has
// written its fields, also the inherited ones, in the order of their names, without static and
// transient ones.
type KryoReader struct{ r *convert.KryoReader }

// Field reads the next field. A number must have the size that it has in Java, except that an int64
// also reads an int. Use a pointer for a field that may be null. A string also reads what a
// serializer has written with Output.writeString.
func (r *KryoReader) Field[T any]() T { return r.r.Read[T]() }

// Enum returns the name of a constant, of which Kryo stores only the position in names. It reads the
// object itself if the class is an enum, and otherwise the next field. It returns "" for null.
func (r *KryoReader) Enum(names ...string) string { return r.r.Enum(names) }

// Bytes returns the next n bytes, which must not be changed.
func (r *KryoReader) Bytes(n int) []byte { return r.r.Bytes(n) }
