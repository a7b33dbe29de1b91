package localcluster

import "syscall"

// ownGroup returns attributes that start a child in its own process group, and kill it when this
// process exits.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
