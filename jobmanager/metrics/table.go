package metrics

import (
	"crypto/x509"
	"math"
	"time"

	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

// kind is the type of a Weir metric. It also determines how the values of an operator's subtasks
// are aggregated.
type kind uint8

const (
	counter kind = iota + 1 // summed over subtasks; the name ends in _total
	gauge                   // summed over subtasks
	lowest                  // a gauge with the minimum over subtasks
	highest                 // a gauge with the maximum over subtasks
)

// form is the Java type of a value in Flink. It determines how the REST API formats the value.
type form uint8

const (
	long form = iota + 1
	double
	float
	boolean
)

// row defines one metric. A row with an empty name exists only under Flink's id, and a row with an
// empty flink only under Weir's name.
type row[T any] struct {
	name  string // without weir_; with a fixed label, if there is one: checkpoints_total{result="failed"}
	kind  kind
	help  string
	flink string  // id in Flink's REST API
	form  form    // type of Flink's value
	times float64 // factor that converts the value to Flink's unit; 0 means 1
	value func(T) float64
}

// none is the value of a metric that does not exist for an object.
var none = math.NaN()

// segment is the size of a buffer for records, in bytes. Flink's is the same.
const segment = 32 << 10

func positive(v uint64) float64 {
	if v == 0 {
		return none
	}
	return float64(v)
}

// processRows are the metrics of a process. Under Flink's names, a TaskManager is summed with its
// workers.
var processRows = []row[*weirpb.Process]{
	{
		"process_cpu_seconds_total", counter, "CPU time.", "Status.JVM.CPU.Time", long, 1e9,
		func(p *weirpb.Process) float64 { return float64(p.CpuNs) / 1e9 },
	},
	{
		"process_cpu_cores", gauge, "CPU cores in use during the last seconds.", "", 0, 0,
		func(p *weirpb.Process) float64 {
			return p.Processors
		},
	},
	{"process_resident_memory_bytes", gauge, "Physical memory, without mapped files.", "", 0, 0, func(p *weirpb.Process) float64 {
		return positive(p.ResidentBytes)
	}},
	{
		"process_heap_bytes", gauge,
		"Heap memory of objects, including those that the garbage collector has not freed yet.",
		"Status.JVM.Memory.Heap.Used", long, 0, func(p *weirpb.Process) float64 { return float64(p.HeapBytes) },
	},
	{
		"process_memory_limit_bytes", gauge, "Memory limit of the process; absent without a limit.", "", 0, 0,
		func(p *weirpb.Process) float64 { return positive(p.LimitBytes) },
	},
	{
		"process_gc_cycles_total", counter, "Garbage collections.", "Status.JVM.GarbageCollector.All.Count", long, 0,
		func(p *weirpb.Process) float64 { return float64(p.Collections) },
	},
	{
		"process_gc_pause_seconds_total", counter, "Time in which the garbage collector has stopped the process.",
		"Status.JVM.GarbageCollector.All.Time", long, 1000, func(p *weirpb.Process) float64 {
			return float64(p.PauseNs) / 1e9
		},
	},
	{"process_goroutines", gauge, "Goroutines.", "", 0, 0, func(p *weirpb.Process) float64 {
		return float64(p.Goroutines)
	}},
	{
		"process_threads", gauge, "Threads of the operating system.", "Status.JVM.Threads.Count", long, 0,
		func(p *weirpb.Process) float64 { return float64(p.Threads) },
	},
	{
		"process_open_fds", gauge, "Open files and connections.", "Status.JVM.FileDescriptor.Open", long, 0,
		func(p *weirpb.Process) float64 { return float64(p.Descriptors) },
	},
	{
		"process_max_fds", gauge, "Limit on open files and connections.", "Status.JVM.FileDescriptor.Max", long, 0,
		func(p *weirpb.Process) float64 { return float64(p.MostDescriptors) },
	},
	{
		"process_state_memory_bytes", gauge, "Memory of keyed state; of workers.", "", 0, 0,
		func(p *weirpb.Process) float64 { return ofWorker(p, p.StateBytes) },
	},
	{
		"process_state_index_bytes", gauge, "Indexes and filters of keyed state on disk, which the operating system should have room to cache; of workers.", "", 0, 0,
		func(p *weirpb.Process) float64 { return ofWorker(p, p.StateIndexBytes) },
	},
	{
		"process_state_memory_limit_bytes", gauge, "Memory for keyed state; of workers.", "", 0, 0,
		func(p *weirpb.Process) float64 { return ofWorker(p, p.StateLimitBytes) },
	},
	{
		"process_exchange_memory_bytes", gauge,
		"Memory of records that wait between subtasks; of workers.", "", 0, 0,
		func(p *weirpb.Process) float64 { return ofWorker(p, p.ExchangeBytes) },
	},
	{
		"process_exchange_memory_limit_bytes", gauge, "Memory for records between subtasks; of workers.", "", 0, 0,
		func(p *weirpb.Process) float64 { return ofWorker(p, p.ExchangeLimitBytes) },
	},

	{flink: "Status.JVM.CPU.Load", form: double, value: func(p *weirpb.Process) float64 {
		return min(1, p.Processors/float64(max(1, p.Cores)))
	}},
	{flink: "Status.JVM.Memory.Heap.Committed", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.HeapReservedBytes)
	}},
	{flink: "Status.JVM.Memory.Heap.Max", form: long, value: func(p *weirpb.Process) float64 {
		return orMinusOne(p.LimitBytes)
	}},
	{flink: "Status.JVM.Memory.NonHeap.Used", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.OtherBytes)
	}},
	{flink: "Status.JVM.Memory.NonHeap.Committed", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.OtherBytes)
	}},
	{flink: "Status.JVM.Memory.NonHeap.Max", form: long, value: minusOne},
	{flink: "Status.JVM.GarbageCollector.All.TimeMsPerSecond", form: double, value: func(p *weirpb.Process) float64 {
		return 1000 * p.Paused
	}},

	// Go's collector has no generations. Each collection is reported as a G1 young collection,
	// which most dashboards query.
	{
		flink: "Status.JVM.GarbageCollector.G1_Young_Generation.Count", form: long,
		value: func(p *weirpb.Process) float64 {
			return float64(p.Collections)
		},
	},
	{flink: "Status.JVM.GarbageCollector.G1_Young_Generation.Time", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.PauseNs / 1e6)
	}},
	{flink: "Status.JVM.GarbageCollector.G1_Old_Generation.Count", form: long, value: zero},
	{flink: "Status.JVM.GarbageCollector.G1_Old_Generation.Time", form: long, value: zero},

	// A Go program has no classes, and no buffers outside of its heap.
	{flink: "Status.JVM.Memory.Metaspace.Used", form: long, value: zero},
	{flink: "Status.JVM.Memory.Metaspace.Committed", form: long, value: zero},
	{flink: "Status.JVM.Memory.Metaspace.Max", form: long, value: minusOne},
	{flink: "Status.JVM.Memory.Direct.Count", form: long, value: zero},
	{flink: "Status.JVM.Memory.Direct.MemoryUsed", form: long, value: zero},
	{flink: "Status.JVM.Memory.Direct.TotalCapacity", form: long, value: zero},
	{flink: "Status.JVM.Memory.Mapped.Count", form: long, value: zero},
	{flink: "Status.JVM.Memory.Mapped.MemoryUsed", form: long, value: zero},
	{flink: "Status.JVM.Memory.Mapped.TotalCapacity", form: long, value: zero},
	{flink: "Status.JVM.ClassLoader.ClassesLoaded", form: long, value: zero},
	{flink: "Status.JVM.ClassLoader.ClassesUnloaded", form: long, value: zero},
}

func zero(*weirpb.Process) float64     { return 0 }
func minusOne(*weirpb.Process) float64 { return -1 }

func orMinusOne(v uint64) float64 {
	if v == 0 {
		return -1
	}
	return float64(v)
}

// ofWorker returns v if p is a worker, and none for other processes.
func ofWorker(p *weirpb.Process, v uint64) float64 {
	if p.StateLimitBytes+p.ExchangeLimitBytes == 0 {
		return none
	}
	return float64(v)
}

// taskManagerRows are the metrics of a TaskManager.
var taskManagerRows = []row[*stats.TaskManager]{
	{"taskmanager_slots", gauge, "Slots.", "", 0, 0, func(t *stats.TaskManager) float64 { return float64(t.Slots) }},
	{"taskmanager_workers", gauge, "Running workers.", "", 0, 0, func(t *stats.TaskManager) float64 {
		return float64(len(t.Workers))
	}},
	{
		"taskmanager_connected", gauge, "1 while the TaskManager is connected to the leading JobManager, else 0.", "",
		0, 0, func(t *stats.TaskManager) float64 { return bit(t.Connected) },
	},
	{
		"taskmanager_memory_limit_bytes", gauge, "Memory for all workers together.", "", 0, 0,
		func(t *stats.TaskManager) float64 { return positive(t.Memory) },
	},
	{
		"taskmanager_refused_total", counter,
		"Connections and messages that the TaskManager and its workers have refused.", "", 0, 0,
		func(t *stats.TaskManager) float64 { return float64(t.Refused) },
	},
}

// workersRows are Flink's metrics for the sum of a TaskManager's workers.
var workersRows = []row[*weirpb.Process]{
	{flink: "Status.Flink.Memory.Managed.Used", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.StateBytes)
	}},
	{flink: "Status.Flink.Memory.Managed.Total", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.StateLimitBytes)
	}},
	{flink: "Status.Shuffle.Netty.TotalMemorySegments", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.ExchangeLimitBytes / segment)
	}},
	{flink: "Status.Shuffle.Netty.AvailableMemorySegments", form: long, value: func(p *weirpb.Process) float64 {
		return float64(unused(p) / segment)
	}},
	{flink: "Status.Shuffle.Netty.UsedMemorySegments", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.ExchangeBytes / segment)
	}},
	{flink: "Status.Shuffle.Netty.TotalMemory", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.ExchangeLimitBytes)
	}},
	{flink: "Status.Shuffle.Netty.AvailableMemory", form: long, value: func(p *weirpb.Process) float64 {
		return float64(unused(p))
	}},
	{flink: "Status.Shuffle.Netty.UsedMemory", form: long, value: func(p *weirpb.Process) float64 {
		return float64(p.ExchangeBytes)
	}},
	{flink: "Status.Shuffle.Netty.RequestedMemoryUsage", form: long, value: func(p *weirpb.Process) float64 {
		return math.Floor(100 * float64(p.ExchangeBytes) / max(1, float64(p.ExchangeLimitBytes)))
	}},
}

func unused(p *weirpb.Process) uint64 {
	return p.ExchangeLimitBytes - min(p.ExchangeBytes, p.ExchangeLimitBytes)
}

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// jobManagerRows are the metrics of every JobManager, including standbys.
var jobManagerRows = []row[*stats.JobManager]{
	{"leader", gauge, "1 if this JobManager leads, 0 if it stands by.", "", 0, 0, func(j *stats.JobManager) float64 {
		return bit(j.Leads)
	}},
	{
		"leader_epoch", gauge, "Epoch of its leadership; it increases with each new leader.", "", 0, 0,
		func(j *stats.JobManager) float64 { return positive(j.Epoch) },
	},
	{
		"jobmanager_refused_total", counter, "Connections and calls that this JobManager has refused.", "", 0, 0,
		func(j *stats.JobManager) float64 { return float64(j.Refused) },
	},
	{
		"etcd_request_failures_total", counter, "Requests to etcd that have failed, or whose result is not known.", "",
		0, 0, func(j *stats.JobManager) float64 { return float64(j.StoreFailures) },
	},
	{
		"ha_store_upkeep_failed", gauge, "1 if the HA store is filling, or refuses its upkeep; /readyz?verbose says what to do.", "",
		0, 0, func(j *stats.JobManager) float64 { return bit(j.StoreProblem) },
	},
}

// clusterRows are the metrics of the cluster, which only the leader reports.
var clusterRows = []row[*stats.Cluster]{
	{
		`jobs{state="running"}`, gauge, "Jobs that have not ended (running), and ended jobs that are still retained.",
		"numRunningJobs", long, 0, func(c *stats.Cluster) float64 { return float64(len(c.Jobs)) },
	},
	{`jobs{state="finished"}`, gauge, "", "", 0, 0, func(c *stats.Cluster) float64 { return float64(c.Finished) }},
	{`jobs{state="canceled"}`, gauge, "", "", 0, 0, func(c *stats.Cluster) float64 { return float64(c.Canceled) }},
	{`jobs{state="failed"}`, gauge, "", "", 0, 0, func(c *stats.Cluster) float64 { return float64(c.Failed) }},
	{
		"taskmanagers", gauge, "Registered TaskManagers.", "numRegisteredTaskManagers", long, 0,
		func(c *stats.Cluster) float64 { return float64(c.TaskManagers) },
	},
	{"slots", gauge, "Slots of all TaskManagers.", "taskSlotsTotal", long, 0, func(c *stats.Cluster) float64 {
		return float64(c.Slots)
	}},
	{
		"slots_wanted", gauge, "Slots that the cluster should have: those that jobs use or wait for.", "", 0, 0,
		func(c *stats.Cluster) float64 { return float64(c.WantedSlots) },
	},
	{"slots_free", gauge, "Slots that no job uses.", "taskSlotsAvailable", long, 0, func(c *stats.Cluster) float64 {
		return float64(c.FreeSlots)
	}},
}

// failedRows are the metrics of a FAILED job that nothing has replaced.
var failedRows = []row[stats.Job]{
	{"job_failed", gauge, "1 for a FAILED job that nothing has replaced.", "", 0, 0, func(stats.Job) float64 { return 1 }},
}

// certificate is a certificate together with the time of the request.
type certificate struct {
	*x509.Certificate
	now time.Time
}

// certificateRows are the metrics of a certificate that a process uses. They subtract Unix times,
// because a time.Duration ends at 292 years.
var certificateRows = []row[certificate]{
	{
		"certificate_remaining_seconds", gauge, "Time until the certificate expires.", "", 0, 0,
		func(c certificate) float64 { return float64(c.NotAfter.Unix() - c.now.Unix()) },
	},
	{
		"certificate_lifetime_seconds", gauge, "Time for which it was issued.", "", 0, 0,
		func(c certificate) float64 { return float64(c.NotAfter.Unix() - c.NotBefore.Unix()) },
	},
}
