package weirpb

import (
	"errors"
	"fmt"
)

// This file has the rule of which releases work together: a process serves job binaries, TaskManagers
// and commands from OldestVersion up to its own minor version, without a branch for any of them.
// docs/upgrading-weir.md has the order of an upgrade that follows from it.

// OldestVersion is the oldest minor version that this release serves, normally the previous one. A
// change that would need a branch for that version raises the constant instead, and adds the step for
// users to CHANGELOG.md. Stored data of every release stays readable regardless.
const OldestVersion = "0.5"

// ProtocolVersion is the version of the control protocol, which users see beside that of Weir.
const ProtocolVersion = 2

// The errors that Serves wraps.
var (
	ErrTooNew = errors.New("too new")
	ErrTooOld = errors.New("too old")
)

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
	return m == 0 || other == 0 || oldest <= other && other <= m
}

var oldest = MinorOf(OldestVersion)

// Serves returns an error unless a process of the version own serves a job, a command or a process of the version other.
func Serves(own, other string) error {
	m, o := MinorOf(own), MinorOf(other)
	switch {
	case m.Serves(o):
		return nil
	case o > m:
		return fmt.Errorf("weir %s is %w for weir %s, which serves nothing after %v", other, ErrTooNew, own, m)
	}
	return fmt.Errorf("weir %s is %w for weir %s, which serves nothing before %s", other, ErrTooOld, own, OldestVersion)
}
