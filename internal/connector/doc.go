// Package connector resolves what a source, enumerator, reader or writer can do. It owns the
// optional methods of connectors and their defaults, so no other package asserts them.
// operator/optional.go declares the methods for users.
//
// A method is looked up in the value that the program has passed, and then in the values that it
// wraps (operator.Wrapper). Three mismatches are found: a method with another signature, an
// incomplete set of methods, and a wrapper that hides a method of a built-in connector. Each is only
// a warning, because a connector may have an unrelated method of the same name.
//
// The package has no goroutines. Read methods.go first, then resolver.go, source.go and notes.go.
//
// This package is not for import.
package connector
