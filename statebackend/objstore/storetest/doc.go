// Package storetest has the tests for implementations of objstore.Store. Each implementation calls
// Run in a test of its own. Store injects faults into another store, and Remote makes it slow.
//
// The package is for tests only. Its goroutines end with the test.
//
// Read storetest.go.
//
// This package is not for import.
package storetest
