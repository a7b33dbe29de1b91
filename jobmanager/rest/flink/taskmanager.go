package flink

import (
	"cmp"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

type taskManager struct {
	ID            string       `json:"id"`
	Path          string       `json:"path"`
	DataPort      int          `json:"dataPort"` // always -1: each worker process has its own port
	JMXPort       int          `json:"jmxPort"`  // always -1
	LastHeartbeat int64        `json:"timeSinceLastHeartbeat"`
	Slots         int          `json:"slotsNumber"`
	FreeSlots     int          `json:"freeSlots"`
	Tasks         int          `json:"assignedTasks"`
	Total         resource     `json:"totalResource"`
	Free          resource     `json:"freeResource"`
	Hardware      hardware     `json:"hardware"`
	Memory        memoryConfig `json:"memoryConfiguration"`
	Blocked       bool         `json:"blocked,omitempty"`
}

type hardware struct {
	CPUs     int   `json:"cpuCores"`
	Physical int64 `json:"physicalMemory"`
	Free     int64 `json:"freeMemory"` // memory available to workers
	Managed  int64 `json:"managedMemory"`
}

// memoryConfig is Flink's memory configuration of a TaskManager. Weir reports all worker memory as
// TaskHeap, because keyed state, records and the program's objects share one heap.
type memoryConfig struct {
	FrameworkHeap    int64 `json:"frameworkHeap"`
	TaskHeap         int64 `json:"taskHeap"`
	FrameworkOffHeap int64 `json:"frameworkOffHeap"`
	TaskOffHeap      int64 `json:"taskOffHeap"`
	Network          int64 `json:"networkMemory"`
	Managed          int64 `json:"managedMemory"`
	Metaspace        int64 `json:"jvmMetaspace"`
	Overhead         int64 `json:"jvmOverhead"`
	TotalFlink       int64 `json:"totalFlinkMemory"`
	TotalProcess     int64 `json:"totalProcessMemory"`
}

// resource is a share of a TaskManager's CPUs and memory. Memory is in MiB.
type resource struct {
	CPUs     float64            `json:"cpuCores"`
	TaskHeap int64              `json:"taskHeapMemory"`
	OffHeap  int64              `json:"taskOffHeapMemory"`
	Managed  int64              `json:"managedMemory"`
	Network  int64              `json:"networkMemory"`
	Extended map[string]float64 `json:"extendedResources"`
}

// resourceOf returns the share of t's resources that corresponds to the given number of slots.
func resourceOf(t *api.TaskManager, slots int) resource {
	share := float64(slots) / float64(max(1, t.SlotsTotal))
	return resource{
		CPUs:     share * float64(t.CPUs),
		TaskHeap: int64(share*float64(t.MemoryBytes)) >> 20,
		Extended: map[string]float64{},
	}
}

// slot is an allocated slot in Flink's format. A slot belongs to one job, and runs the subtasks
// with the same index, one from each vertex.
type slot struct {
	JobID    string   `json:"jobId"`
	Resource resource `json:"resource"`
	Tasks    int      `json:"assignedTasks"`
}

// slotUse tells which job uses a slot, and for how many subtasks.
type slotUse struct {
	job   string
	tasks int
}

// slotUsesOf returns the slots that the jobs use, by TaskManager id. The subtasks of a job that
// have the same index share a slot.
func slotUsesOf(jobs []*api.Job) map[string][]slotUse {
	type place struct {
		taskManager string
		index       int
	}
	all := map[string][]slotUse{}
	for _, j := range jobs {
		tasks := map[place]int{}
		for _, v := range j.Vertices {
			for i := range v.Subtasks {
				if s := &v.Subtasks[i]; s.TaskManagerID != "" && !api.Terminal(s.State) {
					tasks[place{s.TaskManagerID, s.Index}]++
				}
			}
		}
		for at, n := range tasks {
			all[at.taskManager] = append(all[at.taskManager], slotUse{j.ID, n})
		}
	}
	return all
}

// slotsOf converts uses to Flink's format. Slots with more subtasks come first.
func slotsOf(t *api.TaskManager, uses []slotUse) []slot {
	all := []slot{}
	for _, u := range uses {
		all = append(all, slot{u.job, resourceOf(t, 1), u.tasks})
	}
	slices.SortFunc(all, func(a, b slot) int { return cmp.Or(b.Tasks-a.Tasks, cmp.Compare(a.JobID, b.JobID)) })
	return all
}

func taskManagerOf(t *api.TaskManager, uses []slotUse) taskManager {
	f := taskManager{
		ID:            t.ID,
		Path:          t.Host,
		DataPort:      -1,
		JMXPort:       -1,
		LastHeartbeat: t.LastHeartbeat.UnixMilli(),
		Slots:         t.SlotsTotal,
		FreeSlots:     t.SlotsFree,
		Total:         resourceOf(t, t.SlotsTotal),
		Free:          resourceOf(t, t.SlotsFree),
		Hardware:      hardware{CPUs: t.CPUs, Physical: t.HostMemory, Free: t.MemoryBytes},
		Memory:        memoryConfig{TaskHeap: t.MemoryBytes, TotalFlink: t.MemoryBytes, TotalProcess: t.MemoryBytes},
		Blocked:       t.Standing == api.TaskManagerBlocked,
	}
	for _, u := range uses {
		f.Tasks += u.tasks
	}
	return f
}

// TaskManagers returns the response to GET /taskmanagers.
func TaskManagers(all []api.TaskManager, jobs []*api.Job) any {
	list, uses := []taskManager{}, slotUsesOf(jobs)
	for i := range all {
		list = append(list, taskManagerOf(&all[i], uses[all[i].ID]))
	}
	return map[string]any{"taskmanagers": list}
}

type taskManagerDetails struct {
	taskManager
	Metrics        memoryMetrics `json:"metrics"`
	AllocatedSlots []slot        `json:"allocatedSlots"`
}

// memoryMetrics is the combined memory usage of a TaskManager and its workers. -1 means unknown.
type memoryMetrics struct {
	HeapUsed          int64       `json:"heapUsed"`
	HeapCommitted     int64       `json:"heapCommitted"`
	HeapMax           int64       `json:"heapMax"`
	NonHeapUsed       int64       `json:"nonHeapUsed"`
	NonHeapCommitted  int64       `json:"nonHeapCommitted"`
	NonHeapMax        int64       `json:"nonHeapMax"`
	DirectCount       int64       `json:"directCount"`
	DirectUsed        int64       `json:"directUsed"`
	DirectMax         int64       `json:"directMax"`
	MappedCount       int64       `json:"mappedCount"`
	MappedUsed        int64       `json:"mappedUsed"`
	MappedMax         int64       `json:"mappedMax"`
	SegmentsAvailable int64       `json:"nettyShuffleMemorySegmentsAvailable"`
	SegmentsUsed      int64       `json:"nettyShuffleMemorySegmentsUsed"`
	SegmentsTotal     int64       `json:"nettyShuffleMemorySegmentsTotal"`
	ShuffleAvailable  int64       `json:"nettyShuffleMemoryAvailable"`
	ShuffleUsed       int64       `json:"nettyShuffleMemoryUsed"`
	ShuffleTotal      int64       `json:"nettyShuffleMemoryTotal"`
	Collectors        []collector `json:"garbageCollectors"`
}

// collector holds the stats of Go's garbage collector.
type collector struct {
	Name  string `json:"name"`
	Count int64  `json:"count"`
	Time  int64  `json:"time"`
}

// memoryMetricsOf extracts the memory usage from the metrics of a TaskManager. The list of metrics
// is empty until the TaskManager has sent its first report.
func memoryMetricsOf(all []metrics.Metric) memoryMetrics {
	numbers := map[string]int64{}
	for _, m := range all {
		numbers[m.ID] = int64(m.Number)
	}
	of := func(id string) int64 {
		if n, known := numbers["Status."+id]; known {
			return n
		}
		return -1
	}
	m := memoryMetrics{
		HeapUsed:          of("JVM.Memory.Heap.Used"),
		HeapCommitted:     of("JVM.Memory.Heap.Committed"),
		HeapMax:           of("JVM.Memory.Heap.Max"),
		NonHeapUsed:       of("JVM.Memory.NonHeap.Used"),
		NonHeapCommitted:  of("JVM.Memory.NonHeap.Committed"),
		NonHeapMax:        of("JVM.Memory.NonHeap.Max"),
		DirectCount:       of("JVM.Memory.Direct.Count"),
		DirectUsed:        of("JVM.Memory.Direct.MemoryUsed"),
		DirectMax:         of("JVM.Memory.Direct.TotalCapacity"),
		MappedCount:       of("JVM.Memory.Mapped.Count"),
		MappedUsed:        of("JVM.Memory.Mapped.MemoryUsed"),
		MappedMax:         of("JVM.Memory.Mapped.TotalCapacity"),
		SegmentsAvailable: of("Shuffle.Netty.AvailableMemorySegments"),
		SegmentsUsed:      of("Shuffle.Netty.UsedMemorySegments"),
		SegmentsTotal:     of("Shuffle.Netty.TotalMemorySegments"),
		ShuffleAvailable:  of("Shuffle.Netty.AvailableMemory"),
		ShuffleUsed:       of("Shuffle.Netty.UsedMemory"),
		ShuffleTotal:      of("Shuffle.Netty.TotalMemory"),
		Collectors:        []collector{},
	}
	if n := of("JVM.GarbageCollector.All.Count"); n >= 0 {
		m.Collectors = append(m.Collectors, collector{"All", n, of("JVM.GarbageCollector.All.Time")})
	}
	return m
}

// TaskManager returns the response to GET /taskmanagers/{id}. The last parameter holds the
// TaskManager's metrics.
func TaskManager(t *api.TaskManager, jobs []*api.Job, all []metrics.Metric) any {
	uses := slotUsesOf(jobs)[t.ID]
	return taskManagerDetails{taskManagerOf(t, uses), memoryMetricsOf(all), slotsOf(t, uses)}
}
