package taskmanager

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"

	"google.golang.org/grpc/peer"
)

// A worker inherits its connection to the agent as an open file descriptor, so that no other
// process of the same user can impersonate the worker or the agent.

// connect returns the worker's end of a new connection to the agent. In local mode there are no
// descriptors, and it returns nil.
func (w *worker) connect() (*os.File, error) {
	if w.tm.inherited == nil {
		return nil, nil
	}
	return w.tm.inherited.connect(w.start.WorkerId)
}

// inherited is a net.Listener that accepts the agent's ends of the connections that workers
// inherit.
type inherited struct {
	conns chan net.Conn
	done  chan struct{}
	close sync.Once
}

// connect makes a connection for a worker, and returns the worker's end.
func (i *inherited) connect(worker uint64) (*os.File, error) {
	syscall.ForkLock.RLock() // keep concurrently started processes from inheriting the descriptors
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, fmt.Errorf("make a connection for the worker: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "agent"), os.NewFile(uintptr(fds[1]), "worker")
	conn, err := net.FileConn(ours) // duplicates the descriptor
	if err = errors.Join(err, ours.Close()); err != nil {
		return nil, errors.Join(fmt.Errorf("make a connection for the worker: %w", err), theirs.Close())
	}
	select {
	case i.conns <- inheritedConn{conn, worker}:
		return theirs, nil
	case <-i.done:
		return nil, errors.Join(net.ErrClosed, conn.Close(), theirs.Close())
	}
}

// Accept implements net.Listener.
func (i *inherited) Accept() (net.Conn, error) {
	select {
	case c := <-i.conns:
		return c, nil
	case <-i.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (i *inherited) Close() error {
	i.close.Do(func() { close(i.done) })
	return nil
}

// Addr implements net.Listener.
func (i *inherited) Addr() net.Addr { return workerAddr(0) }

// inheritedConn is a connection whose remote address is the id of its worker.
type inheritedConn struct {
	net.Conn
	worker uint64
}

// RemoteAddr implements net.Conn.
func (c inheritedConn) RemoteAddr() net.Addr { return workerAddr(c.worker) }

// workerAddr is the id of a worker that has inherited a connection.
type workerAddr uint64

// Network implements net.Addr.
func (workerAddr) Network() string { return "inherited" }

// String implements net.Addr.
func (a workerAddr) String() string { return fmt.Sprintf("worker %d", uint64(a)) }

// inheritedBy returns the worker that has inherited the connection of a call, 0 if none has.
func inheritedBy(ctx context.Context) uint64 {
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.Addr.(workerAddr); ok {
			return uint64(a)
		}
	}
	return 0
}
