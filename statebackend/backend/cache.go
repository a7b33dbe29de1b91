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
// or an upgrade does not have to download them. It also keeps the files that preloaders have
// downloaded, and it limits how many downloads and verifications the worker runs at a time. Any
// goroutine may use it.
//
// Each cached file is a hard link to a file of a run list or of a preloader. It therefore takes
// extra space only after that owner has removed its own link. The name of a cached file has two
// parts: the digest of the original file, and the range of key groups that the copy covers. A run
// list verifies each file that it takes from the cache (I20), so a damaged file in the cache costs
// at most a download.
type Cache struct {
	dir       string        // "" if the cache keeps no files
	downloads chan struct{} // a semaphore that limits the background downloads of restored files
	// pieces is a pool of buffers for download requests. A request takes one element while it is in
	// flight, so the size of the pool also limits the number of such requests. An element may be nil,
	// in which case the request that takes the element allocates the buffer.
	pieces   chan []byte
	preloads chan struct{} // a semaphore for the large files that preloaders download
	// fewPieces is a second pool like pieces, of half the size. Preloaders use it if the worker also
	// runs subtasks, so that they leave bandwidth to those subtasks.
	fewPieces chan []byte
	verifying chan struct{} // a semaphore; only one run list may verify files at a time

	prefetches chan struct{} // a semaphore for the prefetch requests of cold tiers; see prefetch.go
	background background    // limits the downloads of standby copies

	mu    sync.Mutex
	own   map[string][]*keptCopy  // the files in dir, by digest
	found map[string][]cachedCopy // the files in dir and its sibling folders, by digest; nil until listed
	// The field newest is the highest checkpoint for which a list has prepared an ack. The field
	// completed is the highest checkpoint that was passed to Trim as completed.
	newest, completed stream.CheckpointID
	// dropped counts the calls of Cache.drop, which uses the count to give each dropped file a unique
	// temporary name.
	dropped int
}

// cachedCopy is a local copy of a file. The copy may be partial (see run.Part). The field groups
// says for which key groups the copy is certain to have all blocks.
type cachedCopy struct {
	path   string
	groups stream.KeyGroupRange
}

// keptCopy is a copy in the cache's own folder. It stays there while a restore may need it, or
// while a preloader has a reference to it.
type keptCopy struct {
	cachedCopy
	digest string
	refs   int
	// needed is true while a restore may need the copy. The fields first and last then hold the oldest
	// and the newest checkpoint that lists the file, and Trim decides from them how long the copy
	// stays. For a restored file, first is 0, which counts as older than any checkpoint.
	needed      bool
	first, last stream.CheckpointID
}

const (
	// pieceSize is the size of one download request, and maxPieces is the greatest number of such
	// requests that a worker has in flight. On S3, a request has a latency of 50 ms, and a connection
	// transfers 80 MB/s. With these constants a worker then downloads 400 MiB/s, and needs 32 MiB of
	// buffers.
	pieceSize = 2 << 20
	maxPieces = 16
	// maxDownloads limits how many restored files a worker downloads in the background at the same
	// time. It is greater than maxPieces because most files are small. A small file spends much of its
	// time being opened, and has no request for a piece in flight meanwhile.
	maxDownloads = 32
	// maxPreloads is the number of large files that are preloaded at the same time. That many files
	// are enough to use all the parallel requests that maxPieces allows. If more files were preloaded
	// together, each would take longer to arrive, and an interrupted preload would lose more
	// unfinished files.
	maxPreloads = 4
	// pendingAcks limits how many uncompleted checkpoints have their files kept in the cache. The
	// cache keeps the files of the newest such checkpoints, because any of these checkpoints may still
	// complete and be restored. Without the limit, the cache would grow for as long as checkpoints
	// keep failing.
	pendingAcks = 4
)

// NewCache returns a cache that keeps its files in the folder dir. Each cache needs a separate
// folder. The cache also looks for files in the sibling folders of dir, which belong to the caches
// of other workers, including workers that have ended. If dir is "", the cache keeps no files.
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

// Refresh forgets which files were found in the cache folders of this host. The next restore or
// preload reads those folders again, and so finds the files that other workers have added.
func (c *Cache) Refresh() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found = nil
}

// copiesOf returns the local copies of the file with this digest that cover the given key groups.
// The copies in the cache's own folder come first.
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

// listCopies returns the cached files in all subfolders of root. The key of the map is the file's
// digest, in hex. Folders that can't be read, and files whose names can't be parsed, are skipped.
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

// Reclaimable returns the size of the files whose only remaining link is in the cache of another
// worker. The caller may count that space as free: each worker deletes such files when the disk is
// nearly full, and the TaskManager deletes those of workers that have ended.
func (c *Cache) Reclaimable() (bytes int64) {
	if c.dir == "" {
		return 0
	}
	for _, copies := range listCopies(filepath.Dir(c.dir)) {
		for _, x := range copies {
			var info syscall.Stat_t
			if filepath.Dir(x.path) != filepath.Clean(c.dir) && syscall.Stat(x.path, &info) == nil && info.Nlink == 1 {
				bytes += min(info.Size, info.Blocks*512) // a partial copy is a sparse file
			}
		}
	}
	return bytes
}

// add puts x, a copy of a restored file, into the cache. The copy normally stays until a new
// checkpoint has completed. A checkpoint counts as new if its id is higher than any that the cache
// has seen so far (see Cache.restored).
func (c *Cache) add(digest []byte, x cachedCopy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.link(digest, x); k != nil {
		c.restored(k)
	}
}

// restored marks the copy k as needed by a restore. Trim then keeps k until a later checkpoint has
// completed. "Later" means newer than every checkpoint that the cache knows at the time of this
// call. If the disk is nearly full, Trim may remove k earlier. The caller holds mu.
func (c *Cache) restored(k *keptCopy) {
	k.needed, k.first, k.last = true, 0, max(k.last, c.newest, c.completed)
}

// acquire adds the local file x to the cache, and returns a reference to the cache's copy. Until
// the caller passes that reference to release, Trim does not remove the copy, even if newer
// checkpoints complete. The result is nil if the cache can't keep x.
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

// has reports whether k is still in the cache. While a preloader has a reference to k, the cache
// drops k only if the file is damaged.
func (c *Cache) has(k *keptCopy) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.own[k.digest], k)
}

// KeepPreloaded makes the cache keep the preloaded files until a newer checkpoint completes, even
// if their preloaders release them earlier.
//
// The worker calls KeepPreloaded before a restore, because a restored subtask may have key groups
// that match no preloader. Such a subtask can find the files only in the cache. The worker also
// calls KeepPreloaded when it is about to end, so that the next worker finds the files.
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

// listed tells the cache that the ack of checkpoint id lists the file with this digest, so that the
// cache keeps the file for a restore of that checkpoint. The parameter path is either "" or the
// path of a complete local copy of the file. That copy is added to the cache, unless the cache
// already keeps a copy for a restore.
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

// link adds the copy x to the cache, by creating a hard link in the cache's folder. If the cache
// already has a copy with the same digest and the same key groups, that copy is used instead. The
// result is the cache's copy, or nil if the cache has no folder or the hard link can't be created.
// The caller holds mu.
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

// drop takes k out of the cache. The caller holds mu.
//
// Removing a large file takes milliseconds, which is too long to hold mu. So drop only renames the
// file, and returns the new path. The caller passes that path to removeDropped after it has
// unlocked mu. Without the rename, the removal could hit a new copy that was added under the old
// name meanwhile.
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
	// The rename can fail if the disk is full. The caller then removes the file under its old name.
	if os.Rename(k.path, path) != nil {
		return k.path
	}
	return path
}

// removeDropped deletes the files that Cache.drop has taken out of the cache. Its arguments are the
// paths that Cache.drop has returned.
func removeDropped(paths ...string) {
	for _, path := range paths {
		if path != "" {
			_ = os.Remove(path) // if this fails, the TaskManager removes the folder eventually
		}
	}
}

// discard is called if the file at path is a damaged copy of the file with this digest. It removes
// all links to that copy from the cache, so that no later restore takes it.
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

// Trim removes the files that a restore is unlikely to need. After a checkpoint has completed, the
// caller passes its id as the parameter completed. After a checkpoint was aborted, the caller
// passes 0.
//
// Trim keeps the files of the last completed checkpoint, those of the newest few acks, and those
// that preloaders refer to. If the disk is nearly full, it keeps only the preloaders' files and
// those of the newest ack. These files take no extra space, because the preloaders and the run
// lists have hard links to them anyway.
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
