package layout

// The composite values that Decode returns. Package dynamic, which describes the whole model, has
// aliases for them. They are declared here because job programs link this package, but not that one.

// StructValue is a value with fields.
type StructValue struct {
	// Names is nil if the fields have only positions, as those of a tuple. Values of the same type
	// should share it, because an encoder caches its matches by the address.
	Names  *Names
	Values []any
}

// Names has the names of a struct's fields.
type Names struct {
	Type   string // for messages
	Fields []string
}

// MapValue is a map, in any order.
type MapValue []Pair

// Pair is an entry of a MapValue.
type Pair struct{ Key, Value any }

// Length returns the length of a decoded slice or map, and -1 for other values.
func Length(v any) (n int, isNil bool) {
	switch v := v.(type) {
	case []any:
		return len(v), v == nil
	case []byte:
		return len(v), v == nil
	case MapValue:
		return len(v), v == nil
	}
	return -1, false
}
