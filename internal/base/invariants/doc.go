// Package invariants checks conditions that must always hold. They have numbers: docs/dev/invariants.md lists
// them with their tests. Search for a number to find its checks.
//
// There are two kinds of checks:
//   - Check is always on. Use it for events, RPCs and checkpoints.
//   - Checks that cost time for each record, or walk a data structure, are in a block
//     `if invariants.Enabled { … }`. Enabled is a constant: true with the race detector or the build tag
//     "weirinvariants", false in released binaries, where the compiler removes the block.
//
// A broken invariant is a bug of Weir, and panics. Invalid input never does.
//
// The package imports no other package of this module, so every package may import it. Read invariants.go.
package invariants
