// Package exit defines the exit codes of the weir command and its error type, which carries a
// description, hints, a stable error code and an exit code. Quote formats the commands in hints for
// a shell. The package never prints or exits; package main does.
package exit
