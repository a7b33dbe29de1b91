package weirpb

import (
	"errors"
	"fmt"
)

// This file has the rule of which releases work together: a process serves its own minor version and the two before it.
// docs/upgrading-weir.md has the order of an upgrade that follows from it.

// minorsServed is how many minor versions before its own a process serves.
const minorsServed = 2

// ProtocolVersion is the version of the control protocol that this program speaks, as JobManager, TaskManager and worker.
// It rises at most once with a minor version, so every release that is served speaks a protocol that is.
const ProtocolVersion = 2

// oldestProtocol is the oldest one that is served. The first that was released is 2.
const oldestProtocol = max(ProtocolVersion-minorsServed, 2)

// Errors of Serves and ServesPeer wrap one of these.
var (
	// ErrTooNew passes when the process that is to serve has been upgraded.
	ErrTooNew = errors.New("too new")
	// ErrTooOld does not pass.
	ErrTooOld = errors.New("too old")
)

// Minor is a minor version, such as 0.4, as a number that rises with the releases. It is 0 if the version is not known.
type Minor int

// minorsOfMajor is the distance of two major versions as Minors. No release serves another major version.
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

// oldest is the oldest minor version that m serves.
func (m Minor) oldest() Minor { return m - min(minorsServed, m%minorsOfMajor) }

// Serves reports whether a process of m serves other. If one of them is not known, it does.
func (m Minor) Serves(other Minor) bool {
	return m == 0 || other == 0 || m.oldest() <= other && other <= m
}

// Serves returns an error unless a process of the version own serves a job, a command or a process of the version other.
func Serves(own, other string) error {
	m, o := MinorOf(own), MinorOf(other)
	if m.Serves(o) {
		return nil
	}
	return fmt.Errorf("weir %s is %w for weir %s, which serves %v to %v", other, mismatch(o > m), own, m.oldest(), m)
}

// ServesPeer is Serves for a TaskManager or worker that connects to this process, and names its protocol too.
func ServesPeer(own, other string, protocol uint32) error {
	if err := Serves(own, other); err != nil || oldestProtocol <= protocol && protocol <= ProtocolVersion {
		return err
	}
	return fmt.Errorf("control protocol %d is %w for weir %s, which serves %d to %d",
		protocol, mismatch(protocol > ProtocolVersion), own, oldestProtocol, ProtocolVersion)
}

func mismatch(newer bool) error {
	if newer {
		return ErrTooNew
	}
	return ErrTooOld
}
