// Command weir submits jobs to a cluster, inspects and controls them, and starts the cluster's two
// daemons, the JobManager and the TaskManager.
//
// This package only parses flags, calls other packages and prints their results. Package client
// talks to the cluster, internal/app/daemon runs the daemons, internal/cluster/jobbinary builds programs and
// internal/app/yarn runs a cluster on YARN. Upgrades are performed by the JobManager.
//
// Each subcommand ("verb") is in a file named after it: `weir run` is in run.go. Several verbs
// share these files:
//
//	main.go, root.go       the entry point, the command tree and the global flags
//	connect.go             selecting a cluster and connecting to it
//	operation.go           starting and watching savepoints, checkpoints, stops and rescales
//	watch.go               polling a job and reporting its changes
//	output.go, errors.go   the formats of -o; error messages and exit codes
//	progress.go, screen.go progress bars and full-screen tables
//	programargs.go         separating a job program's arguments from weir's flags
//	restoreflags.go        the flags for starting from a snapshot
//	daemonflags.go         the flags that stand for cluster settings
//	flagaliases.go         Flink's spellings of flags
//	completion.go          shell completion
//
// Results go to stdout; messages and progress go to stderr. A command only watches the work that
// the cluster does. Ctrl-C therefore ends the command and leaves the job running, unless the user
// has passed Flink's flag -sae (shut down on attached exit). Package exit lists the exit codes.
package main
