//go:build cluster

package main

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

const savepointFormat = "%.0f MiB in %.1f s, of which the copy takes %.1f s; the JobManager takes %.1f s of CPU time and %.0f MiB, " +
	"reads %.0f MiB in %.0f requests and writes %.0f MiB in %.0f; workers write %.0f MiB"

// timeStop stops a job with a savepoint in a slow bucket. It returns the shape of a job that
// continues, and the figures of savepointFormat.
func timeStop(t *testing.T, kind string) (next shape, figures []float64) {
	j, _ := checkpointed(t, 300_000, 12, "")
	slowDown(j.s3)
	next = j.shape
	cpuBefore, _ := usage(t, j.JobManagers[0])
	n, began := len(j.s3.Requests()), time.Now()
	next.from = j.stopAs(kind)
	took := time.Since(began)
	cpu, resident := usage(t, j.JobManagers[0])
	var read, reads, written, writes, uploaded float64
	var copyBegan, copyEnded time.Time
	for _, r := range j.s3.Requests()[n:] {
		if r.Method == http.MethodPut && strings.HasSuffix(r.Key, "/_metadata") { // the checkpoint's, then the savepoint's
			copyBegan, copyEnded = copyEnded, r.End
		}
		size := float64(r.Bytes) / mib
		switch {
		case r.Access == workerAccess && r.Method == http.MethodPut:
			uploaded += size
		case r.Access == workerAccess, r.Method == http.MethodDelete:
		case r.Method == http.MethodGet, r.Method == http.MethodHead:
			read += size
			reads++
		default:
			written += size
			writes++
		}
	}
	j.Close()
	_ = os.RemoveAll(j.Dir) // makes room for the next cluster; the harness removes what is left
	size := float64(j.s3.Size("savepoints/")) / mib
	return next, []float64{
		size, took.Seconds(), copyEnded.Sub(copyBegan).Seconds(), cpu - cpuBefore, resident / mib,
		read, reads, written, writes, uploaded,
	}
}

// stopAs does what `weir stop` does, but without the harness's time limit, which earlier releases exceed.
func (j *job) stopAs(kind string) (savepoint string) {
	ctx := j.T.Context()
	op, err := j.Client.Stop(ctx, j.id, api.StopRequest{TargetDirectory: "s3://bucket/savepoints", FormatType: kind})
	if err != nil {
		j.T.Fatal(err)
	}
	result, err := j.Client.Watch(ctx, op, nil)
	if err != nil {
		j.T.Fatal(err)
	}
	j.AwaitJob(j.id, "has ended", func(s *api.Job) bool { return api.Terminal(s.State) })
	return result.Location
}

func canonicalSavepoint(t *testing.T) []float64 {
	_, figures := timeStop(t, api.FormatCanonical)
	return figures
}

// nativeSavepoint also measures the start, from the submission until the workers have all state.
func nativeSavepoint(t *testing.T) []float64 {
	next, figures := timeStop(t, api.FormatNative)
	n := len(next.s3.Requests())
	j := start(t, next, control{Rate: restoreRate})
	d, end := j.awaitFetched(n)
	return append(figures, end.Sub(j.submitted).Seconds(), end.Sub(d[0].Begin).Seconds())
}

// usage returns the CPU time of a process in seconds, and its peak resident memory in bytes.
func usage(t *testing.T, p *harness.Process) (cpu, resident float64) {
	field := func(file, after string, i int) (v float64) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.PID(), file))
		if err == nil {
			_, rest, _ := strings.Cut(string(text), after)
			_, err = fmt.Sscan(strings.Fields(rest)[i], &v)
		}
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	const utime, stime, ticks = 11, 12, 100 // see proc_pid_stat(5)
	return (field("stat", ")", utime) + field("stat", ")", stime)) / ticks, field("status", "VmHWM:", 0) * 1024
}
