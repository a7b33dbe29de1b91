package worker

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Settings of package internal/cluster/config.
const (
	keyStorage  = "execution.checkpointing.storage"
	keyMaxState = "execution.checkpointing.jobmanager-storage.max-state-size"
)

// openStore opens the job's checkpoint folder, or returns an inlineOnly for the storage type
// jobmanager. It does not create the folder: the JobManager has done that, so a missing folder
// means that this host has not mounted the file system. In a new, empty folder, existing
// checkpoints would seem lost, and other hosts would not find new ones.
func (w *Worker) openStore(d *weirpb.Deploy) (objstore.Store, error) {
	if settingsOf(w.start.Config)[keyStorage] == "jobmanager" {
		return &inlineOnly{url: "jobmanager:" + d.CheckpointDir, maxBytes: int64(d.InlineLimit)}, nil
	}
	store, err := objstore.OpenShared(d.CheckpointDir)
	// This host may have mounted the folder in another way than the JobManager's. Other errors of the
	// probe may pass, so they are left to the checkpoints.
	if local, ok := store.(*objstore.FS); ok && err == nil {
		if err := objstore.ProbeFolder(local.Path(), objstore.TempName); errors.Is(err, objstore.ErrOverwrites) {
			return nil, errors.Join(fmt.Errorf("%s: %w", local.Path(), err), local.Close())
		}
	}
	return store, err
}

// inlineOnly is the store of a job whose state is sent inside the checkpoint acks. It stores
// nothing: a run that is passed to it was too large for an ack, so it returns an error with the
// run's size.
type inlineOnly struct {
	url      string
	maxBytes int64 // limit on an operator's state in one subtask
	uid      string
	subtask  int
}

// of returns a copy of the store whose errors name one operator and subtask.
func (s *inlineOnly) of(uid string, subtask int) *inlineOnly {
	return &inlineOnly{s.url, s.maxBytes, uid, subtask}
}

var errInlineOnly = errors.New("storage jobmanager keeps no files; set " + keyStorage + " to filesystem")

// URL implements objstore.Store.
func (s *inlineOnly) URL() string { return s.url }

// Create implements objstore.Store.
func (s *inlineOnly) Create(_ context.Context, name string) (objstore.Writer, error) {
	return nil, operator.Fatal(fmt.Errorf("write %s: %w", name, errInlineOnly))
}

// ImportFile implements objstore.Importer. f is a run over the limit.
func (s *inlineOnly) ImportFile(_ context.Context, f objstore.LocalFile, name string) error {
	info, err := os.Stat(f.Path)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return fmt.Errorf("state of operator %q takes %d bytes in subtask %d, and with storage jobmanager at most %d; "+
		"set %s to filesystem, or raise %s",
		s.uid, info.Size(), s.subtask, s.maxBytes, keyStorage, keyMaxState)
}

// Open implements objstore.Store.
func (s *inlineOnly) Open(_ context.Context, name string) (objstore.Reader, error) {
	return nil, fmt.Errorf("read %s: %w: %w", name, objstore.ErrNotFound, errInlineOnly)
}

// Delete implements objstore.Store.
func (s *inlineOnly) Delete(context.Context, ...string) error { return nil }

// List implements objstore.Store.
func (s *inlineOnly) List(context.Context, string) iter.Seq2[objstore.Info, error] {
	return func(func(objstore.Info, error) bool) {}
}
