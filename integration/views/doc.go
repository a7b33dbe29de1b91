// Package views tests that the views of a weir.Table equal SQL, and that a sink of whole transactions
// publishes only committed states.
//
// Each seed commits random transactions to a database in memory (database_test.go), and builds a random
// graph of views on it (graph_test.go). The job runs on a cluster in a synctest bubble, with slow
// operators, kills, rescales, reloads and upgrades (run_test.go). Its target (target_test.go) must equal a
// batch computation that uses no code of Weir (batch_test.go): with whole transactions after each of them,
// and with overtaking barriers in the end. In types_test.go, upgrades also change the type of a table's rows.
// Most seeds make the steps of joins small, so that barriers pass their backlogs; steps_test.go has rows with many partners.
//
//	go test ./integration/views -run TestSeeds -timeout 0 -seeds 10000
//
// The seed does not determine how goroutines interleave, so a seed that fails may pass the next time.
//
// This package is not for import.
package views
