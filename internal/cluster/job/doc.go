// Package job describes a job: the plan that a program builds, the graph that chaining
// makes of it, the ids of vertices, subtasks and attempts, and the settings.
//
// A Graph is immutable. It is a pure function of the plan and the parallelism of each
// vertex. So only the plan is sent, and the JobManager and every worker compute the same
// graph. Chaining does not depend on the state of the cluster.
//
// The package does no I/O and starts no goroutine. Package jobmanager/execgraph runs jobs,
// and package operator defines operators.
//
// Read ids.go, then graph.go, regions.go and restart.go.
//
// This package is not for import.
package job
