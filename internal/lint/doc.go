// Package lint checks the rules for the source code: imports, pure packages, sizes of functions and files,
// names and comments of packages, generated code, stored formats, and names that the documents mention.
//
// The tests without a build tag parse the source and never build it, so they are fast, and work
// while some package does not compile. Those with the tag lint need the programs of `make tools`.
// An exception to a rule is a line in a table, with its reason. No package imports this one.
//
// Read layers_test.go and deps_test.go for the imports, and size_test.go for the limits. tree.go loads the
// source, and dag.go has the syntax of the import rules.
package lint
