package host

// On Windows the build of every program of Weir fails here with this name, instead of at the first
// missing system call.
var _ = Weir_runs_on_Linux_and_macOS_on_Windows_use_WSL_2
