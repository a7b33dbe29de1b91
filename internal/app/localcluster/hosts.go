package localcluster

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
)

// LoopbackHosts returns n values for --host that all lead to this machine, and that Weir takes for
// different hosts.
func LoopbackHosts(n int) ([]string, error) {
	var candidates, hosts []string
	for i := range n {
		candidates = append(candidates, fmt.Sprint("127.0.0.", i+1))
	}
	// Of these addresses, macOS has only the first.
	for _, host := range append(candidates, "localhost", "::1") {
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			continue
		}
		if err := l.Close(); err != nil {
			return nil, fmt.Errorf("try the address %s: %w", host, err)
		}
		if hosts = append(hosts, host); len(hosts) == n {
			return hosts, nil
		}
	}
	return nil, fmt.Errorf("find %d loopback addresses: this machine has only %v", n, hosts)
}

// LoseHost kills a TaskManager, and with it its workers, and takes its data folder away. Only the logs
// are kept, in a new folder beside it. Healing starts the TaskManager again, as on a new host with the
// same address.
func (p *Process) LoseHost() (heal func() error, err error) {
	if heal, err = p.Injure(Killed); err != nil {
		return nil, err
	}
	if err := p.removeData(); err != nil {
		return nil, fmt.Errorf("remove the data folder of %s: %w", p.Name, err)
	}
	return heal, nil
}

func (p *Process) removeData() error {
	if err := RemoveSockets(p.Data); err != nil {
		return err
	}
	lost, err := os.MkdirTemp(filepath.Dir(p.Data), p.Name+"-lost-")
	if err != nil {
		return err
	}
	// Workers outlive their TaskManager for a moment, and must not add files during the removal.
	data := filepath.Join(lost, "data")
	if err := os.Rename(p.Data, data); err != nil {
		return err
	}
	return errors.Join(os.Rename(filepath.Join(data, "logs"), filepath.Join(lost, "logs")), os.RemoveAll(data))
}

// LoseHost calls Process.LoseHost for the TaskManager with this address of Options.Hosts.
func (c *Cluster) LoseHost(host string) (heal func() error, err error) {
	i := slices.Index(c.Layout.Hosts, host)
	if i < 0 {
		return nil, fmt.Errorf("%q is not a host of the local cluster", host)
	}
	return c.TaskManagers[i].LoseHost()
}
