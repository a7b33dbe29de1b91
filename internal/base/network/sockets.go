package network

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const (
	// longest is the maximum length of a folder's path, in bytes. It leaves room for the names of
	// sockets ("w" and a worker's id of up to 20 digits).
	longest = 80
	// prefix is the beginning of the names of temporary folders for sockets.
	prefix = "weir-sockets-"
)

// SocketFolder is a folder for the unix sockets of a process. The path of a socket has at most 107
// bytes. If the path of the data folder is too long, the sockets are in a temporary folder, and the
// data folder has a link to it. So after a kill the next process finds and removes them.
type SocketFolder struct {
	Path string // path of the folder, which is empty at first
	own  string // "sockets" in the data folder: Path, or a link to it
}

// OpenSocketFolder creates the folder for the sockets of the process that owns the data folder, and
// removes that of the previous process. The caller must hold the exclusive lock of the data folder.
func OpenSocketFolder(data string) (*SocketFolder, error) {
	own, err := filepath.Abs(filepath.Join(data, "sockets"))
	if err != nil {
		return nil, fmt.Errorf("find folder for sockets: %w", err)
	}
	f := &SocketFolder{Path: own, own: own}
	if err := f.Close(); err != nil {
		return nil, fmt.Errorf("remove sockets of an earlier process: %w", err)
	}
	if len(own) <= longest {
		if err := os.MkdirAll(own, 0o700); err != nil {
			return nil, fmt.Errorf("make folder for sockets: %w", err)
		}
		return f, nil
	}
	if err := os.MkdirAll(data, 0o700); err != nil {
		return nil, fmt.Errorf("make data folder: %w", err)
	}
	if f.Path, err = os.MkdirTemp("", prefix); err != nil {
		return nil, fmt.Errorf("make folder for sockets: %w", err)
	}
	if len(f.Path) > longest {
		return nil, errors.Join(fmt.Errorf("neither %s nor %s can be used for unix sockets: "+
			"their paths are longer than %d bytes; set TMPDIR to a short one",
			data, os.TempDir(), longest), os.Remove(f.Path))
	}
	if err := os.Symlink(f.Path, own); err != nil {
		return nil, errors.Join(fmt.Errorf("link folder for sockets: %w", err), os.Remove(f.Path))
	}
	return f, nil
}

// Restore makes the folder, and the link to it, again if they have been deleted. The data folder
// must exist.
func (f *SocketFolder) Restore() error {
	if err := os.MkdirAll(f.Path, 0o700); err != nil {
		return fmt.Errorf("make folder for sockets: %w", err)
	}
	if f.Path == f.own {
		return nil
	}
	if err := os.Symlink(f.Path, f.own); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("link folder for sockets: %w", err)
	}
	return nil
}

// Close removes the folder with the sockets in it.
func (f *SocketFolder) Close() error {
	target, err := os.Readlink(f.own)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && strings.HasPrefix(filepath.Base(target), prefix):
		if err := os.RemoveAll(target); err != nil {
			return err
		}
	}
	return os.RemoveAll(f.own) // removes a link, not its target
}
