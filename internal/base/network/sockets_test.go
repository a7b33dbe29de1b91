package network

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestFolder checks that sockets fit with any length of the data folder's path, those of a killed
// process are removed, and Close leaves nothing behind.
func TestFolder(t *testing.T) {
	temp, err := os.MkdirTemp("", "w")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(temp) })
	t.Setenv("TMPDIR", filepath.Join(temp, "tmp"))
	if err := os.Mkdir(filepath.Join(temp, "tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, data := range []string{filepath.Join(temp, "short"), filepath.Join(temp, strings.Repeat("long", 30))} {
		var last *SocketFolder
		for range 3 {
			f, err := OpenSocketFolder(data)
			if err != nil {
				t.Fatal(err)
			}
			l, err := net.Listen("unix", filepath.Join(f.Path, "w18446744073709551615"))
			if err != nil {
				t.Fatal(err)
			}
			l.(*net.UnixListener).SetUnlinkOnClose(false) // as after a kill
			l.Close()
			if last != nil && last.Path != f.Path {
				if _, err := os.Stat(last.Path); err == nil {
					t.Errorf("%s of a killed process remains", last.Path)
				}
			}
			last = f
		}
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
			t.Errorf("left in the data folder: %v (%v)", left, err)
		}
	}
	if left, err := os.ReadDir(filepath.Join(temp, "tmp")); err != nil || len(left) > 0 {
		t.Errorf("left in the temporary folder: %v (%v)", left, err)
	}
}

// TestNowhere checks that the error names the remedy if no folder has a path short enough for
// sockets.
func TestNowhere(t *testing.T) {
	long := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	if err := os.Mkdir(long, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", long)
	if f, err := OpenSocketFolder(filepath.Join(long, "data")); err == nil ||
		!strings.Contains(err.Error(), "set TMPDIR") {
		t.Errorf("%v, %v", f, err)
	}
}

// TestNotOurs checks that a symbolic link that Weir has not created is removed, but its target is
// not.
func TestNotOurs(t *testing.T) {
	data, other := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(other, "precious"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(other, filepath.Join(data, "sockets")); err != nil {
		t.Fatal(err)
	}
	f, err := OpenSocketFolder(data)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := os.Stat(filepath.Join(other, "precious")); err != nil {
		t.Error(err)
	}
}
