package ha

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/statebackend/objstore"
)

// guardLocation stores a restore guard, in a file system or in an object store.
type guardLocation interface {
	String() string
	read() ([]byte, error) // returns fs.ErrNotExist if there is no guard
	write([]byte) error    // replaces the guard atomically
	// invalidate drops what earlier calls have learned, so that the next one searches for the guard.
	invalidate()
	// isForgotten reports whether an administrator has set the guard aside.
	isForgotten() bool
	// clearForgotten removes the file or object that makes isForgotten true.
	clearForgotten() error
	// setAside makes isForgotten true, even if there is no guard.
	setAside() error
	// forgetHint returns the instruction with which an administrator sets the guard aside by
	// hand.
	forgetHint() string
}

const guardPrefix = "mark-"

// locateGuard returns the location of a cluster's guard in dir, which is a path or a URL.
func locateGuard(dir, clusterID string) guardLocation {
	name := guardPrefix + url.PathEscape(clusterID)
	if objstore.IsLocal(dir) {
		return guardFile(filepath.Join(dir, name+".json"))
	}
	at := objstore.Join(dir, strings.ReplaceAll(name, "%", "="))
	store, err := objstore.Parse(at)
	return &guardObjects{at: at, store: store, err: err}
}

// guardFile is the path of a guard in a file system.
type guardFile string

func (f guardFile) String() string        { return string(f) }
func (f guardFile) read() ([]byte, error) { return os.ReadFile(string(f)) }
func (f guardFile) invalidate()           {}
func (f guardFile) forgetHint() string {
	return advice.AcceptOlderMetadata(string(f), string(f)+forgottenSuffix).String()
}

func (f guardFile) setAside() error {
	if err := os.Rename(string(f), string(f)+forgottenSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(string(f)+forgottenSuffix, nil, 0o600)
}

func (f guardFile) isForgotten() bool {
	_, err := os.Stat(string(f) + forgottenSuffix)
	return err == nil
}

func (f guardFile) clearForgotten() error {
	if err := os.Remove(string(f) + forgottenSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f guardFile) write(b []byte) error {
	dir := filepath.Dir(string(f))
	tmp, err := os.CreateTemp(dir, ".mark-*")
	if err != nil {
		return err
	}
	_, err = tmp.Write(b)
	err = errors.Join(err, tmp.Sync(), tmp.Close())
	if err == nil {
		err = os.Rename(tmp.Name(), string(f))
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return syncFolder(dir)
}

func syncFolder(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// guardObjects is a guard in an object store. Objects can't be replaced, so each write creates an
// object with the next number, and the highest number is current. Periodic calls don't list the
// objects, because each write leaves a delete marker in a versioned bucket: they look for the
// successor of the object that they know.
//
// A search lists only the last blocks of the Index. Weir 0.1 may have continued beyond them, and a
// late write may have put an old object into them. So the index is used only while it is sealed:
//
//	0000000000000000.json  the seal, a random id; each write of Weir 0.1 deletes it as an old guard
//	index/seals/{id}       written once the index covers a listing that was made after the seal
type guardObjects struct {
	at    string
	store objstore.Store
	err   error // the error from opening store; every method fails with it

	mu    sync.Mutex
	known uint64   // number of the newest known object; 0 if a listing is needed
	names []string // the known objects, which the next write deletes
	polls int      // calls of newest since the last listing
	added uint64   // the last block that this process has added to the Index
	// unsealed is set if the last search found no valid seal, so that the next write has to seal.
	unsealed bool
}

const (
	maxGuardBytes   = 64 << 10
	maxRereads      = 10 // how often read retries if the guard is replaced meanwhile
	guardWidth      = 16 // digits of the number in a name
	forgottenObject = "forgotten"
	sealObject      = "0000000000000000.json"
	indexSeals      = "index/seals/"
	// maxPolls makes a JobManager list about once an hour. Without a listing, it would stay with an
	// old object that a late write has recreated.
	maxPolls = 360
)

func (o *guardObjects) String() string { return o.at }
func (o *guardObjects) forgetHint() string {
	return advice.AcceptOlderMetadata("", "").Loss + "; to accept that, put an object, whatever is in it, at " + objstore.Join(o.at, forgottenObject)
}

// newest sets o.known to the number of the current guard object, or to 0 if there is none. If it
// does not list, that object may have been deleted. The caller must hold mu.
func (o *guardObjects) newest(ctx context.Context) error {
	if o.err != nil {
		return o.err
	}
	if o.polls++; o.known == 0 || o.polls > maxPolls {
		if err := o.search(ctx); err != nil {
			o.known = 0
			return err
		}
	}
	for o.known > 0 {
		if ok, err := Exists(ctx, o.store, guardObjectName(o.known+1)); !ok || err != nil {
			return err
		}
		o.known++
		o.names = append(o.names, guardObjectName(o.known))
	}
	return nil
}

// search sets o.known and o.names from a listing. If the index is sealed, it tries the last two
// blocks first.
func (o *guardObjects) search(ctx context.Context) error {
	if !HasDeleteMarkers(o.at) {
		return o.list(ctx, "")
	}
	sealed, err := o.isSealed(ctx)
	if err != nil {
		return err
	}
	if o.unsealed = !sealed; o.unsealed {
		return o.list(ctx, "")
	}
	last, err := DefaultIndex.Last(ctx, o.store)
	if err != nil {
		return err
	}
	return o.list(ctx, DefaultIndex.Prefix(last, guardWidth), DefaultIndex.Prefix(max(last, 1)-1, guardWidth), "")
}

// isSealed reports whether Weir 0.1 has not replaced the guard since the index was last complete.
func (o *guardObjects) isSealed(ctx context.Context) (bool, error) {
	id, err := objstore.Get(ctx, o.store, sealObject, maxGuardBytes)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return Exists(ctx, o.store, indexSeals+string(id))
}

// seal completes the index and seals it. The seal is written before the listing and confirmed after
// it, so a seal that arrives late is not valid.
func (o *guardObjects) seal(ctx context.Context) error {
	if err := putIfAbsent(ctx, o.store, sealObject, rand.Text()); err != nil {
		return err
	}
	id, err := objstore.Get(ctx, o.store, sealObject, maxGuardBytes)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil // Weir 0.1 has just written, so the next write tries again
	} else if err != nil {
		return err
	}
	if err := o.list(ctx, ""); err != nil {
		return err
	}
	// A write of Weir 0.1 that began before the seal may still create the next object.
	if err := DefaultIndex.Add(ctx, o.store, DefaultIndex.Block(o.known+1)); err != nil {
		return err
	}
	err = putIfAbsent(ctx, o.store, indexSeals+string(id), "")
	o.unsealed = err != nil
	return err
}

// list sets o.known and o.names from the first of the prefixes that has a guard object.
func (o *guardObjects) list(ctx context.Context, prefixes ...string) error {
	o.known, o.names, o.polls = 0, nil, 0
	for _, prefix := range slices.Compact(prefixes) {
		for info, err := range o.store.List(ctx, prefix) {
			if err != nil {
				o.known = 0
				return err
			}
			var n uint64
			if _, err := fmt.Sscanf(info.Name, "%d.json", &n); err == nil && n > 0 {
				o.known, o.names = max(o.known, n), append(o.names, info.Name)
			}
		}
		if o.known > 0 {
			break
		}
	}
	return nil
}

func guardObjectName(number uint64) string { return fmt.Sprintf("%0*d.json", guardWidth, number) }

func (o *guardObjects) invalidate() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.known = 0
}

func (o *guardObjects) read() (b []byte, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ctx := context.Background()
	for try := range maxRereads {
		if err := o.newest(ctx); err != nil {
			return nil, err
		}
		if o.known == 0 || o.isForgotten() {
			o.known = 0
			return nil, fs.ErrNotExist
		}
		b, err = objstore.Get(ctx, o.store, guardObjectName(o.known), maxGuardBytes)
		if !errors.Is(err, objstore.ErrNotFound) {
			return b, err
		}
		// A standby reads as often as the leader writes, so it is sometimes two objects behind.
		if o.known += 2; try > 0 {
			o.known = 0
		} else {
			o.names = append(o.names, guardObjectName(o.known))
		}
	}
	return nil, err
}

// write creates the successor of the object that was read last, or of the current one after
// invalidate.
func (o *guardObjects) write(b []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	ctx := context.Background()
	if o.known == 0 {
		if err := o.newest(ctx); err != nil {
			return err
		}
	}
	n := o.known + 1
	o.known = 0 // after an error, a listing has to show what is there
	if block := DefaultIndex.Block(n); block != o.added && HasDeleteMarkers(o.at) {
		if err := DefaultIndex.Add(ctx, o.store, block); err != nil {
			return err
		}
		o.added = block
	}
	if err := objstore.Put(ctx, o.store, guardObjectName(n), bytes.NewReader(b)); err != nil {
		return err // ErrExists means that another JobManager wrote concurrently
	}
	if err := o.store.Delete(ctx, o.names...); err != nil {
		return err
	}
	o.known, o.names = n, []string{guardObjectName(n)}
	if o.unsealed {
		return o.seal(ctx)
	}
	return nil
}

func (o *guardObjects) setAside() error {
	if o.err != nil {
		return o.err
	}
	return putIfAbsent(context.Background(), o.store, forgottenObject, "")
}

func (o *guardObjects) isForgotten() bool {
	if o.err != nil {
		return false
	}
	r, err := o.store.Open(context.Background(), forgottenObject)
	return err == nil && r.Close() == nil
}

func (o *guardObjects) clearForgotten() error {
	if o.err != nil {
		return o.err
	}
	return o.store.Delete(context.Background(), forgottenObject)
}
