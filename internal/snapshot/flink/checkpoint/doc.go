// Package checkpoint reads Flink's savepoints and retained checkpoints: _metadata, keyed state in
// the canonical layout and in those of the heap and of RocksDB, timers, and operator state.
//
// State is streamed, so memory grows only with _metadata, the largest value, and the indexes of one
// subtask's RocksDB files. Most of Flink's files have no checksums. Therefore every key, value and
// key group must end at its last byte, and a key must hash to its key group where Java defines the
// hash code. The package starts no goroutine, and a Checkpoint belongs to one caller.
//
// Read checkpoint.go first, then metadata.go, header.go and keyed.go.
package checkpoint
