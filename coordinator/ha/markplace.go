package ha

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirstream/weir/internal/exit"
	"github.com/weirstream/weir/statebackend/objstore"
)

// markPlace is where a mark lies.
type markPlace interface {
	String() string
	read() ([]byte, error) // fs.ErrNotExist: there is none
	write([]byte) error    // replaces it as a whole
	// forgotten: an operator has put the mark aside. remember removes the sign of it.
	forgotten() bool
	remember() error
	putAside() error // also if there is none
	forget() string  // the command that does the same
}

const markPrefix = "mark-"

func placeOf(dir, clusterID string) markPlace {
	name := markPrefix + url.PathEscape(clusterID)
	if objstore.IsLocal(dir) {
		return markInFile(filepath.Join(dir, name+".json"))
	}
	at := objstore.Join(dir, strings.ReplaceAll(name, "%", "="))
	store, err := objstore.Parse(at)
	return &markInObjects{at, store, err}
}

// markInFile is a mark in a file system.
type markInFile string

func (f markInFile) String() string        { return string(f) }
func (f markInFile) read() ([]byte, error) { return os.ReadFile(string(f)) }
func (f markInFile) forget() string        { return "mv " + exit.Quote(string(f), string(f)+forgotten) }

func (f markInFile) putAside() error {
	if err := os.Rename(string(f), string(f)+forgotten); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(string(f)+forgotten, nil, 0o600)
}

func (f markInFile) forgotten() bool {
	_, err := os.Stat(string(f) + forgotten)
	return err == nil
}

func (f markInFile) remember() error {
	if err := os.Remove(string(f) + forgotten); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f markInFile) write(b []byte) error {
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

// markInObjects is a mark in an object store, where nothing is replaced: each is an object, named
// by its number, and the highest counts.
type markInObjects struct {
	at    string
	store objstore.Store
	err   error // why there is no store
}

const (
	longest = 64 << 10 // bytes of a mark
	rereads = 10       // of a mark that is replaced again and again
	aside   = "forgotten"
)

func (o *markInObjects) String() string { return o.at }
func (o *markInObjects) forget() string {
	return "put an object, whatever is in it, at " + objstore.Join(o.at, aside)
}

// newest is the number of the mark that counts, 0 if there is none, and the names of all.
func (o *markInObjects) newest() (number int, names []string, err error) {
	if o.err != nil {
		return 0, nil, o.err
	}
	for info, err := range o.store.List(context.Background(), "") {
		if err != nil {
			return 0, nil, err
		}
		n := 0
		if _, err := fmt.Sscanf(info.Name, "%016d.json", &n); err != nil && info.Name != aside {
			continue
		}
		number, names = max(number, n), append(names, info.Name)
	}
	return number, names, nil
}

func nameOf(number int) string { return fmt.Sprintf("%016d.json", number) }

func (o *markInObjects) read() (b []byte, err error) {
	for range rereads {
		n, names, lerr := o.newest()
		if lerr != nil {
			return nil, lerr
		}
		if n == 0 || len(names) > 0 && o.forgotten() {
			return nil, fs.ErrNotExist
		}
		if b, err = objstore.Get(context.Background(), o.store, nameOf(n), longest); !errors.Is(err, objstore.ErrNotFound) {
			return b, err
		}
	}
	return nil, err
}

func (o *markInObjects) write(b []byte) error {
	n, old, err := o.newest()
	if err != nil {
		return err
	}
	ctx := context.Background()
	if err := objstore.Put(ctx, o.store, nameOf(n+1), strings.NewReader(string(b))); err != nil {
		return err // with ErrExists another JobManager has written it in this moment
	}
	var marks []string
	for _, name := range old {
		if name != aside {
			marks = append(marks, name)
		}
	}
	return o.store.Delete(ctx, marks...)
}

func (o *markInObjects) putAside() error {
	if o.err != nil {
		return o.err
	}
	err := objstore.Put(context.Background(), o.store, aside, strings.NewReader(""))
	if errors.Is(err, objstore.ErrExists) {
		return nil
	}
	return err
}

func (o *markInObjects) forgotten() bool {
	if o.err != nil {
		return false
	}
	r, err := o.store.Open(context.Background(), aside)
	return err == nil && r.Close() == nil
}

func (o *markInObjects) remember() error {
	if o.err != nil {
		return o.err
	}
	return o.store.Delete(context.Background(), aside)
}
