// Package conformance holds every built-in source and sink to the rules of
// docs/connectors/writing.md. It has only tests.
//
// An adapter describes one mode of a connector: how to declare it in a program, and how to fill or
// read the other system. A run takes it through all steps, once each, in an order and with
// parallelisms and amounts that a seed chooses. A step that does not apply is declared in the
// adapter, with the reason. The cluster runs in the test's process, and the servers are real.
//
//	source ─┬─▶ ledger
//	        └─▶ sink
//
// The ledger is a sink in memory that commits exactly once, so it shows what the completed
// checkpoints have read. A source is tested without another sink, and a sink behind the generator.
// After each step the oracle compares the ledger with the input, and the sink's targets with the
// ledger. The ledger can also block a barrier or a commit, so that a fault hits a chosen moment. Jobs
// take no periodic checkpoints: the steps request them.
//
// The steps of copy_test.go recover the job on another cluster, with a copy of its target or with
// one that has survived, and run a drill beside it. unaware_test.go adds a sink that ignores drills.
//
// The connectors of tables also get updates and deletes (table_test.go). Half of a run's jobs have
// the connector behind wrappers (wrapper_test.go), and a bounded source is always behind one that
// throttles it. faulty_test.go shows that the oracle finds sinks that ignore changes. A sink of
// changes must warn if its table is emptied (emptied_test.go), and after no other step.
//
//	go test ./integration/conformance                           # the connectors that need no server
//	go test -tags servers ./integration/conformance             # all
//	go test ./integration/conformance -timeout 0 -seed 2 -seeds 50
//	go test ./integration/conformance -v -run /parquet-roll$ -steps stateless,fork -patience 10s
//
// A seed repeats the steps and the records, but not the order of goroutines. A TaskManager that is
// killed is only cancelled, so its connectors are closed; integration/robustness kills processes.
//
// Read adapter_test.go, steps_test.go and oracle_test.go, then program_test.go and driver_test.go.
// The other files have the adapters.
//
// This package is not for import.
package conformance
