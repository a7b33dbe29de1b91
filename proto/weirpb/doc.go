// Package weirpb is the control protocol between JobManagers, TaskManager agents
// and workers, as protobuf messages and gRPC services. Records never travel here.
//
// Generated from control.proto by `make proto`. version.go has the rule of which
// releases work together, and refusals.go counts invalid connections and calls at a port.
//
// This package is not for import.
package weirpb
