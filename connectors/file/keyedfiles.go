package file

import (
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// keyedFiles keeps known files in the keyed state of the enumerator, with one entry for each path
// and for each forgotten file (appendEntry). So a checkpoint writes only those that have changed,
// and they need not be in memory. Two indexes tell which entries a listing concerns; a restore
// builds them again.
type keyedFiles struct {
	store connector.KeyedState // nil: all files stay in the working set
	// owner tells the entries from those of other sources in the same wrapper. The key of an entry in
	// store is its key here XOR the owner shifted by 32 bits.
	owner uint32
	total entrySum // of all entries; it is also in the enumerator's list state

	present presence
	missing map[int64]missingFiles // by knownFile.gone
	objects int                    // the sum of missingFiles.objects

	forgotten int    // number of files at the front of memory.forgotten that are spilled
	dropped   uint64 // number of forgotten files that this attempt has deleted
	buf       []byte
}

// entrySum has the number of some entries, and a checksum that does not depend on their order.
type entrySum struct{ count, sum uint64 }

func (s *entrySum) add(key uint64, value []byte) {
	s.count++
	s.sum += key ^ uint64(crc32.Checksum(value, castagnoli))
}

func (s *entrySum) remove(key uint64, value []byte) {
	s.count--
	s.sum -= key ^ uint64(crc32.Checksum(value, castagnoli))
}

// missingFiles describes the spilled files that went missing at one time, and may be forgotten.
type missingFiles struct {
	keys    []uint64 // it may also have duplicates, and files that are back
	files   int
	objects int // number of those for which missingObject is true
}

// forgottenKeys is the key of the first forgotten file. The others follow it.
//
// NB: persisted, as is pathKey.
const forgottenKeys = 1 << 63

// pathKey returns the key of a path, which is below forgottenKeys.
func pathKey(path string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(path))
	return h.Sum64() &^ forgottenKeys
}

func (k *keyedFiles) open(store connector.KeyedState) {
	k.store = store
	k.owner = rand.Uint32() >> 1 // a restore replaces it
	k.present.files = map[uint64]presentFile{}
	k.present.marks = map[uint64]int{}
	k.missing = map[int64]missingFiles{}
}

// storeKey converts a key to that in store, and back.
func (k *keyedFiles) storeKey(key uint64) uint64 { return key ^ uint64(k.owner)<<32 }

// err returns the first error of the store. After one, files may wrongly seem unknown.
func (k *keyedFiles) err() error {
	if k.store == nil || k.store.Err() == nil {
		return nil
	}
	return fmt.Errorf("access the files that Watch has found: %w", k.store.Err())
}

// load checks the restored entries against total, and builds the indexes. It takes the forgotten files
// out, because a restore may change them.
func (k *keyedFiles) load() (forgotten []pathFile, err error) {
	if k.total.count == 0 {
		return nil, nil
	}
	if k.store == nil {
		return nil, operator.Fatal(errors.New("the files that Watch has found are in the state \"archive\", which the source has not " +
			"got, so they would be read twice: start from a snapshot with that state, and let a wrapper make the enumerator in NewEnumerator"))
	}
	var found entrySum
	byKey := map[uint64]pathFile{}
	k.each(func(key uint64, value []byte, path string, known []knownFile) {
		found.add(key, value)
		if key >= forgottenKeys {
			byKey[key] = pathFile{path, known[0]}
			return
		}
		k.present.add(key, path, known)
		k.countMissing(key, known, 1)
	})
	if err := k.err(); err != nil {
		return nil, err
	}
	if found != k.total {
		return nil, operator.Fatal(fmt.Errorf("the state \"archive\" with the files that Watch has found was changed or has lost entries "+
			"(it has %d of %d), so files could be read twice: start from another snapshot, or give the source another uid to begin "+
			"with all files", found.count, k.total.count))
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		forgotten = append(forgotten, byKey[key])
		k.delete(key)
	}
	return forgotten, nil
}

// each calls f for all entries. f must not keep known, nor use the store.
func (k *keyedFiles) each(f func(key uint64, value []byte, path string, known []knownFile)) {
	if k.total.count == 0 {
		return
	}
	room := make([]knownFile, 0, maxSameName)
	k.store.Each(func(key uint64, value []byte) {
		if path, known := decodeEntry(room, k.owner, value); path != "" {
			f(k.storeKey(key), value, path, known)
		}
	})
}

// get returns the entry with a key. path is "" if there is none.
func (k *keyedFiles) get(key uint64) (path string, known []knownFile) {
	if k.total.count == 0 {
		return "", nil
	}
	return decodeEntry(nil, k.owner, k.store.Get(k.storeKey(key)))
}

// add stores the files of a path, of which at most one is expected. It returns false if another
// path has the same key.
func (k *keyedFiles) add(path string, known []knownFile) bool {
	key := pathKey(path)
	if k.store.Get(k.storeKey(key)) != nil {
		return false
	}
	k.put(key, path, known)
	k.present.add(key, path, known)
	k.countMissing(key, known, 1)
	return true
}

// remove takes out the files that get has returned for a key, and gives them their mark.
func (k *keyedFiles) remove(key uint64, known []knownFile) {
	k.delete(key)
	k.countMissing(key, known, -1)
	look := k.present.remove(key)
	for i := range known {
		if known[i].expected() {
			known[i].look = look
		}
	}
}

func (k *keyedFiles) put(key uint64, path string, known []knownFile) {
	k.buf = appendEntry(k.buf[:0], k.owner, path, known)
	k.store.Put(k.storeKey(key), k.buf)
	k.total.add(key, k.buf)
}

func (k *keyedFiles) delete(key uint64) {
	k.total.remove(key, k.store.Get(k.storeKey(key)))
	k.store.Delete(k.storeKey(key))
}

// clear deletes all entries, for a source that no longer watches.
func (k *keyedFiles) clear() {
	var keys []uint64
	k.each(func(key uint64, _ []byte, _ string, _ []knownFile) { keys = append(keys, key) })
	for _, key := range keys {
		k.store.Delete(k.storeKey(key))
	}
	*k = keyedFiles{}
}

// countMissing updates the index of missing files. change is 1 for a new entry, and -1 for a removed one.
func (k *keyedFiles) countMissing(key uint64, known []knownFile, change int) {
	for i := range known {
		file := &known[i]
		if file.gone == 0 || file.aside || file.inherited && !file.missingObject() {
			continue
		}
		group := k.missing[file.gone]
		group.files += change
		if file.missingObject() {
			group.objects += change
			k.objects += change
		}
		if change > 0 && !file.inherited {
			group.addKey(key)
		}
		k.missing[file.gone] = group
		if group.files == 0 {
			delete(k.missing, file.gone)
		}
	}
}

func (g *missingFiles) addKey(key uint64) {
	if len(g.keys) == cap(g.keys) && len(g.keys) > 2*g.files { // entries were spilled again and again
		slices.Sort(g.keys)
		g.keys = slices.Compact(g.keys)
		g.keys = slices.Grow(g.keys, len(g.keys))
	}
	g.keys = append(g.keys, key)
}

// missingSince removes from the index, and returns, the keys of the files that went missing at the wanted
// times. The caller must take their entries out of the keyed state.
func (k *keyedFiles) missingSince(wanted func(gone int64) bool) (keys []uint64) {
	for gone, group := range k.missing {
		if wanted(gone) {
			keys = append(keys, group.keys...)
			group.keys = nil
			k.missing[gone] = group
		}
	}
	return keys
}

// addForgotten stores the files of memory.forgotten that are not spilled yet.
func (k *keyedFiles) addForgotten(all []pathFile) {
	for _, f := range all[k.forgotten:] {
		k.put(forgottenKeys+k.dropped+uint64(k.forgotten), f.path, []knownFile{f.knownFile})
		k.forgotten++
	}
}

// dropForgotten is called when the first n files of memory.forgotten are dropped.
func (k *keyedFiles) dropForgotten(n int) {
	for range min(n, k.forgotten) {
		k.delete(forgottenKeys + k.dropped)
		k.dropped++
		k.forgotten--
	}
}
