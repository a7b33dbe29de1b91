package connector

// Archive is the keyed state of an enumerator, for data that is too large to be in each snapshot: a
// checkpoint writes only the entries that have changed. The enumerators within one wrapper share it.
// Only the subtask's goroutine may use it, from Start on.
type Archive interface {
	// Get returns the value of a key. It returns nil if there is none, and after an error.
	Get(key uint64) []byte
	// Put sets the value of a key to a copy of value, which is not empty.
	Put(key uint64, value []byte)
	Delete(key uint64)
	// Each calls f for all entries, in no particular order. f must not use the archive.
	Each(f func(key uint64, value []byte))
	// Err returns the first error of the other methods.
	Err() error
}

// Archiver is a built-in enumerator that can use an Archive. It is found by its Note, so no wrapper
// can hide it.
type Archiver interface {
	// WantsArchive reports whether the enumerator may add entries. Otherwise it gets the archive only if
	// that is restored.
	WantsArchive() bool
	// UseArchive is called before Start, unless the subtask has no archive.
	UseArchive(Archive)
}

// archivers returns the Archivers among the parts.
func (m *made) archivers() (all []Archiver) {
	for _, part := range m.parts {
		if a, ok := part.(Archiver); ok {
			all = append(all, a)
		}
	}
	return all
}
