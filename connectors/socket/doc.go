// Package socket reads lines from TCP connections, such as from `nc -l 9999` for a first test, or
// from devices that support nothing else.
//
//	env.From("lines", socket.Lines([]string{"127.0.0.1:9999"}))
//
// Guarantee: at most once. A server can't be asked for lines that it has already sent. After a
// failure the job reconnects, and warns that the lines since the last checkpoint are lost. If that
// matters, let the lines be written to a log first (connectors/kafka, connectors/rabbitmq).
//
// State: the addresses that have not ended. Each address is a split, which one subtask reads over
// one connection. When the server closes the connection, the input has ended; with Reconnect the
// source connects again, forever. If a server can't be reached at first, the attempt fails with its
// address, and the job's restart strategy decides. Addresses of a snapshot that the program does not
// name are dropped.
//
// A line may have 16 MiB, or 1/128 of the worker's memory if that is more. A longer line fails the
// job.
package socket

// Implementation notes
//
// Read source.go, then reader.go.
