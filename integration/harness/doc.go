// Package harness runs Weir as real processes for tests: JobManagers and TaskManagers as the weir
// command starts them, and job binaries built as users build them. The tests are in the packages
// smoke, cluster, flink, robustness, chaos, repair, released, web and deploy next to this one, and
// in bench/wide.
//
// The harness never looks inside a process. It starts processes, signals them, and queries them
// through the weir command and the REST API. Everything listens on free ports of the loopback
// interface. A test stops its own processes, and Linux kills them if the test binary dies. The
// folder of a failed test, which has all logs, is kept.
//
// Tests wait for conditions (Until, Cluster.AwaitJob), not for durations. Methods named Await wait
// for a condition, and those named Check assert one.
//
// The TestMain of each package must call Main. Read cluster.go first, then job.go and count.go.
//
// The package is for tests and not for import.
package harness
