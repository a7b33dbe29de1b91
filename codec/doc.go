// Package codec encodes records, state and keys as bytes, and decodes them. A job needs this
// package only to give a type an encoding of its own, or to convert stored values with a function.
//
// Supported are bool, integers, floats, string, []byte, time.Time, pointers to protocol
// buffers, and arrays, slices, maps, pointers and structs of supported types, named or not.
// A time keeps its location, and an empty slice or map stays different from nil. Any other
// type is encoded by its own methods, if it has those of encoding.BinaryMarshaler, of
// gob.GobEncoder or of encoding.TextMarshaler, and their inverse. Without them an unexported
// field is an error unless it is tagged weir:"-", because leaving it out silently would lose
// data. Keys are scalars, string, []byte, time.Time, and arrays and structs of keys. A time
// in a key is only an instant.
//
// A program can change its types. Compatible decides from two schemas alone whether stored
// values can be used, and Codec.From converts them one by one. Fields of structs are
// matched by name, and numbers may become wider. Registered types have versions, with
// functions that read older ones (Struct, Up), or a codec of the user's own (Custom, Old).
// Values that several programs have left untouched are converted schema by schema (History).
//
// Decoded strings and byte slices are new memory, never parts of the caller's buffer. All
// strings of a batch share one copy. Malformed input causes an error, never a panic, and
// allocates at most a multiple of its length that depends on the type.
//
// Codecs are immutable and may be used from any goroutine.
package codec

// Implementation notes
//
// The package owns two layouts that are persisted; format.go describes them. Values are
// compact, with little-endian numbers of fixed width. Keys are self-delimiting, and their
// bytes sort in the order of the keys. Reflection runs once for each type and makes a plan
// of field offsets; it is not used for each record.
//
// Invariants: equal keys have equal bytes and equal hashes, in every process and every
// release. No encoded key is a prefix of another. The layouts in format.go never change
// without a new FormatVersion (the golden files in testdata check them).
//
// Read format.go first, then codec.go (the interface), plan.go and walk.go (values),
// key.go and keyplan.go (keys), hash.go; schema.go, evolve.go, move.go and
// history.go (evolution), types.go and marshal.go (types with codecs of their own).
