package stream

import "fmt"

// Change is a change to the row of a table that has the key Key. The changes of a key must stay in
// their order, so a job can't rebalance them.
type Change[K comparable, V any] struct {
	Kind ChangeKind
	Key  K
	// Row is the row after the change. For a Delete it is the zero value.
	Row V
	// Old is the row before an Update or a Delete, or nil if the source does not know it.
	Old *V
}

// Pair is the key of a row that joins two rows, with the keys Left and Right.
type Pair[L, R comparable] struct {
	Left  L
	Right R
}

// ChangeKind says what a Change does. Consumers treat Insert and Update alike, because a source such
// as a compacted topic can't tell them apart. A change of the key is a Delete and an Insert.
type ChangeKind uint8

// The kinds of changes. Snapshots store these numbers, so they never change.
const (
	// Insert adds the row.
	Insert ChangeKind = 0
	// Update replaces the row, or adds it.
	Update ChangeKind = 1
	// Delete removes the row, if there is one.
	Delete ChangeKind = 2
)

// String returns "insert", "update" or "delete".
func (k ChangeKind) String() string {
	if k > Delete {
		return fmt.Sprintf("change-kind-%d", uint8(k))
	}
	return [...]string{"insert", "update", "delete"}[k]
}
