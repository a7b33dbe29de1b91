package backend

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirstream/weir/stream"
)

// Cache keeps the files of a worker's checkpoints on the local disk, so that a restart, a rescale or
// an upgrade does not download them. It also limits the worker's downloads. Any goroutine may use it.
//
// Its files are hard links of those in the lists' folders, named by digest and key groups, so they
// take space only once a list has dropped them. A list verifies what it takes, and so no failure of
// the cache has a worse effect than a download.
type Cache struct {
	dir       string        // "": no files are kept
	downloads chan struct{} // a token for each file that is being copied in the background
	pieces    chan []byte   // a buffer, or nil for one, for each request in flight

	prefetches chan struct{} // a token for each request of a cold tier in flight; see prefetch.go

	mu                sync.Mutex
	files             map[string]*keptFile    // those in dir, by digest
	found             map[string][]cachedCopy // those in dir and beside it, by digest; nil: not listed yet
	newest, completed stream.CheckpointID     // of acks and of Trim
}

// keptFile is a file of a run that has copies in the cache.
type keptFile struct {
	paths []string
	// first and last are the checkpoints whose acks have listed it. A restored file begins at 0.
	first, last stream.CheckpointID
}

// cachedCopy is a copy of a file that has its keys in some key groups; see run.Part.
type cachedCopy struct {
	path   string
	groups stream.KeyGroupRange
}

const (
	// pieceSize is the size of a request, and maxPieces the number in flight. With 50 ms for a request
	// and 80 MB/s for a connection, as S3 has, a worker gets 400 MiB/s from 32 MiB of buffers.
	pieceSize = 2 << 20
	maxPieces = 16
	// maxDownloads is more than maxPieces, because most files are small and begin with a round trip.
	maxDownloads = 32
	// pendingAcks is the number of checkpoints whose files stay although none has completed yet.
	pendingAcks = 4
)

// NewCache returns a cache that keeps files in dir, which belongs to it alone. It also finds the
// files in the other folders beside dir: those of other workers, which may have ended. With an empty
// dir it keeps nothing.
func NewCache(dir string) *Cache {
	c := &Cache{
		dir: dir, files: map[string]*keptFile{},
		downloads: make(chan struct{}, maxDownloads), pieces: make(chan []byte, maxPieces),
		prefetches: make(chan struct{}, maxPrefetches),
	}
	for range maxPieces {
		c.pieces <- nil
	}
	return c
}

// Refresh makes the next restore list the folders again.
func (c *Cache) Refresh() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found = nil
}

// copiesOf returns the copies of the file with that digest that have the groups.
func (c *Cache) copiesOf(digest []byte, groups stream.KeyGroupRange) []cachedCopy {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.found == nil && c.dir != "" {
		c.found = listCopies(filepath.Dir(c.dir))
	}
	return slices.DeleteFunc(slices.Clone(c.found[hex.EncodeToString(digest)]), func(x cachedCopy) bool {
		return !x.groups.Contains(groups.First) || !x.groups.Contains(groups.Last)
	})
}

// listCopies returns the files in the folders below root, by digest. It leaves out what it can't read.
func listCopies(root string) map[string][]cachedCopy {
	found := map[string][]cachedCopy{}
	folders, _ := os.ReadDir(root)
	for _, folder := range folders {
		files, _ := os.ReadDir(filepath.Join(root, folder.Name()))
		for _, f := range files {
			x := cachedCopy{path: filepath.Join(root, folder.Name(), f.Name())}
			digest, groups, _ := strings.Cut(f.Name(), "-")
			if _, err := fmt.Sscanf(groups, "%d-%d", &x.groups.First, &x.groups.Last); err == nil {
				found[digest] = append(found[digest], x)
			}
		}
	}
	return found
}

// add keeps x, a verified copy of a restored file, as long as a file of the newest checkpoint.
func (c *Cache) add(digest []byte, x cachedCopy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.link(digest, x); f != nil {
		f.first, f.last = 0, max(f.last, c.newest, c.completed)
	}
}

// listed notes that the ack of checkpoint id lists a file. path is where the list has all of it; "":
// the file is a restored one.
func (c *Cache) listed(id stream.CheckpointID, digest []byte, path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newest = max(c.newest, id)
	if f := c.files[hex.EncodeToString(digest)]; f != nil {
		f.last = max(f.last, id)
	} else if path != "" {
		if f = c.link(digest, cachedCopy{path, stream.AllKeyGroups}); f != nil {
			f.first, f.last = id, id
		}
	}
}

// link gives x a name in the cache. It returns nil if that fails. The caller holds mu.
func (c *Cache) link(digest []byte, x cachedCopy) *keptFile {
	if c.dir == "" {
		return nil
	}
	key := hex.EncodeToString(digest)
	path := filepath.Join(c.dir, fmt.Sprintf("%s-%d-%d", key, x.groups.First, x.groups.Last))
	if err := os.Link(x.path, path); err != nil && !os.IsExist(err) {
		return nil
	}
	f := c.files[key]
	if f == nil {
		f = &keptFile{}
		c.files[key] = f
	}
	if !slices.Contains(f.paths, path) {
		f.paths = append(f.paths, path)
	}
	return f
}

// Trim removes the files that a restore is unlikely to need: all but those of the last completed
// checkpoint and of the next few. completed is a checkpoint that has just completed; 0: one was
// aborted. If the disk is nearly full, only the files of the newest ack stay, which the lists have anyway.
func (c *Cache) Trim(completed stream.CheckpointID, nearlyFull bool) {
	var paths []string
	c.mu.Lock()
	c.completed = max(c.completed, completed)
	for key, f := range c.files {
		needed := f.last >= c.completed && (f.first <= c.completed || f.last+pendingAcks > c.newest)
		if !needed || nearlyFull && f.last < c.newest {
			paths = append(paths, f.paths...)
			delete(c.files, key)
		}
	}
	c.mu.Unlock()
	for _, path := range paths {
		_ = os.Remove(path) // the TaskManager removes the folder in the end
	}
}
