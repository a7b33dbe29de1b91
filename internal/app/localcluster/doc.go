// Package localcluster starts a cluster of real processes on the loopback interface, and kills and
// freezes them. `weir demo`, `weir chaos` and the tests with real processes share it.
//
// Layout makes the daemons of a cluster. Start runs the cluster of the two commands, whereas tests
// first put proxies and namespaces around the daemons. An Injury applies to a daemon or a worker.
// TaskManagers can count as different hosts, which are lost with their disks (hosts.go).
//
// The cluster of Start runs programs as its owner, so it has certificates and tokens of its own
// (credentials.go), and its etcd has no TCP port.
//
// Each running Process has a goroutine that waits for it. All processes end with the one that
// started them; outside Linux only if it closes them.
//
// Read process.go, then injury.go and cluster.go.
//
// This package is not for import.
package localcluster
