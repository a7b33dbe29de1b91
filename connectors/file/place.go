package file

import (
	"io"

	"github.com/weirstream/weir/operator"
)

// place is the destination of a sink's files: a folder (folder.go) or an object store (bucket.go).
type place interface {
	// create begins an invisible file with the given name in a subfolder.
	create(folder, name string) (draft, error)
	// probe returns an error if files can't be written.
	probe() error
	// settle makes drafts durable under their names, before a checkpoint contains them.
	settle(drafts []string) error
	// publish gives files their final names. restored means that an earlier attempt may have done
	// so, and that a consumer may have removed them since.
	publish(all []pending, restored bool) error
	// remove removes drafts that no checkpoint contains, and ignores missing ones.
	remove(drafts ...string) error
	// abandon is called for a growing draft that a checkpoint contains, when its writer has ended.
	abandon(p pending) error
	// restore takes over the drafts of a restored checkpoint, and removes all others that older
	// incarnations of the same job and sink have left behind.
	restore(all []pending) ([]pending, error)
	// salvage publishes a draft that an audit has found. It replaces an incomplete copy of the file.
	salvage(s salvage) error
	// discard removes drafts that an audit has found, and ignores missing ones.
	discard(all []hiddenFile) error
	// number distinguishes folders that have the same path; 0 for a store.
	number() uint64
}

// draft is a file that is being written.
type draft interface {
	io.Writer
	// Sync makes the written data durable.
	Sync() error
	// Close finishes the file durably. After that, Name returns the name for publish and remove.
	Close() error
	Name() string
	// target returns the final name of the file.
	target() string
	// abort closes the file and discards its data.
	abort() error
}

// placeOf opens the place of a sink.
func placeOf(c sinkConfig, folders bool, names *namer, setup *operator.Setup) (place, error) {
	if isRemote(c.dir) {
		return newBucket(c.dir, names, setup)
	}
	return newFolder(c.dir, folders, names, setup)
}
