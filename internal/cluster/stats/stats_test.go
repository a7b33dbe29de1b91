package stats

import (
	"os"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

func TestProcess(t *testing.T) {
	before := Process()
	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	p := Process()
	if p.CpuNs == 0 || p.HeapBytes == 0 || p.HeapReservedBytes < p.HeapBytes || p.OtherBytes == 0 ||
		p.Goroutines == 0 || p.Threads == 0 || p.MostDescriptors == 0 || p.Cores == 0 {
		t.Errorf("%v", p)
	}
	if p.Descriptors != before.Descriptors+1 {
		t.Errorf("%d open files, and %d before another one was opened", p.Descriptors, before.Descriptors)
	}
	if sum := Sum(p, nil, p); sum.CpuNs != 2*p.CpuNs || sum.Cores != p.Cores {
		t.Errorf("sum %v", sum)
	}
}

var attempt = job.Attempt{Epoch: 3, N: 1}

// reading returns the report of a subtask with the given count of records and idle time.
func reading(a job.Attempt, records, seconds uint64) *weirpb.Report {
	return &weirpb.Report{
		Subtasks: []*weirpb.Counters{
			{Vertex: 1, Subtask: 2, Epoch: a.Epoch, Attempt: a.N, RecordsIn: records, IdleMs: 1000 * seconds},
		},
	}
}

// TestRate checks that a rate covers only the last seconds, and does not depend on when reports
// arrive.
func TestRate(t *testing.T) {
	id := job.SubtaskID{Vertex: 1, Index: 2}
	records := func(c *weirpb.Counters) uint64 { return c.RecordsIn }
	var r Recent
	start := time.Unix(0, 0)
	for i := range uint64(20) { // 100 a second, then 10
		n := min(i, 10)*100 + max(i, 10)*10 - 100
		late := time.Duration(i%3) * 100 * time.Millisecond
		r.Add(start.Add(time.Duration(i)*time.Second+late), reading(attempt, n, i))
		s, ok := r.Subtask(id, attempt)
		if !ok {
			t.Fatal("no counters")
		}
		want := 100.0
		if i == 0 {
			want = 0
		}
		if got := s.Rate(records); i <= 10 && got != want || i == 19 && got != 10 {
			t.Errorf("after %d s the rate is %v", i, got)
		}
	}
	next := job.Attempt{Epoch: 3, N: 2}
	r.Add(start.Add(20*time.Second), reading(next, 50, 1))
	if _, ok := r.Subtask(id, attempt); ok {
		t.Error("there are counters of an attempt that was replaced")
	}
	if s, _ := r.Subtask(id, next); s.Rate(records) != 50 {
		t.Errorf("the rate of a new attempt is %v", s.Rate(records))
	}
}

// BenchmarkRecent adds one second's reports of a job with 10,000 subtasks on 1,000 TaskManagers.
func BenchmarkRecent(b *testing.B) {
	var reports []*weirpb.Report
	for i := range uint32(1000) {
		r := &weirpb.Report{}
		for v := range uint32(10) {
			r.Subtasks = append(r.Subtasks, &weirpb.Counters{Vertex: v, Subtask: i})
		}
		reports = append(reports, r)
	}
	var recent Recent
	at := time.Unix(0, 0)
	for b.Loop() {
		at = at.Add(time.Second)
		for _, r := range reports {
			recent.Add(at, r)
		}
	}
}

func BenchmarkProcess(b *testing.B) {
	for b.Loop() {
		Process()
	}
}
