// Package logfile writes rotated log files and reads their lines back. A reader can start at a
// given time or with the last lines, merge several logs, and follow logs as they grow. JobManagers
// and TaskManagers use the package for their own logs, and TaskManagers also for the output of
// workers.
//
// A log consists of the current file NAME and the rotated files NAME.1 (the newest), NAME.2 and so
// on. Readers tolerate that files are written, renamed or deleted at any time. They never hold more
// than a part of a file in memory.
//
// The package starts no goroutines. A Writer is safe for concurrent use; the other types are not.
//
// Read writer.go, then reader.go and follow.go.
package logfile
