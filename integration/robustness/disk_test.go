//go:build cluster && servers

package robustness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/app/localcluster"
)

// errUnshare is the result of unshareMounts. If it is nil, the thread that starts all processes
// (see localcluster.OnForkThread) has a private mount namespace, which the processes inherit. The kernel
// removes the namespace when its last process exits, so a killed test leaves no mounts behind.
var errUnshare error

// unshareMounts moves the calling thread into a private mount namespace. It must be called through
// localcluster.OnForkThread.
func unshareMounts() error {
	if os.Getuid() != 0 {
		return errors.New("only root can mount a file system")
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	return nil
}

// disk is a small loop-mounted file system that a test can fill, freeze or break.
type disk struct{ dir string }

// newDisk mounts an ext4 file system of size MiB at dir. If that is not possible, it logs the
// reason and returns nil.
func newDisk(t testing.TB, dir string, size int) *disk {
	t.Helper()
	image := dir + ".image"
	err := errUnshare
	if err == nil {
		err = localcluster.OnForkThread(func() error { return os.Mkdir(dir, 0o700) })
	}
	if err == nil {
		err = os.WriteFile(image, nil, 0o600)
	}
	if err == nil {
		err = os.Truncate(image, int64(size)<<20)
	}
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-m", "0", image}, {"mount", "-o", "loop", image, dir}} {
		if err == nil {
			err = runTool(args...)
		}
	}
	if err != nil {
		t.Logf("cannot mount a file system, so disk faults are skipped: %v", err)
		return nil
	}
	t.Cleanup(func() {
		if err := errors.Join(runTool("umount", "--lazy", dir), os.Remove(image)); err != nil {
			t.Error(err)
		}
	})
	return &disk{dir}
}

// runTool runs a command in the mount namespace of the processes under test.
func runTool(args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	output, err := os.CreateTemp(harness.Scratch, "said")
	if err != nil {
		return err
	}
	defer os.Remove(output.Name())
	defer output.Close()
	cmd.Stdout, cmd.Stderr = output, output
	if err := localcluster.OnForkThread(cmd.Start); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		text, _ := os.ReadFile(output.Name()) // the output only adds detail to err
		return fmt.Errorf("%v: %w: %s", args, err, text)
	}
	return nil
}

// fill takes up all free space on the disk with a junk file, which empty removes. Weir frees space
// whenever it deletes files, so call fill repeatedly to keep the disk full. Both fill and empty
// must be called through localcluster.OnForkThread.
func (d *disk) fill() error {
	f, err := os.OpenFile(filepath.Join(d.dir, "junk"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for piece := 1 << 20; piece > 0; piece /= 2 {
		for err == nil {
			_, err = io.CopyN(f, zeros{}, int64(piece))
		}
		if !errors.Is(err, syscall.ENOSPC) {
			return fmt.Errorf("fill the disk: %w", err)
		}
		err = nil
	}
	return nil
}

func (d *disk) empty() error { return os.Remove(filepath.Join(d.dir, "junk")) }

type zeros struct{}

// Read implements io.Reader.
func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// fail simulates a broken disk: all further operations on it fail with EIO.
func (d *disk) fail() error {
	return localcluster.OnForkThread(func() error {
		f, err := os.Open(d.dir)
		if err != nil {
			return err
		}
		defer f.Close()
		const shutdown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
		return unix.IoctlSetPointerInt(int(f.Fd()), shutdown, withoutFlush)
	})
}

// freeze blocks all writes to the disk for the given duration, like a network file system whose
// server is unavailable. A process that is blocked in such a write cannot even be killed. A shell
// in a separate session therefore unfreezes the disk, which works even if the test dies.
func (d *disk) freeze(duration time.Duration) error {
	seconds := strconv.FormatFloat(duration.Seconds(), 'f', 3, 64)
	cmd := exec.Command("sh", "-c", `fsfreeze --freeze "$0" && { sleep "$1"; fsfreeze --unfreeze "$0"; }`, d.dir, seconds)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := localcluster.OnForkThread(cmd.Start); err != nil {
		return err
	}
	return cmd.Wait()
}
