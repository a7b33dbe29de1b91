package objstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
)

// mountError says why a file system can't write a name only once. It matches ErrOverwrites.
type mountError string

// Error implements error.
func (e mountError) Error() string {
	return string(e) + "; use the bucket itself (gs://, az:// or s3://), or a file system such as NFS"
}

// Is implements the method for errors.Is.
func (mountError) Is(target error) bool { return target == ErrOverwrites }

const errNoLinks mountError = "its file system has neither hard links nor a rename that never replaces a file, " +
	"like gcsfuse, blobfuse, Mountpoint for S3 and some SMB shares"

// bucketMounts are programs that mount a bucket. No probe on one host can show that they are unsafe:
// blobfuse2, for one, accepts RENAME_NOREPLACE, but looks for the name and then overwrites it.
var bucketMounts = []string{"blobfuse", "blobfuse2", "gcsfuse", "geesefs", "goofys", "mountpoint-s3", "rclone", "s3fs"}

// bucketMountIn returns the program that has mounted a bucket as device (major:minor), or "" if
// there is none. mountinfo is the text of /proc/self/mountinfo.
func bucketMountIn(mountinfo, device string) string {
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 3 || len(system) < 2 || mount[2] != device {
			continue
		}
		// A program names itself in the type, or else as the source.
		program, ok := strings.CutPrefix(system[0], "fuse.")
		if system[0] == "fuse" {
			program, ok = system[1], true
		}
		if ok && slices.Contains(bucketMounts, program) {
			return program
		}
	}
	return ""
}

// TempName returns a new name for a file that List does not return and that Sweep removes.
func TempName() string { return tempPrefix + rand.Text() }

// Probe implements Prober.
func (s *FS) Probe(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := probeRoot(s.root.Load(), TempName); err != nil {
		return err
	}
	return s.syncFolder(".")
}

// Touch returns an error if this host can't write durably to the store at uri, or if its folder is
// missing. It leaves nothing behind, and List never returns what it writes.
func Touch(ctx context.Context, uri string) error {
	s, err := OpenShared(uri)
	if err != nil {
		return err
	}
	defer Close(s)
	local, ok := s.(*FS)
	if !ok {
		return Probe(ctx, s)
	}
	err = local.touch()
	if failed, ok := errors.AsType[*fs.PathError](err); ok { // its path is random
		return fmt.Errorf("write to %s: %w", local.path, failed.Err)
	}
	return err
}

// touch writes a file with data, because a full disk still takes the empty files of Probe.
func (s *FS) touch() error {
	root, name := s.root.Load(), TempName()
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(name); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), root.Remove(name))
}

// ProbeFolder returns an error if files can't be published in a folder. The error matches
// ErrOverwrites if the file system is the reason. newName returns names for two empty files, which
// remain if the process dies meanwhile.
func ProbeFolder(path string, newName func() string) error {
	root, err := os.OpenRoot(path)
	if err != nil {
		return err
	}
	defer root.Close()
	return probeRoot(root, newName)
}

func probeRoot(root *os.Root, newName func() string) (err error) {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	if program := bucketMount(dir); program != "" {
		return mountError("it is a bucket mounted with " + program + ", where hosts can overwrite each other's files")
	}
	draft, final := newName(), newName()
	defer func() {
		for _, name := range []string{draft, final} {
			if rerr := root.Remove(name); err == nil && !errors.Is(rerr, fs.ErrNotExist) {
				err = rerr
			}
		}
	}()
	publish := func() error {
		f, err := root.OpenFile(draft, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
		if err := renameNoReplace(dir, draft, final); err != nil {
			return &fs.PathError{Op: "rename", Path: draft, Err: err}
		}
		return nil
	}
	if err := publish(); errors.Is(err, errNoLinks) {
		return errNoLinks
	} else if err != nil {
		return err
	}
	if err := publish(); err == nil {
		return mountError("its file system replaces a file although it is told not to")
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	// The restore guard is replaced, and the metadata of a snapshot is renamed before its deletion.
	if err := root.Rename(draft, final); isUnsupported(err) {
		return mountError(fmt.Sprintf("its file system can't rename files (%v)", errors.Unwrap(err)))
	} else if err != nil {
		return err
	}
	return nil
}

// isUnsupported reports whether err is one of the errors with which file systems refuse a link, a
// rename or a chmod that they do not implement.
func isUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL)
}
