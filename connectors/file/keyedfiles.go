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

func (a *keyedFiles) open(store connector.KeyedState) {
	a.store = store
	a.owner = rand.Uint32() >> 1 // a restore replaces it
	a.present.files = map[uint64]presentFile{}
	a.present.marks = map[uint64]int{}
	a.missing = map[int64]missingFiles{}
}

// storeKey converts a key to that in store, and back.
func (a *keyedFiles) storeKey(key uint64) uint64 { return key ^ uint64(a.owner)<<32 }

// err returns the first error of the store. After one, files may wrongly seem unknown.
func (a *keyedFiles) err() error {
	if a.store == nil || a.store.Err() == nil {
		return nil
	}
	return fmt.Errorf("access the files that Watch has found: %w", a.store.Err())
}

// load checks the restored entries against total, and builds the indexes. It takes the forgotten files
// out, because a restore may change them.
func (a *keyedFiles) load() (forgotten []pathFile, err error) {
	if a.total.count == 0 {
		return nil, nil
	}
	if a.store == nil {
		return nil, operator.Fatal(errors.New("the files that Watch has found are in the state \"archive\", which the source has not " +
			"got, so they would be read twice: start from a snapshot with that state, and let a wrapper make the enumerator in NewEnumerator"))
	}
	var found entrySum
	byKey := map[uint64]pathFile{}
	a.each(func(key uint64, value []byte, path string, known []knownFile) {
		found.add(key, value)
		if key >= forgottenKeys {
			byKey[key] = pathFile{path, known[0]}
			return
		}
		a.present.add(key, path, known)
		a.countMissing(key, known, 1)
	})
	if err := a.err(); err != nil {
		return nil, err
	}
	if found != a.total {
		return nil, operator.Fatal(fmt.Errorf("the state \"archive\" with the files that Watch has found was changed or has lost entries "+
			"(it has %d of %d), so files could be read twice: start from another snapshot, or give the source another uid to begin "+
			"with all files", found.count, a.total.count))
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		forgotten = append(forgotten, byKey[key])
		a.delete(key)
	}
	return forgotten, nil
}

// each calls f for all entries. f must not keep known, nor use the store.
func (a *keyedFiles) each(f func(key uint64, value []byte, path string, known []knownFile)) {
	if a.total.count == 0 {
		return
	}
	room := make([]knownFile, 0, maxSameName)
	a.store.Each(func(key uint64, value []byte) {
		if path, known := decodeEntry(room, a.owner, value); path != "" {
			f(a.storeKey(key), value, path, known)
		}
	})
}

// get returns the entry with a key. path is "" if there is none.
func (a *keyedFiles) get(key uint64) (path string, known []knownFile) {
	if a.total.count == 0 {
		return "", nil
	}
	return decodeEntry(nil, a.owner, a.store.Get(a.storeKey(key)))
}

// add stores the files of a path, of which at most one is expected. It returns false if another
// path has the same key.
func (a *keyedFiles) add(path string, known []knownFile) bool {
	key := pathKey(path)
	if a.store.Get(a.storeKey(key)) != nil {
		return false
	}
	a.put(key, path, known)
	a.present.add(key, path, known)
	a.countMissing(key, known, 1)
	return true
}

// remove takes out the files that get has returned for a key, and gives them their mark.
func (a *keyedFiles) remove(key uint64, known []knownFile) {
	a.delete(key)
	a.countMissing(key, known, -1)
	look := a.present.remove(key)
	for i := range known {
		if known[i].expected() {
			known[i].look = look
		}
	}
}

func (a *keyedFiles) put(key uint64, path string, known []knownFile) {
	a.buf = appendEntry(a.buf[:0], a.owner, path, known)
	a.store.Put(a.storeKey(key), a.buf)
	a.total.add(key, a.buf)
}

func (a *keyedFiles) delete(key uint64) {
	a.total.remove(key, a.store.Get(a.storeKey(key)))
	a.store.Delete(a.storeKey(key))
}

// clear deletes all entries, for a source that no longer watches.
func (a *keyedFiles) clear() {
	var keys []uint64
	a.each(func(key uint64, _ []byte, _ string, _ []knownFile) { keys = append(keys, key) })
	for _, key := range keys {
		a.store.Delete(a.storeKey(key))
	}
	*a = keyedFiles{}
}

// countMissing updates the index of missing files. change is 1 for a new entry, and -1 for a removed one.
func (a *keyedFiles) countMissing(key uint64, known []knownFile, change int) {
	for i := range known {
		k := &known[i]
		if k.gone == 0 || k.aside || k.inherited && !k.missingObject() {
			continue
		}
		group := a.missing[k.gone]
		group.files += change
		if k.missingObject() {
			group.objects += change
			a.objects += change
		}
		if change > 0 && !k.inherited {
			group.addKey(key)
		}
		a.missing[k.gone] = group
		if group.files == 0 {
			delete(a.missing, k.gone)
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
func (a *keyedFiles) missingSince(wanted func(gone int64) bool) (keys []uint64) {
	for gone, group := range a.missing {
		if wanted(gone) {
			keys = append(keys, group.keys...)
			group.keys = nil
			a.missing[gone] = group
		}
	}
	return keys
}

// addForgotten stores the files of memory.forgotten that are not spilled yet.
func (a *keyedFiles) addForgotten(all []pathFile) {
	for _, f := range all[a.forgotten:] {
		a.put(forgottenKeys+a.dropped+uint64(a.forgotten), f.path, []knownFile{f.knownFile})
		a.forgotten++
	}
}

// dropForgotten is called when the first n files of memory.forgotten are dropped.
func (a *keyedFiles) dropForgotten(n int) {
	for range min(n, a.forgotten) {
		a.delete(forgottenKeys + a.dropped)
		a.dropped++
		a.forgotten--
	}
}
