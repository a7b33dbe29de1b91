// Package host has functions of the operating system, the CPU and the Go runtime: ID identifies
// this host, HugePages requests huge pages for large tables, Prefetch loads cache lines ahead,
// PaceCollector spaces the collections of a small heap, and
// GoroutineID identifies the calling goroutine, for detecting misuse. frames.go finds the frames of a user's
// program in a stack, and footprint.go estimates the memory of a record without allocating.
package host
