package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// The errors of package savepoint, which documents them.
var (
	ErrNotFound = errors.New("no snapshot there")
	ErrDamaged  = errors.New("snapshot is damaged")
	ErrNewer    = errors.New("snapshot of a newer version")
	ErrForeign  = errors.New("not a snapshot of Weir")
	ErrTarget   = errors.New("target folder cannot be used")
)

// Snapshot is one savepoint or checkpoint, opened for reading.
type Snapshot struct {
	Meta   *metapb.CheckpointMetadata // must not be changed
	Folder string                     // location of the folder of the _metadata
	Size   int64                      // bytes of _metadata

	read *progress // nil: no progress is reported

	mu     sync.Mutex
	stores map[string]objstore.Store // guarded by mu: by base path
}

// Open reads the _metadata of the snapshot at path: its folder or the _metadata file, as a
// path or a URI. Runs are checked when they are read. Call Close in the end.
func Open(ctx context.Context, path string) (*Snapshot, error) {
	s, err := OpenFile(ctx, path, metapb.MetadataFile)
	if err == nil && slices.ContainsFunc(s.Meta.Operators, func(op *metapb.OperatorSnapshot) bool { return op.Uid == RestMarker }) {
		err = fmt.Errorf("snapshot %s: %w: it is part of an export, and its keyed states are empty; %v", path, ErrNotFound, advice.ImportTables("DIR", ""))
		return nil, errors.Join(err, s.Close())
	}
	return s, err
}

// OpenFile is Open for the metadata in the file with that name. It also accepts the savepoint in
// RestFolder.
func OpenFile(ctx context.Context, path, name string) (*Snapshot, error) {
	folder, err := folderOf(path)
	if err != nil {
		return nil, err
	}
	s := &Snapshot{Folder: folder, stores: map[string]objstore.Store{}}
	store, err := s.Store(folder)
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", path, err)
	}
	file, err := objstore.Get(ctx, store, name, metapb.MaxMetadataSize)
	if err == nil {
		s.Size = int64(len(file))
		s.Meta, err = decode(file)
	} else if errors.Is(err, objstore.ErrNotFound) {
		err = fmt.Errorf("%w: %s", ErrNotFound, describeFolder(ctx, store, folder))
	}
	if errors.Is(err, ErrDamaged) {
		err = statebackend.Suspect("", objstore.Join(folder, name), err)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("snapshot %s: %w", path, err), s.Close())
	}
	_ = Relocate(ctx, s.Meta, s.Base()) // reading the files at their recorded paths does no harm
	return s, nil
}

// decode is metapb.DecodeMetadata, but returns the errors of this package.
func decode(file []byte) (*metapb.CheckpointMetadata, error) {
	m, err := metapb.DecodeMetadata(file)
	switch {
	case err == nil:
		return m, nil
	case len(file) >= 4 && string(file[:4]) == flinkMagic:
		return nil, fmt.Errorf("%w: its _metadata is Flink's; %v", ErrForeign, advice.Help("snapshot", "import").For("to see how it is converted"))
	case errors.Is(err, metapb.ErrMetadataVersion):
		return nil, fmt.Errorf("%w: %w", ErrNewer, err)
	case errors.Is(err, metapb.ErrMetadataInvalid):
		return nil, fmt.Errorf("%w: %w", ErrForeign, err)
	}
	return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
}

// flinkMagic is the beginning of _metadata files of Flink.
const flinkMagic = "\x49\x60\x67\x2d"

// Base returns the location of the folder to which names of run files are relative.
func (s *Snapshot) Base() string {
	if s.Meta.SelfContained {
		return s.Folder
	}
	return objstore.Parent(s.Folder)
}

// Close closes the folders from which data was read.
func (s *Snapshot) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, store := range s.stores {
		errs = append(errs, objstore.Close(store))
	}
	s.stores = nil
	return errors.Join(errs...)
}

// Store returns the store for the folder base. Each is opened once.
func (s *Snapshot) Store(base string) (objstore.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if store := s.stores[base]; store != nil {
		return store, nil
	}
	store, err := objstore.OpenExisting(base)
	if err != nil {
		return nil, err
	}
	s.stores[base] = store
	return store, nil
}

// Opener returns a function that opens the files in the folder base; "" is s.Base().
func (s *Snapshot) Opener(base string) run.Opener {
	return func(ctx context.Context, name string) (objstore.Reader, error) {
		r, err := s.open(ctx, base, name)
		if err != nil {
			return nil, err
		}
		return s.counted(r), nil
	}
}

// open opens a file whose reads do not count as progress.
func (s *Snapshot) open(ctx context.Context, base, name string) (objstore.Reader, error) {
	if base == "" {
		base = s.Base()
	}
	store, err := s.Store(base)
	if err != nil {
		return nil, err
	}
	return store.Open(ctx, name)
}
