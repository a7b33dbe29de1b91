// Package values tests that a function sees the same value on every path: handed over, sent, in flight in
// a checkpoint, in each kind of state, evicted, restored, rescaled, exported and imported, and converted
// by an upgrade.
//
// A job needs its types when it is compiled. So TestValues makes random values of the types in
// types_test.go, and TestRandomTypes runs it again with files that it generates in that one's place:
//
//	go test ./integration/values -run TestRandomTypes -seeds 20 -timeout 0
//
// This package is not for import.
package values
