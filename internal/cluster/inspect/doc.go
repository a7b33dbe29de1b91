// Package inspect lets one process request logs, a profile or the plan of a program from another. A
// request (weirpb.Ask) is sent on the control stream. The response has its own stream with flow
// control, so that a large response delays neither heartbeats nor commands.
//
// The JobManager sends requests to TaskManagers, and a TaskManager sends them to its workers. Both
// keep a Requests, which serves the method Answer of their gRPC service. The receiver of a request
// calls Reply.
//
// Read request.go.
package inspect
