package checkpoint

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/murmur3"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Options are the options of Open.
type Options struct {
	// FollowAbsolute permits absolute paths that lead out of the job's folder.
	FollowAbsolute bool
}

// Ending tells what became of the job after a checkpoint.
type Ending uint8

// Endings.
const (
	Unknown   Ending = iota // _metadata does not say, as up to Flink 1.15
	Continued               // a checkpoint, or a savepoint of a job that ran on
	Stopped                 // flink stop
	Drained                 // flink stop --drain
)

// Checkpoint is a savepoint or a retained checkpoint. Its errors name the file, the operator and
// the state. They match savepoint.ErrDamaged, or savepoint.ErrForeign for unsupported features.
type Checkpoint struct {
	Folder       string
	Version      int // of _metadata
	ID           int64
	Type         string // Flink's name for it, such as Suspend Savepoint; empty if Ending is Unknown
	Ending       Ending
	MasterStates []string // names of the hooks that have state
	Operators    []*Operator
	MetadataSize int64

	files *files
}

// Open reads _metadata and the headers of the states. The path is a folder or its _metadata.
func Open(ctx context.Context, path string, o Options) (*Checkpoint, error) {
	c, err := openMetadata(ctx, path, o)
	if err != nil {
		return nil, err
	}
	for _, op := range c.Operators {
		if err := op.readHeaders(ctx); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Is reports whether there is a _metadata at path that begins like Flink's.
func Is(ctx context.Context, path string) bool {
	folder, err := folderOf(path)
	if err != nil {
		return false
	}
	f := newFiles(folder, Options{})
	defer f.close()
	r, err := f.openMetadata(ctx)
	if err != nil {
		return false
	}
	defer r.Close()
	var magic [4]byte
	return objstore.ReadFull(r, magic[:], 0) == nil && binary.BigEndian.Uint32(magic[:]) == metadataMagic
}

// openMetadata is Open without the headers.
func openMetadata(ctx context.Context, path string, o Options) (*Checkpoint, error) {
	folder, err := folderOf(path)
	if err != nil {
		return nil, err
	}
	c := &Checkpoint{Folder: folder, files: newFiles(folder, o)}
	file, err := c.files.openMetadata(ctx)
	if err == nil {
		defer file.Close()
		c.MetadataSize = file.Size()
		r := javaio.FromStream(newSequence(ctx, file).from(0))
		if c.readMetadata(r); r.End() == nil {
			return c, nil
		}
		err = Classify(r.Err(), fmt.Sprintf("Flink's file %q", c.files.metadata()))
	}
	return nil, errors.Join(err, c.Close())
}

// Close closes the files.
func (c *Checkpoint) Close() error { return c.files.close() }

// Operator returns the operator with this uid or hexadecimal id, or nil. If it finds the operator
// by the hash of the uid, it also sets the operator's UID.
func (c *Checkpoint) Operator(uid string) *Operator {
	id := OperatorID(uid)
	for _, o := range c.Operators {
		if uid != "" && (o.UID == uid || o.UID == "" && o.ID == id) {
			o.UID = uid
			return o
		}
	}
	for _, o := range c.Operators {
		if strings.EqualFold(o.ID, uid) {
			return o
		}
	}
	return nil
}

// OperatorID returns the id that Flink gives to the operator with a uid, in hexadecimal.
func OperatorID(uid string) string {
	low, high := murmur3.StringSum128(uid)
	return hex.EncodeToString(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, low), high))
}

// Operator is the state of one operator.
type Operator struct {
	ID                          string // hexadecimal
	Name, UID                   string // not stored before Flink 2.0
	Parallelism, MaxParallelism int
	Finished                    int // subtasks that have finished; Parallelism if all have
	HasCoordinator              bool
	Key                         *serializer.Type // nil without keyed state
	Layout                      Layout           // of the keyed state
	// States are those of all subtasks, sorted by name. A name occurs twice only if a keyed state
	// and an operator state share it.
	States []*State
	Bytes  int64
	// Unreadable is set if States may be incomplete, because of an unknown serializer, raw state,
	// records in flight or a changelog.
	Unreadable error

	files       *files
	handles     []*handle // all of them
	coordinator *handle
	subtasks    []*subtask // by index
	byName      map[stateName]*State
	// keyedErr and listsErr are set if Keyed and Entries, respectively, can't read all entries.
	keyedErr, listsErr error
}

// String returns the uid if it is known, and otherwise the id.
func (o *Operator) String() string {
	if o.UID != "" {
		return o.UID
	}
	return o.ID
}

// Layout is a way to store keyed state.
type Layout string

// Layouts.
const (
	Canonical Layout = "canonical" // also that of full checkpoints of RocksDB
	Heap      Layout = "heap"
	RocksDB   Layout = "rocksdb"
)

// Kind is the kind of a state. It is 0 for a keyed state whose description can't be read.
type Kind uint8

// Kinds of states. Those up to Timers are keyed.
const (
	Value Kind = iota + 1
	List
	Map
	Reducing
	Aggregating
	Timers
	SplitList
	UnionList
	Broadcast
)

// Keyed reports whether states of this kind belong to keys.
func (k Kind) Keyed() bool { return k <= Timers }

func (k Kind) String() string {
	return [...]string{"unknown", "value", "list", "map", "reducing", "aggregating", "timers", "split list", "union list", "broadcast"}[k]
}

// State describes a state. The types are those of the first subtask that has it; each subtask's
// entries are decoded with that subtask's own.
type State struct {
	Name      string
	Kind      Kind
	Namespace *serializer.Type // of keyed state and timers
	MapKey    *serializer.Type // of a Map or Broadcast state
	Value     *serializer.Type // of a value, a list's element or a map's value; may be a TTL
	// Hidden is set if the types of the state could not be read in some subtask. The types above
	// may then be nil, the operator is Unreadable, and that subtask's keys and values are
	// dynamic.Raw.
	Hidden error

	versions map[string]bool // the descriptions of its types in all subtasks
	elements int             // of a list that is not keyed, in all subtasks
}

// Unreadable returns an error if the types of s show that some of its entries can't be decoded.
func (s *State) Unreadable() error {
	for _, t := range []*serializer.Type{s.Namespace, s.MapKey, s.Value} {
		if t != nil && t.Unreadable() != nil {
			return t.Unreadable()
		}
	}
	return s.Hidden
}

// Entry is one value, map entry, list or timer of a state. It is valid until the function that
// receives it returns, but its decoded values may be kept. An unsupported key or value is a
// dynamic.Raw if its length is known.
//
// The elements of a keyed list and the pairs of a Broadcast state have no length prefix. If one of
// them is unsupported, Value is a dynamic.Raw with the whole list or state, and RawValue and
// RawElements are nil.
type Entry struct {
	State             *State
	Local             *State // as the entry's subtask describes it
	Subtask, KeyGroup int
	Key               any
	RawKey            []byte // the key as Flink serializes it, without the key group
	Namespace         any
	MapKey            any    // of a Map or Broadcast state, which has one Entry for each pair
	Value             any    // of a keyed list: []any with all elements; of other lists: one element
	RawValue          []byte // excludes the null marker of a map's value; nil for a keyed list
	RawElements       [][]byte
	Time              int64 // of a timer
}

// Coordinator returns the state of the operator's coordinator, or nil.
func (o *Operator) Coordinator(ctx context.Context) ([]byte, error) {
	if o.coordinator == nil {
		return nil, nil
	}
	var state []byte
	err := o.files.with(ctx, o.coordinator, func(s *sequence) error {
		r := javaio.FromStream(s.from(0))
		state = r.Take(int(s.size))
		return r.End()
	})
	return state, o.fail(err, o.coordinator, nil)
}
