// Package robustness tests the control plane under faults. JobManagers, TaskManagers and etcd
// members run as real processes. Proxies between them can block traffic, and a recorder in front of
// etcd logs every transaction and can delay one.
//
// The tests check that no task restarts unnecessarily, and that no record is lost or duplicated.
// Many also check the history of etcd: every change must come from a transaction of the JobManager
// that was the leader at that revision (checker_test.go). Each test also asserts that its fault
// actually hit the intended target.
//
// Processes listen on free loopback ports. Some tests instead run each TaskManager in its own
// network namespace, so that they can cut them off from each other (hosts_test.go). A test
// stops all its processes, and they die with the test binary if that is killed (Pdeathsig). A
// failed test keeps its folder of logs and prints the path.
//
// TestChaos injects the faults of nemesis_test.go in random order, and most of them stay until the job
// has published results again (chaosrun_test.go). The tests of sick_test.go inject one such fault each.
// Its job keeps standby copies, and copies_test.go has the faults that lose hosts and copies.
//
// TestOperations tests user commands: upgrades, stops, starts, repairs and deletions in a random
// order must lose no result and leave no file behind (operations_test.go). Its job also moves to other
// folders, and a second cluster must not disturb it (travels_test.go). It goes to a second site and
// back, with replicas of its input and its output (journeys_test.go).
//
// TestChanges tests PostgreSQL as a source of changes: a job copies and sums 20 tables (changes_test.go)
// while an application changes them (changesapp_test.go), through kills, switchovers and upgrades
// (changesfaults_test.go) and migrations (changesschema_test.go).
//
// The tests need the build tags cluster and servers. For long runs, use:
//
//	make chaos MINUTES=60
//	make operations SEEDS=20
//	make changes SEEDS=20 POSTGRES=18
//	go test -tags cluster,servers -timeout 1h -run TestPartitions ./integration/robustness -rounds 20
//
// Start reading at cluster_test.go, which sets up the processes and proxies, and continue with
// fencing_test.go.
//
// This package is not for import.
package robustness
