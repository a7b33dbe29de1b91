package yarn

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/statebackend/objstore"
)

// sources are the locations of the files that YARN copies to containers.
type sources struct{ program, jobManager, taskManager, keytab string }

func (c *Cluster) files() (objstore.Store, error) {
	return c.client.hdfs.Open(objstore.Join(c.folder(), "files"))
}

// upload stores the files for the containers in HDFS. Each name includes the digest of the content,
// so a start never replaces a file that a running service uses.
func (c *Cluster) upload(ctx context.Context, s *Spec) (at sources, err error) {
	if err := c.client.hdfs.MakePrivate(ctx, c.folder()); err != nil {
		return at, fmt.Errorf("the cluster needs a folder in the home folder of %s in HDFS: %w", c.user, err)
	}
	store, err := c.files()
	jobManager, err1 := archive(s.JobManager.Files)
	taskManager, err2 := archive(s.TaskManager.Files)
	if err = errors.Join(err, err1, err2); err != nil {
		return at, err
	}
	for _, f := range []struct {
		name     string
		content  []byte
		location *string
	}{
		{"weir", s.Program, &at.program}, {"jobmanager.zip", jobManager, &at.jobManager},
		{"taskmanager.zip", taskManager, &at.taskManager}, {"keytab", s.Keytab, &at.keytab},
	} {
		if f.content == nil {
			continue
		}
		name := fmt.Sprintf("%.12x-%s", sha256.Sum256(f.content), f.name)
		r, err := store.Open(ctx, name)
		if err == nil {
			err = r.Close()
		} else if errors.Is(err, objstore.ErrNotFound) {
			err = objstore.Put(ctx, store, name, bytes.NewReader(f.content))
		}
		if err != nil && !errors.Is(err, objstore.ErrExists) {
			return at, fmt.Errorf("upload to %s: %w", store.URL(), err)
		}
		*f.location = objstore.Join(store.URL(), name)
	}
	return at, nil
}

// archive returns a reproducible ZIP file: its bytes depend only on the names and contents of
// files.
func archive(files map[string][]byte) ([]byte, error) {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate}
		header.SetMode(0o600)
		w, err := z.CreateHeader(header)
		if err == nil {
			_, err = w.Write(files[name])
		}
		if err != nil {
			return nil, err
		}
	}
	err := z.Close()
	return b.Bytes(), err
}

func (c *Cluster) deleteFiles(ctx context.Context) error {
	store, err := c.files()
	if err != nil {
		return err
	}
	for f, err := range store.List(ctx, "") {
		if err == nil {
			err = store.Delete(ctx, f.Name)
		}
		if err != nil {
			return fmt.Errorf("the cluster is stopped, but its keys are still in %s: %w", store.URL(), err)
		}
	}
	return nil
}
