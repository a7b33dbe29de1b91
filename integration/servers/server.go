package servers

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/base/network"
)

// tagged reports whether the build has the tag servers or deploy. Without one, no server may start.
var tagged bool

// process is a running server process.
type process struct {
	t      testing.TB
	name   string
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// startProcess starts a process in dir and appends its output to the file name.log there. The
// process is killed when the test ends.
func startProcess(t testing.TB, dir, name string, environ []string, command string, args ...string) *process {
	t.Helper()
	if !tagged {
		t.Fatalf("%s starts %s, so its file needs the build tag servers or deploy", t.Name(), name)
	}
	p := &process{t: t, name: name, log: filepath.Join(dir, name+".log"), exited: make(chan struct{})}
	out, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	p.cmd = exec.Command(command, args...)
	p.cmd.Dir, p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = dir, append(os.Environ(), environ...), out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		// Pdeathsig fires when the thread that forked ends, and Go may end idle threads. Locking
		// keeps this thread alive as long as the process.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := p.cmd.Start()
		if started <- err; err == nil {
			_ = p.cmd.Wait() // the log shows why it ended
		}
		close(p.exited)
	}()
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	t.Cleanup(p.kill)
	return p
}

// kill sends SIGKILL to the process and waits until it has exited.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.exited
}

// await polls ready until it returns nil. The test fails if the process exits first, or after five
// minutes.
func (p *process) await(ready func() error) {
	p.t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(5 * time.Minute)
	for {
		err := ready()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-p.exited:
			p.t.Fatalf("%s has exited: %s", p.name, p.tail())
		case <-deadline:
			p.t.Fatalf("%s is not ready: %v; %s", p.name, err, p.tail())
		}
	}
}

// tail returns the last 2,000 bytes of the process's output.
func (p *process) tail() string {
	b, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-2000):])
}

// Addresses returns n free loopback addresses (host:port) for the servers of a test.
func Addresses(t testing.TB, n int) []string {
	t.Helper()
	all, err := network.FreeAddresses(n)
	if err != nil {
		t.Fatal(err)
	}
	// A child of a parallel test may have inherited the socket that probed a port, and listens there
	// until its exec. A connection to that socket is reset when the child closes it.
	for _, address := range all {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.SetDeadline(time.Now().Add(10 * time.Second))
			_, _ = conn.Read(make([]byte, 1))
			conn.Close()
		}
	}
	return all
}

// freePorts returns n free loopback ports.
func freePorts(t testing.TB, n int) (all []int) {
	t.Helper()
	for _, a := range Addresses(t, n) {
		all = append(all, int(netip.MustParseAddrPort(a).Port()))
	}
	return all
}

// installOnce returns the folder name in the cache of test servers. If the folder does not exist,
// install fills a temporary one, which is then renamed. A file lock lets the tests of several
// packages call installOnce concurrently.
func installOnce(t testing.TB, name string, install func(dir string) error) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "weir-test-servers", name)
	if err := os.MkdirAll(filepath.Dir(dir), 0o777); err != nil {
		t.Fatal(err)
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	partial := dir + ".half"
	err = errors.Join(os.RemoveAll(partial), os.MkdirAll(partial, 0o777))
	if err == nil {
		err = install(partial)
	}
	if err == nil {
		err = os.Rename(partial, dir)
	}
	if err != nil {
		t.Fatalf("install %s, which this test needs: %v", name, err)
	}
	return dir
}

// run runs a command in dir and waits for it. Its error includes the end of the output.
func run(dir, command string, args ...string) error {
	cmd := exec.Command(command, args...)
	cmd.Dir = dir
	runtime.LockOSThread() // the command may ask for Pdeathsig; see startProcess
	defer runtime.UnlockOSThread()
	out, err := cmd.CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("there is no %s on this machine; install it (Debian: apt-get install %s)", command,
			debianPackageOf[command])
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", command, strings.Join(args, " "), err, out[max(0, len(out)-2000):])
	}
	return nil
}

// debianPackageOf names the Debian package that provides a command.
var debianPackageOf = map[string]string{
	"mvn": "maven", "java": "default-jre-headless", "javac": "default-jdk-headless", "python3": "python3-pip",
}
