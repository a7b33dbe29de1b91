package localcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/network"
)

// TestRemoveSockets uses a data folder whose path is too long for sockets.
func TestRemoveSockets(t *testing.T) {
	dir := t.TempDir()
	sockets, err := network.OpenSocketFolder(filepath.Join(dir, strings.Repeat("long", 20), "etcd"))
	if err != nil {
		t.Fatal(err)
	}
	if err := RemoveSockets(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(sockets.Path); err == nil {
		t.Errorf("%s is left", sockets.Path)
	}
}
