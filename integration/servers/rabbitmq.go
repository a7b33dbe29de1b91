package servers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// RabbitMQ is a running single-node server.
type RabbitMQ struct {
	URL string // includes an administrator's credentials

	t       testing.TB
	dir     string
	lib     string
	environ []string
	server  *process
}

// StartRabbitMQ starts Debian's RabbitMQ 3.10.
func StartRabbitMQ(t testing.TB) *RabbitMQ {
	t.Helper()
	// Erlang's start script has its installation folder hard-coded, so it is patched.
	lib := debianPackages(t, "rabbitmq-3.10", func(dir string) error {
		script := filepath.Join(dir, "usr/lib/erlang/bin/erl")
		b, err := os.ReadFile(script)
		if err != nil {
			return err
		}
		at := strings.TrimSuffix(dir, ".half")
		return os.WriteFile(script, []byte(strings.ReplaceAll(string(b), "=/usr/lib/erlang",
			"="+filepath.Join(at, "usr/lib/erlang"))), 0o755)
	}, "rabbitmq-server")
	r := &RabbitMQ{t: t, dir: t.TempDir(), lib: lib}
	p := freePorts(t, 3)
	r.URL = fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", p[0])
	file := func(name, text string) string {
		path := filepath.Join(r.dir, name)
		if err := os.WriteFile(path, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
		return path
	}
	epmd := strconv.Itoa(p[2])
	r.environ = []string{
		"PATH=" + filepath.Join(lib, "usr/lib/erlang/bin") + ":" + os.Getenv("PATH"), "HOME=" + r.dir,
		"RABBITMQ_NODENAME=weir" + epmd + "@localhost", "RABBITMQ_NODE_IP_ADDRESS=127.0.0.1",
		fmt.Sprint("RABBITMQ_NODE_PORT=", p[0]), fmt.Sprint("RABBITMQ_DIST_PORT=", p[1]),
		"RABBITMQ_MNESIA_BASE=" + filepath.Join(r.dir, "mnesia"), "RABBITMQ_LOG_BASE=" + filepath.Join(r.dir, "log"),
		"RABBITMQ_LOGS=-",
		"RABBITMQ_CONFIG_FILE=" + file("rabbitmq.conf",
			"vm_memory_high_watermark.absolute = 512MiB\ndisk_free_limit.absolute = 50MB\n"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + file("enabled_plugins", "[]."),
		"RABBITMQ_CONF_ENV_FILE=" + file("none.conf", ""),
		"RABBITMQ_PID_FILE=" + r.pidFile(), "ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + epmd,
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1} +S 1:1",
		"RABBITMQ_CTL_ERL_ARGS=+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none", // busy waiting is slow on a busy machine
	}
	startProcess(t, r.dir, "epmd", r.environ, filepath.Join(lib, "usr/lib/erlang/bin/epmd"), "-address", "127.0.0.1",
		"-port", epmd)
	r.Start()
	return r
}

// Far starts a proxy to the server that a test can cut, and returns it with a URL that leads
// through it.
func (r *RabbitMQ) Far() (*Proxy, string) {
	r.t.Helper()
	u, err := url.Parse(r.URL)
	if err != nil {
		r.t.Fatal(err)
	}
	p := NewProxy(r.t, u.Host)
	u.Host = p.Address()
	return p, u.String()
}

func (r *RabbitMQ) pidFile() string { return filepath.Join(r.dir, "rabbit.pid") }

// Start restarts the server after Kill, with its data.
func (r *RabbitMQ) Start() {
	r.t.Helper()
	restarted := r.server != nil
	r.server = startProcess(r.t, r.dir, "rabbitmq", r.environ, filepath.Join(r.lib, "usr/lib/rabbitmq/bin/rabbitmq-server"))
	r.t.Cleanup(r.kill)
	r.server.await(func() error {
		c, err := r.Dial(30 * time.Second)
		if err != nil {
			return err
		}
		return c.Close()
	})
	if restarted {
		r.Eval(electLeaders)
	}
}

// electLeaders triggers an election in each quorum queue that has no leader. After a kill, RabbitMQ
// 3.10 sometimes leaves a queue without a leader forever: it accepts no messages, and consumers get
// INTERNAL_ERROR.
const electLeaders = `[catch ra:trigger_election(amqqueue:get_pid(Q)) || Q <- rabbit_amqqueue:list(), amqqueue:get_type(Q) =:= rabbit_quorum_queue].`

// Dial connects to the server, and closes the connection after limit. The client's calls have no
// timeout, so a call that gets no response would otherwise block forever.
func (r *RabbitMQ) Dial(limit time.Duration) (*amqp.Connection, error) {
	return amqp.DialConfig(r.URL, amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		c, err := amqp.DefaultDial(limit)(network, address)
		if err == nil {
			cut := time.AfterFunc(limit, func() { _ = c.Close() }) // the client may have closed it
			r.t.Cleanup(func() { cut.Stop() })
		}
		return c, err
	}})
}

// Eval evaluates an Erlang expression in the server.
func (r *RabbitMQ) Eval(expression string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(r.lib, "usr/lib/rabbitmq/bin/rabbitmqctl"), "eval", expression)
	cmd.Env, cmd.WaitDelay = append(os.Environ(), r.environ...), time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("%s: %v: %s", expression, err, out)
	}
}

// Kill kills the server as soon as it has saved the names of its quorum queues, which it does about
// a second after a queue was declared. A queue whose name is not saved comes back empty, without the
// messages that were confirmed, and a single node has no replica to get them from.
func (r *RabbitMQ) Kill() {
	r.t.Helper()
	select {
	case <-r.server.exited:
	default:
		r.server.await(r.namesSaved)
	}
	r.kill()
}

// namesSaved returns an error while the table with the names of quorum queues has unsaved changes.
func (r *RabbitMQ) namesSaved() error {
	paths, _ := filepath.Glob(filepath.Join(r.dir, "mnesia/*/quorum/*/names.dets")) // the pattern is valid
	if len(paths) != 1 {
		return fmt.Errorf("the tables of quorum queues are %q, want one", paths)
	}
	b, err := os.ReadFile(paths[0])
	if err == nil && (len(b) < 12 || b[11] != 1) { // the third word of a DETS file is 1 if it was saved
		err = fmt.Errorf("%s is not saved", paths[0])
	}
	return err
}

// kill sends SIGKILL to the Erlang VM and to the start script that is its parent.
func (r *RabbitMQ) kill() {
	if b, err := os.ReadFile(r.pidFile()); err == nil {
		if pid, err := strconv.Atoi(strings.TrimSpace(string(b))); err == nil {
			for err = syscall.Kill(pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH); err = syscall.Kill(pid, 0) {
				<-time.After(time.Millisecond)
			}
		}
		_ = os.Remove(r.pidFile()) // the pid may be reused by another process
	}
	r.server.kill()
}
