// Package eventtime tests the rules of docs/event-time.md: a punctual record is never late, and a
// restore changes no result.
//
// Each seed makes random input, spreads it over files, watched folders and partitions (input_test.go),
// and builds a random graph of the public operators on it (graph_test.go). The job runs on a cluster
// in a synctest bubble, with slow operators, pauses, kills and rescales (run_test.go). The output of
// each operator must equal that of a batch computation, which uses no code of Weir (batch_test.go).
// That also holds if all input pauses for about its idleness, and then comes in a burst (burst_test.go).
//
// Seeds that end in 3 have late records, subtasks that lag, and inputs that end early. Their jobs are
// restored again and again, with records in flight (restore_test.go). Several outputs are then right,
// so an oracle checks what they all have in common (oracle_test.go).
//
//	go test ./integration/eventtime -timeout 0 -seeds 10000
//	go test ./integration/eventtime -timeout 0 -seeds 10000 -run 'TestRule/3$' # only the restores
//
// The seed does not determine how goroutines interleave, so a seed that fails may pass the next time.
//
// This package is not for import.
package eventtime
