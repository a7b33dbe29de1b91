package weirpb

// Environment by which a job binary is told to write its plan, or to be a worker.
const (
	// EnvPlan is the file for the plan, or an inherited descriptor: "fd:3".
	EnvPlan = "WEIR_PLAN"
	// EnvCheckTargets, if it is set, takes precedence over EnvPlan. The program reads a CheckTargets
	// from its standard input, and writes a ProgramPlan without a plan to descriptor 3, in pieces.
	EnvCheckTargets = "WEIR_CHECK_TARGETS"
	// EnvWorker, if it is set, makes the program a worker. It is a path in the folder in which the worker
	// makes its socket.
	EnvWorker = "WEIR_WORKER"
	// EnvWorkerSocket is the descriptor of the worker's connection to the agent, decimal.
	EnvWorkerSocket = "WEIR_WORKER_SOCKET"
	// EnvWorkerID is StartWorker.worker_id, decimal.
	EnvWorkerID = "WEIR_WORKER_ID"
	// EnvWorkerJob is the job's id.
	EnvWorkerJob = "WEIR_WORKER_JOB"
	// EnvSecrets is the folder with the files for Env.Secret.
	EnvSecrets = "WEIR_SECRETS_DIR"
	// EnvWorkerHost is the address on which the worker takes records.
	EnvWorkerHost = "WEIR_WORKER_HOST"
	// EnvLogFormat is the format of the worker's log: text or json.
	EnvLogFormat = "WEIR_WORKER_LOG_FORMAT"
	// EnvLogLevel is the lowest level of the worker's log, as package slog writes it.
	EnvLogLevel = "WEIR_WORKER_LOG_LEVEL"
)
