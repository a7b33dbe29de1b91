package minicluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// The functions in this file simulate faults for tests. Goroutines can't be killed like processes:
// they are cancelled, and the other parts of the cluster see the same as with a process, broken
// connections.

// ReplaceJobManager stops the JobManager and starts another one with the same HA store and storage
// folder. The TaskManagers connect to the new one.
//
// The old JobManager hands nothing over: its work is cancelled, and what it has not persisted is
// lost. It only resigns, which stands for the expiry of its lease.
func (c *Cluster) ReplaceJobManager() error {
	c.cancel()
	c.cancel = nil // after an error, Close has no JobManager to wait for
	if err := <-c.ended; err != nil {
		return fmt.Errorf("end the JobManager: %w", err)
	}
	return c.startJobManager()
}

// KillWorker stops the last worker that TaskManager i has started, and reports whether there was
// one.
func (c *Cluster) KillWorker(i int) bool {
	if i < 0 || i >= len(c.members) || c.members[i] == nil {
		return false
	}
	l := c.members[i].worker
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == nil {
		return false
	}
	l.last.Kill()
	l.last = nil
	return true
}

// Disconnect closes the connections between TaskManager i and the JobManager, and reports whether
// there were any. The TaskManager may reconnect immediately.
func (c *Cluster) Disconnect(i int) bool {
	if i < 0 || i >= len(c.members) || c.members[i] == nil {
		return false
	}
	return c.members[i].link.cut()
}

// Silence delays all data between TaskManager i and the JobManager for a while, as in a network
// partition. The connections stay open, and the data arrives afterwards.
func (c *Cluster) Silence(i int, d time.Duration) bool {
	if i < 0 || i >= len(c.members) || c.members[i] == nil {
		return false
	}
	l := c.members[i].link
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent = time.Now().Add(d)
	return len(l.conns) > 0
}

// jobManagerPipe is the listener of the current JobManager.
type jobManagerPipe struct {
	mu sync.Mutex
	to pipe
}

func (d *jobManagerPipe) open(p pipe) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.to = p
}

func (d *jobManagerPipe) dial(ctx context.Context) (net.Conn, error) {
	d.mu.Lock()
	to := d.to
	d.mu.Unlock()
	return to.dial(ctx)
}

// link holds the connections of one TaskManager to the JobManager.
type link struct {
	manager *jobManagerPipe

	mu     sync.Mutex
	conns  []*conn
	silent time.Time // no data passes before this time
}

func (l *link) dial(ctx context.Context) (net.Conn, error) {
	inner, err := l.manager.dial(ctx)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: inner, link: l, closed: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, c)
	return c, nil
}

func (l *link) cut() bool {
	l.mu.Lock()
	conns := l.conns
	l.conns = nil
	l.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // closing an in-memory connection never fails
	}
	return len(conns) > 0
}

// conn is a connection that passes no data while its link is silenced.
type conn struct {
	net.Conn
	link   *link
	closed chan struct{}
	once   sync.Once
}

// awaitLink waits until the link is no longer silenced.
func (c *conn) awaitLink() error {
	for {
		c.link.mu.Lock()
		d := time.Until(c.link.silent)
		c.link.mu.Unlock()
		if d <= 0 {
			return nil
		}
		t := time.NewTimer(d)
		select {
		case <-t.C:
		case <-c.closed:
			t.Stop()
			return errors.New("connection in memory is closed")
		}
	}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if perr := c.awaitLink(); perr != nil {
		return 0, perr
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if err := c.awaitLink(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.once.Do(func() { close(c.closed) })
	c.link.mu.Lock()
	for i, other := range c.link.conns {
		if other == c {
			c.link.conns = append(c.link.conns[:i:i], c.link.conns[i+1:]...)
			break
		}
	}
	c.link.mu.Unlock()
	return c.Conn.Close()
}
