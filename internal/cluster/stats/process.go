package stats

import (
	"io"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/proto/weirpb"
)

// Process returns the stats of this process. It takes about 0.1 ms, and longer with thousands of
// open files.
func Process() *weirpb.Process {
	s := [...]metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/gc/gomemlimit:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/sched/goroutines:goroutines"},
		{Name: "/sched/threads/total:threads"},
		{Name: "/cpu/classes/gc/pause:cpu-seconds"}, {Name: "/sched/gomaxprocs:threads"},
	}
	metrics.Read(s[:])
	at := func(i int) uint64 {
		if s[i].Value.Kind() != metrics.KindUint64 {
			return 0 // this version of Go lacks the metric
		}
		return s[i].Value.Uint64()
	}
	p := &weirpb.Process{
		HeapBytes: at(0), HeapReservedBytes: at(0) + at(1) + at(2), Collections: at(6), Goroutines: uint32(at(7)),
		Threads: uint32(at(8)),
	}
	p.Cores = uint32(runtime.NumCPU())
	p.OtherBytes = at(4) - at(3) - p.HeapReservedBytes
	if limit := at(5); limit < math.MaxInt64 {
		p.LimitBytes = limit
	}
	if s[9].Value.Kind() == metrics.KindFloat64 { // the runtime sums the pause over GOMAXPROCS CPUs
		p.PauseNs = uint64(s[9].Value.Float64() * 1e9 / float64(max(1, at(10))))
	}
	var used unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &used) == nil {
		p.CpuNs = uint64(used.Utime.Nano() + used.Stime.Nano())
	}
	var fileLimit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &fileLimit) == nil {
		p.MostDescriptors = uint32(min(fileLimit.Cur, math.MaxUint32))
	}
	p.ResidentBytes, p.Descriptors = resident(), descriptors()
	return p
}

// resident returns the physical memory of this process in bytes; 0 if the system has no /proc. It
// leaves out the pages of files, such as mapped indexes, which the system drops when memory is short.
func resident() uint64 {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(b))
	if len(fields) < 3 {
		return 0
	}
	pages, _ := strconv.ParseUint(fields[1], 10, 64) // 0 if it is no number
	ofFiles, _ := strconv.ParseUint(fields[2], 10, 64)
	return (pages - ofFiles) * uint64(os.Getpagesize())
}

// descriptors returns the number of open files of this process.
func descriptors() (n uint32) {
	dir, err := os.Open("/dev/fd")
	if err != nil {
		return 0
	}
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(256)
		n += uint32(len(names))
		if err != nil || len(names) == 0 {
			if err != io.EOF {
				return 0
			}
			return n - 1 // excluding dir itself
		}
	}
}

// Sum adds up the stats of several processes, skipping nil ones. It leaves LimitBytes unset.
func Sum(all ...*weirpb.Process) *weirpb.Process {
	sum := &weirpb.Process{}
	for _, p := range all {
		if p == nil {
			continue
		}
		sum.CpuNs += p.CpuNs
		sum.ResidentBytes += p.ResidentBytes
		sum.HeapBytes += p.HeapBytes
		sum.HeapReservedBytes += p.HeapReservedBytes
		sum.OtherBytes += p.OtherBytes
		sum.Collections += p.Collections
		sum.PauseNs += p.PauseNs
		sum.Goroutines += p.Goroutines
		sum.Threads += p.Threads
		sum.Descriptors += p.Descriptors
		sum.MostDescriptors += p.MostDescriptors
		sum.StateBytes += p.StateBytes
		sum.StateIndexBytes += p.StateIndexBytes
		sum.StateLimitBytes += p.StateLimitBytes
		sum.ExchangeBytes += p.ExchangeBytes
		sum.ExchangeLimitBytes += p.ExchangeLimitBytes
		sum.Processors += p.Processors
		sum.Paused += p.Paused
		sum.Cores = max(sum.Cores, p.Cores)
	}
	return sum
}

// Meter reads the stats of this process, including its recent CPU and GC load. The zero value is
// ready to use, and it is safe for concurrent use.
type Meter struct {
	mu         sync.Mutex
	at         time.Time // time of the baseline reading; zero before the first
	cpu, pause uint64    // CPU and GC pause time of the baseline reading, in ns
	loads      [2]float64
}

// minMeterInterval is the minimum time between two readings that are compared.
const minMeterInterval = time.Second

// Read returns the result of Process with the fields Processors and Paused set. These are averages
// between two readings that are at least a second apart.
func (m *Meter) Read() *weirpb.Process {
	p := Process()
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if passed := now.Sub(m.at); passed >= minMeterInterval {
		if !m.at.IsZero() {
			m.loads = [2]float64{
				(float64(p.CpuNs) - float64(m.cpu)) / float64(passed),
				(float64(p.PauseNs) - float64(m.pause)) / float64(passed),
			}
		}
		m.at, m.cpu, m.pause = now, p.CpuNs, p.PauseNs
	}
	p.Processors, p.Paused = m.loads[0], m.loads[1]
	return p
}
