// Package demo is `weir demo`. It starts a cluster of real processes on this machine, runs a job with keyed
// state and a transactional sink, kills processes, upgrades the job, and has an upgrade to a failing
// program rolled back. An auditor compares the output with the input.
//
// The cluster is that of package localcluster, with one slot on each TaskManager. The demo submits its own
// binary as the job (job.go). The job needs two slots, so one is spare. A killed process is started again
// when the job has recovered.
//
// The auditor (audit.go) reads only the files that the sink has published. Subtasks record pauses between
// records (pauses.go), which show if the loss of a leader affected them.
//
// Only the user who has started the demo can reach its cluster. A reverse proxy (proxy.go) gives that user's
// browser the web UI.
//
// One goroutine reads keys, one carries them out, and one runs the proxy's HTTP server.
//
// Read demo.go, then job.go, upgrade.go, audit.go, pauses.go and proxy.go.
package demo
