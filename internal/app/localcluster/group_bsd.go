//go:build darwin || freebsd || netbsd || openbsd

package localcluster

import "syscall"

// ownGroup returns attributes that start a child in its own process group. The child survives if
// this process is killed, because only Linux can kill a child together with its parent.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
