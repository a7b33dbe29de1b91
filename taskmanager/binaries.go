package taskmanager

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/weirpb"
)

// binaryCache keeps job binaries by their SHA-256.
type binaryCache struct {
	dir     string
	mode    os.FileMode  // of the files
	prepare func() error // makes dir if it is missing
	each    sync.Map     // binaryName → *transfer, which prevents concurrent fetches of the same binary
	seen    sync.Map     // path → stamp of the file when its digest was last checked
}

// stamp holds file attributes that change with every modification. Only root can set back a file's
// ctime.
type stamp struct {
	inode, size int64
	ctime       unix.Timespec
}

func stampOf(path string) (s stamp, err error) {
	var st unix.Stat_t
	err = unix.Stat(path, &st)
	return stamp{int64(st.Ino), st.Size, st.Ctim}, err
}

// intact reports whether the binary is in the cache and still has the digest sum. The check is
// needed because jobs run as the same user and could replace the file. Hashing takes 0.1 s, so it
// is skipped if the file is unchanged since the last check.
func (c *binaryCache) intact(path string, sum []byte, progress io.Writer) bool {
	now, err := stampOf(path)
	if err != nil {
		return false
	}
	if last, ok := c.seen.Load(path); !ok || last != now {
		f, err := os.Open(path)
		if err != nil {
			return false
		}
		defer f.Close()
		hash := sha256.New()
		if _, err := io.Copy(io.MultiWriter(hash, progress), f); err != nil || !bytes.Equal(hash.Sum(nil), sum) {
			return false
		}
	}
	t := time.Now()
	// Touch the file, because sweep removes binaries by their age.
	return os.Chmod(path, c.mode) == nil && os.Chtimes(path, t, t) == nil && c.markVerified(path)
}

// markVerified records the stamp of a file whose digest has been checked.
func (c *binaryCache) markVerified(path string) bool {
	s, err := stampOf(path)
	if err == nil {
		c.seen.Store(path, s)
	}
	return err == nil
}

// forgetRemoved drops the stamps of the files that are gone.
func (c *binaryCache) forgetRemoved() {
	for path := range c.seen.Range {
		if missing(path.(string)) {
			c.seen.Delete(path)
		}
	}
}

// fetchPrefix begins the name of a binary while it is fetched.
const fetchPrefix = ".fetch-"

// removeUnfinished removes what a killed TaskManager was fetching. No fetch may have begun.
func (c *binaryCache) removeUnfinished() error {
	entries, err := os.ReadDir(c.dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), fetchPrefix) {
			err = errors.Join(err, os.Remove(filepath.Join(c.dir, e.Name())))
		}
	}
	return err
}

// transfer is a fetch in progress.
type transfer struct {
	done chan struct{}
	err  error // set before done is closed
}

// progress resets a watchdog whenever it is written to.
type progress struct{ *loop.Watchdog }

// Write implements io.Writer.
func (p progress) Write(b []byte) (int, error) {
	p.Reset()
	return len(b), nil
}

// binaryName is the file name of a binary.
func binaryName(sum []byte) string { return hex.EncodeToString(sum) }

// fetch returns the path of the binary. It fetches the binary from the JobManager if it is not in
// the cache. It returns a stallError if the network or the disk makes no progress for timeout.
func (c *binaryCache) fetch(
	ctx context.Context, client weirpb.JobManagerServiceClient, sum []byte, timeout time.Duration,
) (string, error) {
	if len(sum) != sha256.Size {
		return "", fmt.Errorf("digest of %d bytes, want %d", len(sum), sha256.Size)
	}
	own := &transfer{done: make(chan struct{})}
	for {
		v, busy := c.each.LoadOrStore(binaryName(sum), own)
		if !busy {
			break
		}
		other := v.(*transfer)
		<-other.done
		if errors.As(other.err, new(stallError)) {
			return "", other.err
		}
	}
	defer close(own.done)
	defer c.each.Delete(binaryName(sum))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	path := filepath.Join(c.dir, binaryName(sum))
	result := make(chan error, 2)
	p := progress{loop.NewWatchdog(timeout, func() { result <- stallError(timeout) })}
	defer p.Stop()
	go func() { result <- c.download(ctx, client, sum, path, p) }() // a call to a hung disk can't be cancelled
	own.err = <-result
	return path, own.err
}

// download stores the binary at path, unless it is there.
func (c *binaryCache) download(
	ctx context.Context, client weirpb.JobManagerServiceClient, sum []byte, path string, p progress,
) error {
	if err := c.prepare(); err != nil {
		return err
	}
	if c.intact(path, sum, p) {
		return nil
	}
	stream, err := client.FetchObject(ctx, &weirpb.FetchObjectRequest{Sha256: sum})
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(c.dir, fetchPrefix)
	if err != nil {
		return err
	}
	hash := sha256.New()
	err = receive(stream, io.MultiWriter(f, hash, p))
	if err == nil && !bytes.Equal(hash.Sum(nil), sum) {
		err = fmt.Errorf("content has digest %x", hash.Sum(nil))
	}
	if err = errors.Join(err, f.Chmod(c.mode), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	c.markVerified(path)
	return nil
}

// fetchAhead fetches a binary before a worker needs it. If that fails it is only logged:
// startWorker tries again and reports the error.
func (t *TaskManager) fetchAhead(sum []byte) {
	if !t.cfg.Launcher.NeedsBinary() {
		return
	}
	client, timeout := t.session.client, t.stallTimeout()
	t.loop.Go("fetch binary ahead", func(ctx context.Context) event {
		_, err := t.binaries.fetch(ctx, client, sum, timeout)
		return func(*TaskManager) {
			if err != nil {
				t.log.Info("a binary was not fetched ahead", "binary", binaryName(sum), "cause", err)
			}
		}
	})
}

func receive(stream interface {
	Recv() (*weirpb.ObjectChunk, error)
}, to io.Writer) error {
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := to.Write(m.Data); err != nil {
			return err
		}
	}
}
