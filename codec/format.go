package codec

// The layouts, version 2. They are persisted: a change needs a new version.
//
// Values (Codec):
//
//	bool               1 byte, 0 or 1
//	intN, uintN        N/8 bytes, little endian; int and uint are 8 bytes
//	float32, float64   IEEE bits, little endian
//	string             length as uvarint, then the bytes
//	[]byte, []T        count, then the values
//	map[K]V            count, then pairs key, value sorted by the bytes of the key;
//	                   a time in a key is an instant
//	count              uvarint; 0 is nil, and the two bytes 80 00 are empty but not nil
//	instant            8 bytes seconds since year 1 UTC + 4 bytes nanoseconds
//	time.Time          an instant, 3 bytes offset from UTC in seconds, 1 byte kind, and 12
//	                   bytes for that kind. A name ends with zeros; a number has 2 bytes,
//	                   and counts the lines of internal/base/zone/names.txt from 0
//	                     0 UTC: zeros
//	                     1 a fixed zone: its name
//	                     2 a fixed zone: the number of its name
//	                     3 rules: their number, and the location's name if it is another
//	marshalled type    count, then the bytes of its own method; nil is the zero value
//	[N]T               N values
//	*T                 1 byte: 0 nil, 1 followed by the value
//	struct             its fields in order of declaration, without padding; embedded
//	                   structs in place; fields tagged weir:"-" and named _ left out
//
// A uvarint has no padding: its last byte is 0 only if it is the only one. Named
// types have the layout of their underlying type.
//
// In version 1 a time is only an instant, and a count is never 80 00.
//
// Keys (Key). They are self-delimiting, and their bytes sort in the order of the keys:
//
//	bool               1 byte, 0 or 1
//	uintN              N/8 bytes, big endian
//	intN               the same with the sign bit flipped
//	float32, float64   big endian bits; negative: all flipped, else the sign bit;
//	                   −0 is 0, and every NaN is the one quiet NaN
//	string, []byte     each 00 becomes 00 FF; the end is 00 01
//	time.Time          as int64 seconds, then uint32 nanoseconds
//	[N]T, struct       part by part, embedded structs in place; fields named _ left out
//
// A decoder refuses every other byte string, so equal keys are equal bytes. A key's
// hash is xxh3-64 (seed 0) of these bytes. A key whose every encoding has W ≤ 8 bytes
// is also a word: the encoding as a big-endian integer, right-aligned, the other
// 8 − W bytes 0; words sort in the order of the keys.
//
// Schema (of values and keys):
//
//	byte               version of the format; 1 for keys, which have not changed since
//	byte               1 value, 2 key
//	text               name of the Go type without its package, for display
//	uvarint            version of a layout that is not described as below, else 0
//	text               description; a text is its length as uvarint, then UTF-8
//
// Description, which is used to compare layouts:
//
//	bool int8 … uint64 float32 float64 string bytes    (int is int64, uint uint64)
//	time  time+zone            an instant; a time with its location
//	[N]T  []T  map[K]V  *T
//	struct{Name T;Name T}      fields of embedded structs in place; each name once
//	struct{Name<Old,Older> T}  the field had other names, the most recent first
//	@name/V(T)                 version V of a type registered with Struct; its layout is T
//	@name/V(custom)            the same with a codec of the user's own (Custom): its bytes
//	                           behind their length as uvarint
//	@form:type/1(custom)       a marshalled type; form is binary, gob or text
//	@name/V(T<U(T)><W(T)>)     it can also read versions U and W; only in schemas of readers
//	dated(T)                   8 bytes ms since 1970, little endian: when the value was
//	                           encoded; then T. Elements of lists that expire (Dated)
//	proto(name){N kind;N kind} a pointer to a protocol buffer: 1 byte 0 nil, 1 followed by
//	                           its length as uvarint and its own encoding. Fields by
//	                           number; kind is package protobuf's or a message's name,
//	                           "repeated " before it, of a map "repeated map K to V"
//
// Two layouts are the same if they are equal without former names and readable
// versions.

// FormatVersion is the first byte of the Schema of values.
const FormatVersion = 2

// keyFormat is the first byte of the Schema of keys.
const keyFormat = 1
