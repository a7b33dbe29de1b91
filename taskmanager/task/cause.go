package task

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// CauseOf returns the facts about err that the daemons act on. It never returns nil. localDirs are
// the worker's folders on the TaskManager's disk.
func CauseOf(err error, localDirs []string) *weirpb.Cause {
	c := &weirpb.Cause{Suspects: statebackend.SuspectsOf(err), LostDeletes: errors.Is(err, advice.ErrLostDeletes)}
	addDiskErrors(c, err, localDirs)
	if peer, ok := errors.AsType[*exchange.PeerError](err); ok {
		c.PeerWorker, _ = strconv.ParseUint(peer.Worker, 10, 64) // a worker's name is its id
		c.PeerSilent = peer.Silent
	}
	return c
}

// addDiskErrors adds the errors of files in localDirs to c. A full disk under the checkpoint folder
// or a sink does not count, since another TaskManager would fail too.
func addDiskErrors(c *weirpb.Cause, err error, localDirs []string) {
	var file string
	switch e := err.(type) {
	case *os.PathError:
		file = e.Path
	case *os.LinkError:
		file = e.New
	case interface{ Unwrap() error }:
		addDiskErrors(c, e.Unwrap(), localDirs)
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			addDiskErrors(c, cause, localDirs)
		}
	}
	for _, dir := range localDirs {
		if strings.HasPrefix(file+"/", filepath.Clean(dir)+"/") {
			c.DiskFailed = true
			c.DiskFull = c.DiskFull || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
		}
	}
}
