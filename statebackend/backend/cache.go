package backend

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/weirstream/weir/stream"
)

// Cache keeps the files of a worker's checkpoints on the local disk, so that a restart, a rescale
// or an upgrade does not download them. It also has the files that preloaders have preloaded, and
// it limits the worker's downloads and verifications. Any goroutine may use it.
//
// Its files are hard links of those in the folders of lists and preloaders, named by digest and key
// groups, so they take space only once these have dropped them. A list verifies what it takes, and so
// no failure of the cache has a worse effect than a download.
type Cache struct {
	dir       string        // "": no files are kept
	downloads chan struct{} // a token for each file that a list is copying in the background
	pieces    chan []byte   // a buffer, or nil for one, for each request in flight
	preloads  chan struct{} // a token for each file of several pieces that a preloader is downloading
	fewPieces chan []byte   // like pieces, for preloaders beside running subtasks
	verifying chan struct{} // a token for the one list that is verifying files in the background

	prefetches chan struct{} // a token for each request of a cold tier in flight; see prefetch.go
	background background    // limits the downloads of standby copies

	mu                sync.Mutex
	own               map[string][]*keptCopy  // those in dir, by digest
	found             map[string][]cachedCopy // those in dir and beside it, by digest; nil: not listed yet
	newest, completed stream.CheckpointID     // of acks and of Trim
	dropped           int                     // number of files dropped so far, for their temporary names
}

// cachedCopy is a copy of a file that has its keys in some key groups; see run.Part.
type cachedCopy struct {
	path   string
	groups stream.KeyGroupRange
}

// keptCopy is a copy in the cache's folder. It stays while a restore may need it, or a preloader
// has a reference to it.
type keptCopy struct {
	cachedCopy
	digest string
	refs   int
	// needed says that a restore may need it. first and last are then the checkpoints whose acks have
	// listed its file. A restored file begins at 0.
	needed      bool
	first, last stream.CheckpointID
}

const (
	// pieceSize is the size of a request, and maxPieces the number in flight. With 50 ms for a request
	// and 80 MB/s for a connection, as S3 has, a worker gets 400 MiB/s from 32 MiB of buffers.
	pieceSize = 2 << 20
	maxPieces = 16
	// maxDownloads is more than maxPieces, because most files are small and begin with a round trip.
	maxDownloads = 32
	// maxPreloads large files keep all pieces in flight. More would only arrive later, and a preload
	// that is ended loses the files that it has begun.
	maxPreloads = 4
	// pendingAcks is the number of checkpoints whose files stay although none has completed yet.
	pendingAcks = 4
)

// NewCache returns a cache that keeps files in dir, which belongs to it alone. It also finds the
// files in the other folders beside dir: those of other workers, which may have ended. With an empty
// dir it keeps nothing.
func NewCache(dir string) *Cache {
	return &Cache{
		dir: dir, own: map[string][]*keptCopy{},
		downloads: make(chan struct{}, maxDownloads), pieces: newPieces(maxPieces),
		preloads: make(chan struct{}, maxPreloads), fewPieces: newPieces(maxPieces / 2), verifying: make(chan struct{}, 1),
		prefetches: make(chan struct{}, maxPrefetches), background: newBackground(),
	}
}

func newPieces(n int) chan []byte {
	pieces := make(chan []byte, n)
	for range n {
		pieces <- nil
	}
	return pieces
}

// Refresh makes the next restore or preload list the folders again.
func (c *Cache) Refresh() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found = nil
}

// copiesOf returns the copies of the file with that digest that have the groups, the cache's own first.
func (c *Cache) copiesOf(digest []byte, groups stream.KeyGroupRange) (all []cachedCopy) {
	key := hex.EncodeToString(digest)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.found == nil && c.dir != "" {
		c.found = listCopies(filepath.Dir(c.dir))
	}
	for _, x := range c.own[key] {
		all = append(all, x.cachedCopy)
	}
	return slices.DeleteFunc(append(all, c.found[key]...), func(x cachedCopy) bool {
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

// Reclaimable returns the bytes of the files that only the caches of other workers have. These give
// them up when the disk is nearly full, or their TaskManager does if they have ended.
func (c *Cache) Reclaimable() (bytes int64) {
	if c.dir == "" {
		return 0
	}
	for _, copies := range listCopies(filepath.Dir(c.dir)) {
		for _, x := range copies {
			var info syscall.Stat_t
			if filepath.Dir(x.path) != filepath.Clean(c.dir) && syscall.Stat(x.path, &info) == nil && info.Nlink == 1 {
				bytes += min(info.Size, info.Blocks*512) // the copy of a part is sparse
			}
		}
	}
	return bytes
}

// add keeps x, a copy of a restored file, as long as a file of the newest checkpoint.
func (c *Cache) add(digest []byte, x cachedCopy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.link(digest, x); k != nil {
		c.restored(k)
	}
}

// restored notes that a restore uses k. The caller holds mu.
func (c *Cache) restored(k *keptCopy) {
	k.needed, k.first, k.last = true, 0, max(k.last, c.newest, c.completed)
}

// acquire keeps x until release is called with the result, whichever checkpoints complete. The
// result is nil if x can't be kept.
func (c *Cache) acquire(digest []byte, x cachedCopy) *keptCopy {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.link(digest, x)
	if k != nil {
		k.refs++
	}
	return k
}

// release drops a reference that acquire has returned. k may be nil.
func (c *Cache) release(k *keptCopy) {
	if k == nil {
		return
	}
	var unused string
	c.mu.Lock()
	if k.refs--; k.refs == 0 && !k.needed {
		unused = c.drop(k)
	}
	c.mu.Unlock()
	removeDropped(unused)
}

// has reports whether k is in the cache. A copy with references leaves it only if it is damaged.
func (c *Cache) has(k *keptCopy) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.own[k.digest], k)
}

// KeepPreloaded makes the files that preloaders have acquired outlast these, as the files of a
// restore would. It precedes a restore, which may have other key groups than any preloader, and the
// end of the worker.
func (c *Cache) KeepPreloaded() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, copies := range c.own {
		for _, k := range copies {
			if k.refs > 0 {
				c.restored(k)
			}
		}
	}
}

// listed notes that the ack of checkpoint id lists a file. path is where the list has all of it; "":
// the file is a restored one.
func (c *Cache) listed(id stream.CheckpointID, digest []byte, path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newest = max(c.newest, id)
	known := false
	for _, k := range c.own[hex.EncodeToString(digest)] {
		if k.needed {
			k.last, known = max(k.last, id), true
		}
	}
	if !known && path != "" {
		if k := c.link(digest, cachedCopy{path, stream.AllKeyGroups}); k != nil {
			k.needed, k.first, k.last = true, id, id
		}
	}
}

// link gives x a name in the cache, unless a copy of the same part has that name. It returns nil if
// that fails. The caller holds mu.
func (c *Cache) link(digest []byte, x cachedCopy) *keptCopy {
	if c.dir == "" {
		return nil
	}
	key := hex.EncodeToString(digest)
	path := filepath.Join(c.dir, fmt.Sprintf("%s-%d-%d", key, x.groups.First, x.groups.Last))
	if err := os.Link(x.path, path); err != nil && !os.IsExist(err) {
		return nil
	}
	if i := slices.IndexFunc(c.own[key], func(k *keptCopy) bool { return k.path == path }); i >= 0 {
		return c.own[key][i]
	}
	k := &keptCopy{cachedCopy: cachedCopy{path, x.groups}, digest: key}
	c.own[key] = append(c.own[key], k)
	return k
}

// drop takes k out of the cache, and returns the path for removeDropped. It only renames the file,
// because freeing it takes milliseconds, and its name may be given again meanwhile. The caller holds mu.
func (c *Cache) drop(k *keptCopy) string {
	i := slices.Index(c.own[k.digest], k)
	if i < 0 {
		return ""
	}
	if c.own[k.digest] = slices.Delete(c.own[k.digest], i, i+1); len(c.own[k.digest]) == 0 {
		delete(c.own, k.digest)
	}
	c.dropped++
	path := filepath.Join(c.dir, fmt.Sprint("dropped.", c.dropped))
	if os.Rename(k.path, path) != nil { // a new name may need room on the disk
		return k.path
	}
	return path
}

// removeDropped removes files that drop has returned.
func removeDropped(paths ...string) {
	for _, path := range paths {
		if path != "" {
			_ = os.Remove(path) // the TaskManager removes the folder in the end
		}
	}
}

// discard removes the links to the file at path, a damaged copy of the file with that digest.
func (c *Cache) discard(digest []byte, path string) {
	key := hex.EncodeToString(digest)
	var damaged []string
	c.mu.Lock()
	for _, k := range slices.Clone(c.own[key]) {
		if sameFile(k.path, path) {
			damaged = append(damaged, c.drop(k))
		}
	}
	for _, x := range c.found[key] {
		if sameFile(x.path, path) {
			damaged = append(damaged, x.path)
		}
	}
	c.mu.Unlock()
	removeDropped(damaged...)
}

// sameFile reports whether both paths are links to one file.
func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// Trim removes the files that a restore is unlikely to need: all but those of the last completed
// checkpoint and of the next few, and those that preloaders have acquired. completed is a
// checkpoint that has just completed; 0: one was aborted. If the disk is nearly full, only the
// files of the newest ack stay, which the lists have anyway, and those of preloaders.
func (c *Cache) Trim(completed stream.CheckpointID, nearlyFull bool) {
	var unused []*keptCopy
	var paths []string
	c.mu.Lock()
	c.completed = max(c.completed, completed)
	for _, copies := range c.own {
		for _, k := range copies {
			recent := k.last >= c.completed && (k.first <= c.completed || k.last+pendingAcks > c.newest)
			k.needed = k.needed && recent && !(nearlyFull && k.last < c.newest)
			if !k.needed && k.refs == 0 {
				unused = append(unused, k)
			}
		}
	}
	for _, k := range unused {
		paths = append(paths, c.drop(k))
	}
	c.mu.Unlock()
	removeDropped(paths...)
}
