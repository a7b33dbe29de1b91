package hdfs

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path"
	"strings"
	"syscall"

	"github.com/weirstream/weir/statebackend/objstore"
)

// draft is the data of an object that is not visible yet: a file in a folder that contains only
// this file, beside the object's final place. Both names are never used again.
type draft struct {
	folder string // {folder of the object}/.draft-{mark}
	mark   string // name of the file in it
}

// draftPrefix is the beginning of the names of drafts' folders.
const draftPrefix = ".draft-"

// newDraft returns a draft with a new mark, which begins with prefix. It creates no file.
func newDraft(target, prefix string) draft {
	mark := prefix + rand.Text()
	return draft{path.Join(path.Dir(target), draftPrefix+mark), mark}
}

// ours reports whether a folder with this name belongs to an unfinished object.
func ours(name string) bool {
	return strings.HasPrefix(name, draftPrefix) || strings.HasPrefix(name, ".guard-")
}

func (d draft) file() string { return path.Join(d.folder, d.mark) }

// guardOf returns the path of the guard for target: a folder name that only one draft at a time can
// have.
func guardOf(target string) string {
	return path.Join(path.Dir(target), ".guard-"+path.Base(target))
}

var errGone = errors.New("the written data is missing: its folder was removed")

// publish moves a draft to target. If target exists, it returns ErrExists.
//
// Nothing is replaced: data leaves the guard only to the target, or through its owner. If a process
// sees data in the guard, then sees no target, and then can move that data to the target, no other
// target was created in between, whatever else has happened. With WebHDFS the NameNode itself
// refuses to replace a file. The guard is for processes that can only use RPC, and for those of
// older releases.
func (c *Client) publish(ctx context.Context, system files, d draft, target string) error {
	guard := guardOf(target)
	for {
		if err := c.free(ctx, system, target); err != nil {
			return err
		}
		err := c.retry(ctx, func() error { return system.rename(ctx, d.folder, guard) })
		if err == nil || errors.Is(err, fs.ErrNotExist) { // already renamed by an attempt whose response was lost
			break
		}
		if !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
		if err := c.help(ctx, system, guard, target); err != nil {
			return err
		}
	}
	moved, err := c.move(ctx, system, guard, d.mark, target)
	if err == nil && !moved {
		if err = c.free(ctx, system, target); errors.Is(err, objstore.ErrExists) {
			err = nil // another process has moved the data in help
		} else if err == nil {
			err = errGone
		}
	}
	// If these files can't be removed, they only remain as garbage. Another process may have the
	// guard by now.
	if errors.Is(err, objstore.ErrExists) {
		_ = system.remove(ctx, path.Join(guard, d.mark), false)
	}
	_ = system.remove(ctx, guard, false)
	return err
}

// help completes the publication that the owner of the guard has begun, because the owner may have
// died.
func (c *Client) help(ctx context.Context, system files, guard, target string) error {
	found, err := system.list(ctx, guard)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, f := range found {
		if _, err := c.move(ctx, system, guard, f.name, target); err != nil {
			return err
		}
	}
	return nil
}

// free returns ErrExists if target exists.
func (c *Client) free(ctx context.Context, system files, target string) error {
	err := c.retry(ctx, func() error { _, err := system.stat(ctx, target); return err })
	switch {
	case err == nil:
		return objstore.ErrExists
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// move moves data from the guard to target. It returns ErrExists if target exists, and false if the
// data is no longer in the guard.
func (c *Client) move(ctx context.Context, system files, guard, mark, target string) (moved bool, err error) {
	data := path.Join(guard, mark)
	err = c.retry(ctx, func() error { return system.publish(ctx, data, target) })
	if errors.Is(err, fs.ErrExist) {
		if _, serr := system.stat(ctx, data); errors.Is(serr, fs.ErrNotExist) {
			return false, nil
		}
		return false, objstore.ErrExists
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
