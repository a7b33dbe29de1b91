package localcluster

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Injury is a way in which a process fails.
type Injury syscall.Signal

// Values of Injury.
const (
	Killed = Injury(syscall.SIGKILL)
	Frozen = Injury(syscall.SIGSTOP)
)

// Victim is a process that can be injured.
type Victim interface {
	// Injure returns a function that ends the injury.
	Injure(Injury) (heal func() error, err error)
}

// Injure implements Victim. Healing continues a frozen process, and starts a killed one again.
func (p *Process) Injure(how Injury) (heal func() error, err error) {
	if how == Frozen {
		return func() error { return p.Send(syscall.SIGCONT) }, p.Send(syscall.SIGSTOP)
	}
	c := p.current.Load()
	c.killed.Store(true)
	if err := p.Send(os.Kill); err != nil {
		return nil, err
	}
	<-c.ended
	return func() error { return p.Launch(c.command, c.env) }, nil
}

// Worker is the process id of a worker.
type Worker int

// Injure implements Victim. Healing continues the worker, unless its TaskManager has replaced it.
func (w Worker) Injure(how Injury) (heal func() error, err error) {
	p, err := os.FindProcess(int(w))
	if err == nil {
		err = p.Signal(syscall.Signal(how))
	}
	if err != nil {
		return nil, fmt.Errorf("signal worker %d: %w", w, err)
	}
	return func() error {
		if err := p.Signal(syscall.SIGCONT); !errors.Is(err, os.ErrProcessDone) {
			return err
		}
		return nil
	}, nil
}
