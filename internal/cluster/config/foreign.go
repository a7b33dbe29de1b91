package config

import "strings"

// foreignKeys maps key prefixes of Flink settings that Weir does not have to a hint about what to
// use instead. The longest matching prefix applies.
var foreignKeys = map[string]string{
	"env.java.":                           "there is no JVM; set Go's GOGC, GOMEMLIMIT or GODEBUG in the environment of the daemon",
	"env.":                                "set the environment where the daemon is started",
	"classloader.":                        "there is no class loading: a job is one static binary",
	"pekko.":                              "RPC has no settings of its own; see heartbeat.interval and heartbeat.timeout",
	"akka.":                               "RPC has no settings of its own; see heartbeat.interval and heartbeat.timeout",
	"blob.":                               "job binaries are in high-availability.storageDir",
	"taskmanager.memory.":                 "there is one number: taskmanager.memory.process.size",
	"jobmanager.memory.":                  "the JobManager needs no memory setting; GOMEMLIMIT in its environment bounds it",
	"taskmanager.network.":                "buffers are sized by the runtime, from taskmanager.network.memory.buffer-debloat.target and within taskmanager.memory.process.size",
	"state.backend.rocksdb.":              "pebble needs no tuning; taskmanager.memory.process.size is the one number",
	"state.backend.heap.":                 "the heap backend has no settings",
	"high-availability.zookeeper.":        "Weir elects its leader in etcd or in the shared folder; use high-availability.type",
	"high-availability.jobmanager.port":   "use jobmanager.rpc.port",
	"io.tmp.dirs":                         "use process.taskmanager.working-dir (--data)",
	"rest.bind-port":                      "use rest.port",
	"taskmanager.bind-host":               "use taskmanager.host",
	"jobmanager.execution.failover":       "a failure always restarts all subtasks of the connected operators",
	"pipeline.max-parallelism":            "there is no maximum parallelism to set: any state can be redistributed",
	"pipeline.jars":                       "a job is one binary, which is named on the command line",
	"pipeline.classpaths":                 "a job is one binary, which is named on the command line",
	"execution.checkpointing.unaligned.":  "unaligned checkpoints have two settings: execution.checkpointing.unaligned.enabled and execution.checkpointing.aligned-checkpoint-timeout",
	"restart-strategy.exponential-delay.": "for exponential-delay Weir supports initial-backoff, max-backoff, backoff-multiplier and reset-backoff-threshold",
	"s3.access-key":                       credentials, "s3.access.key": credentials, "s3.secret-key": credentials, "s3.secret.key": credentials, "s3.session-token": credentials,
	"fs.s3a.":            "the settings of S3 begin with s3.: " + "s3.endpoint, s3.endpoint.region, s3.path.style.access",
	"s3.":                "the S3 settings are s3.endpoint, s3.endpoint.region, s3.path.style.access, s3.sse.type, s3.sse.kms.key-id, s3.payload.signing, s3.entropy.key and s3.entropy.length",
	"s3.sse.":            "use s3.sse.type (sse-s3 or sse-kms) and s3.sse.kms.key-id",
	"yarn.":              "queue and containers are flags of the verb `yarn start`, which also takes -D yarn.service.*; other verbs take -yid",
	"kubernetes.":        "pods are set by the values of the Helm chart, and jobs by a WeirJob: see docs/deploy/kubernetes.md",
	"metrics.":           "metrics need no reporter: JobManagers and TaskManagers serve GET /metrics, and with ?names=flink use Flink's names",
	"web.":               "the REST API is set by rest.address and rest.port",
	"security.ssl.":      "use rest.tls.cert-file and rest.tls.key-file",
	"security.kerberos.": "the Kerberos settings are security.kerberos.login.keytab and security.kerberos.login.principal, for HDFS",

	"azure.":               azureSettings,
	"fs.azure.":            azureSettings,
	"fs.azure.account.":    azureCredentials,
	"fs.azure.sas.":        azureCredentials,
	"gs.":                  "the only setting of Google Cloud Storage is gs.endpoint; retries, timeouts and buffers need no tuning",
	"gs.auth.":             "credentials are not settings: they come from Workload Identity, or the file in GOOGLE_APPLICATION_CREDENTIALS",
	"gs.writer.temporary.": "a sink stages its files in .weir-held/ below its own folder",
	"fs.gs.":               "the only setting of Google Cloud Storage is gs.endpoint; credentials come from Workload Identity, or the file in GOOGLE_APPLICATION_CREDENTIALS",
}

// foreignFeatures has the hints for features whose keys Flink has moved from one prefix to another.
// The first entry whose name occurs in a key applies.
var foreignFeatures = []struct{ name, hint string }{
	{"prefer-checkpoint-for-recovery", "after a failure a job always continues from its newest checkpoint; " +
		"a savepoint is a copy of a checkpoint, and the job that took it does not need it to recover"},
	{"file-merging", "file merging is always on: a worker stores the small files of its keyed state in one object for each checkpoint, " +
		"and state up to execution.checkpointing.data-inline-threshold is in the _metadata"},
	{"snapshot-compression", "keyed state in checkpoints and savepoints is compressed with Snappy where that pays; there is nothing to turn on"},
	{"approximate-local-recovery", "recovery is never approximate: a failure restarts all connected subtasks from a checkpoint"},
	{"state-recovery.from-local", localRecovery},
	{"local-recovery", localRecovery},
	{"local-backup", localRecovery},
}

const localRecovery = "local recovery is always on: a subtask that restarts on the same TaskManager " +
	"uses the files of its state in process.taskmanager.working-dir (--data)"

// credentials is the hint for Flink's S3 credential keys. Weir has no such settings, because
// settings are displayed and persisted.
const credentials = "credentials are not settings: they come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws/credentials, or the roles of the host"

// These are the hints for the keys of Flink's Azure file systems.
const (
	azureSettings    = "the settings of Azure Blob Storage are azure.account and azure.endpoint; retries, timeouts and buffers need no tuning"
	azureCredentials = "credentials are not settings: they come from a workload or managed identity, AZURE_STORAGE_KEY, " +
		"AZURE_STORAGE_SAS_TOKEN or AZURE_STORAGE_CONNECTION_STRING"
)

// foreign returns the hint for a Flink setting that Weir does not have. It returns "" for any other
// key, including one that looks like a misspelled Weir setting.
func foreign(key string) string {
	if hint := foreignFeature(key); hint != "" {
		return hint
	}
	best, instead := 0, ""
	for prefix, text := range foreignKeys {
		if strings.HasPrefix(key, prefix) && len(prefix) > best {
			best, instead = len(prefix), text
		}
	}
	if near := nearest(key); near != "" && Distance(key, near) <= 2 {
		return ""
	}
	return instead
}

// foreignFeature returns the hint of foreignFeatures for a key or an environment variable, or "".
func foreignFeature(name string) string {
	for _, f := range foreignFeatures {
		if strings.Contains(dotted(name), dotted(f.name)) {
			return f.hint
		}
	}
	return ""
}
