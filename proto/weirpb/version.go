package weirpb

import (
	"errors"
	"fmt"
)

// This file has the rule of which releases work together: a process serves its own minor version and
// every earlier release, because the binaries of stored jobs are stored data. docs/upgrading-weir.md
// has the order of an upgrade that follows from it.

// ProtocolVersion is the version of the control protocol that this program speaks, as JobManager,
// TaskManager and worker.
const ProtocolVersion = 2

// oldestProtocol is the protocol of the first release. It never rises.
const oldestProtocol = 2

// ErrTooNew is wrapped by the errors of Serves and ServesPeer that an upgrade of the serving process
// resolves.
var ErrTooNew = errors.New("too new")

// Minor is a minor version, such as 0.4, as a number that rises with the releases. It is 0 if the version is not known.
type Minor int

// minorsOfMajor is the distance of two major versions as Minors.
const minorsOfMajor = 1 << 16

// MinorOf returns the minor version of a version such as "0.4.1-dev".
func MinorOf(version string) Minor {
	var major, minor uint16
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return 0
	}
	return (Minor(major)+1)*minorsOfMajor + Minor(minor)
}

// String implements fmt.Stringer.
func (m Minor) String() string { return fmt.Sprintf("%d.%d", m/minorsOfMajor-1, m%minorsOfMajor) }

// Serves reports whether a process of m serves other. If one of them is not known, it does.
func (m Minor) Serves(other Minor) bool {
	return m == 0 || other <= m
}

// Serves returns an error unless a process of the version own serves a job, a command or a process of the version other.
func Serves(own, other string) error {
	m := MinorOf(own)
	if m.Serves(MinorOf(other)) {
		return nil
	}
	return fmt.Errorf("weir %s is %w for weir %s, which serves every release up to %v", other, ErrTooNew, own, m)
}

// ServesPeer is Serves for a TaskManager or worker that connects to this process, and names its protocol too.
func ServesPeer(own, other string, protocol uint32) error {
	if err := Serves(own, other); err != nil {
		return err
	}
	switch {
	case protocol > ProtocolVersion:
		return fmt.Errorf("control protocol %d is %w for weir %s, which speaks %d", protocol, ErrTooNew, own, ProtocolVersion)
	case protocol < oldestProtocol:
		return fmt.Errorf("control protocol %d is older than the first release of weir", protocol)
	}
	return nil
}
