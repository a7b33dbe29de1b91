package connector

// KeyedState is the keyed state of an enumerator, for data that is too large to be in each snapshot: a
// checkpoint writes only the entries that have changed. The enumerators within one wrapper share it.
// Only the subtask's goroutine may use it, from Start on.
type KeyedState interface {
	// Get returns the value of a key. It returns nil if there is none, and after an error.
	Get(key uint64) []byte
	// Put sets the value of a key to a copy of value, which is not empty.
	Put(key uint64, value []byte)
	Delete(key uint64)
	// Each calls f for all entries, in no particular order. f must not use the keyed state.
	Each(f func(key uint64, value []byte))
	// Err returns the first error of the other methods.
	Err() error
}

// KeyedStateUser is a built-in enumerator that can use a KeyedState. It is found by its Note, so no wrapper
// can hide it.
type KeyedStateUser interface {
	// WantsKeyedState reports whether the enumerator may add entries. Otherwise it gets the keyed state only if
	// that is restored.
	WantsKeyedState() bool
	// UseKeyedState is called before Start, unless the subtask has no keyed state.
	UseKeyedState(KeyedState)
}

// keyedStateUsers returns the KeyedStateUsers among the parts.
func (m *made) keyedStateUsers() (all []KeyedStateUser) {
	for _, part := range m.parts {
		if a, ok := part.(KeyedStateUser); ok {
			all = append(all, a)
		}
	}
	return all
}
