package localcluster

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/base/identity"
)

// Layout describes the daemons of a cluster. Without Etcd and Storage, the JobManager keeps the HA
// metadata in its embedded etcd.
type Layout struct {
	Dir       string   // gets the log and the data folder of each daemon
	REST, RPC []string // the addresses of the JobManagers
	Etcd      string   // the endpoint of an etcd for the HA metadata
	Storage   string   // the storage folder, which has the HA metadata unless Etcd is set
	TLS       string   // the folder with the certificates of both roles; "" leaves them to Settings
	Slots     int      // of each TaskManager
	Memory    string   // of each TaskManager, including its workers; "" means 512m
	Hosts     []string // the address of each TaskManager; nil puts all on one host
	Settings  []string // key=value, for all daemons
}

// JobManager returns the JobManager with index i, which is not started yet.
func (l Layout) JobManager(i int) Process {
	args := []string{"--rest", l.REST[i], "--rpc", l.RPC[i]}
	switch {
	case l.Etcd != "":
		args = append(args, "--etcd", l.Etcd, "-D", "high-availability.storageDir="+l.Storage)
	case l.Storage != "":
		args = append(args, "-D", "high-availability.type=storage", "-D", "high-availability.storageDir="+l.Storage)
	}
	return l.daemon(identity.JobManager, i, args...)
}

// TaskManager returns the TaskManager with index i, which is not started yet.
func (l Layout) TaskManager(i int) Process {
	leader := strings.Join(l.RPC, ",")
	if l.Etcd == "" && l.Storage != "" {
		leader = l.Storage
	}
	args := []string{
		"--jobmanager", leader, "--slots", strconv.Itoa(l.Slots), "-D", "taskmanager.memory.process.size=" + cmp.Or(l.Memory, "512m"),
	}
	if l.Hosts != nil {
		args = append(args, "--host", l.Hosts[i])
	}
	return l.daemon(identity.TaskManager, i, args...)
}

// certificates returns the folder with the certificates of a role.
func (l Layout) certificates(role identity.Role) string { return filepath.Join(l.TLS, string(role)) }

func (l Layout) daemon(role identity.Role, i int, args ...string) Process {
	command := string(role)
	name := fmt.Sprintf("%s-%d", command, i)
	data := filepath.Join(l.Dir, name)
	args = append([]string{command, "--data", data}, args...)
	if l.TLS != "" {
		args = append(args, "--tls", l.certificates(role))
	}
	for _, s := range l.Settings {
		args = append(args, "-D", s)
	}
	return Process{Name: name, Log: data + ".log", Args: args, Data: data}
}
