package statebackend

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/proto/metapb"
)

// StateID identifies a state in the keys of runs. It is allocated once for (uid, name), stored in every
// _metadata, sent with Deploy, and never computed from the plan. 0 is not a valid id.
type StateID uint32

// Descriptor describes a keyed state.
type Descriptor struct {
	ID              StateID
	Name            string
	Kind            metapb.StateKind
	ValueSchema     []byte // codec schema of the value or of a list's element
	NamespaceSchema []byte // codec schema of a map's keys
	TTL             TTL
}

// TTL is the time after which entries of a state expire: a value, an element of a list, an entry of a
// map. With the zero TTL they never do. The current time is that of table.Store.SetTime.
type TTL struct {
	Millis int64 // since the entry was written; 0: never
	OnRead bool  // a read starts the time again, as a write does
	// UntilCleaned makes expired entries visible until they have been cleaned up.
	UntilCleaned bool
}

// Validate returns an error if the id, the name or the kind is missing.
func (d Descriptor) Validate() error {
	if d.ID == 0 || d.Name == "" || d.Kind == metapb.StateKind_STATE_KIND_UNSPECIFIED {
		return fmt.Errorf("state %q (id %d, kind %v): name, id and kind are needed", d.Name, d.ID, d.Kind)
	}
	return nil
}

var (
	// ErrBudget: keyed state exceeds its share of memory, and the backend has no cold tier.
	ErrBudget = errors.New("keyed state exceeds its memory")
	// ErrSchema: the program's codec cannot read a state of the snapshot.
	ErrSchema = errors.New("state schema is incompatible")
	// ErrTooLarge: keyed state exceeds the limit of the checkpoint storage.
	ErrTooLarge = errors.New("state is too large for the checkpoint storage")
	// ErrCorrupt: bytes of a snapshot or of the cold tier do not decode. The snapshot is damaged, and
	// recovery falls back to an older one.
	ErrCorrupt = errors.New("keyed state is corrupt")
	// ErrMisplaced: a snapshot has an entry in another key group than that of its key. It is an ErrCorrupt.
	ErrMisplaced = fmt.Errorf("%w: the key selector of an earlier release's job was not deterministic, or used a time's zone", ErrCorrupt)
	// ErrKey: the key of a record is not the one by which it was sent.
	ErrKey = errors.New("the key selector is not deterministic")
	// ErrKeyTooLong: a new key is longer than MaxKeyBytes.
	ErrKeyTooLong = errors.New("is too long")
)
