package profiles

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/pprof/profile"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
)

const (
	// maxRuns is the number of profiles that are kept for download.
	maxRuns = 20
	// MaxSeconds is the longest duration of a profile, as in Flink.
	MaxSeconds = 300
	// responseTimeout is how long processes may take to respond after the profile's duration has
	// passed.
	responseTimeout = 30 * time.Second
)

// Take collects profiles from the processes that a query selects.
type Take func(context.Context, api.ProfileQuery) ([]inspect.ProcessProfile, error)

// Profiler takes profiles in the background. All methods may be called from any goroutine.
type Profiler struct {
	take Take
	now  func() time.Time

	mu     sync.Mutex
	runs   []*run // newest first
	flames map[flameKey]*flames
}

// run is one profile that a client has requested.
type run struct {
	of   api.ProfileQuery // the profiled processes
	view api.Profiling
	data []byte // in pprof's format, compressed
}

// New returns a Profiler that gets profiles with take.
func New(take Take, now func() time.Time) *Profiler {
	return &Profiler{take: take, now: now, flames: map[flameKey]*flames{}}
}

// modes maps Flink's profiling modes to kinds of profiles. WALL keeps both running and waiting
// goroutines, and LOCK only the waiting ones.
var modes = map[string]string{
	"CPU": api.ProfileCPU, "ITIMER": api.ProfileCPU, "ALLOC": api.ProfileHeap, "LOCK": api.ProfileBlock,
	"WALL": api.ProfileBlock,
}

// Start starts to profile the processes that the query selects, and returns without waiting. Only
// one profile of the same processes can run at a time.
func (p *Profiler) Start(of api.ProfileQuery, r api.ProfilingRequest) (api.Profiling, error) {
	of.Kind, of.Seconds = modes[r.Mode], r.Duration
	switch {
	case of.Kind == "":
		return api.Profiling{}, api.NewError(api.ErrInvalid, "BAD_MODE",
			fmt.Sprintf("mode %.40q is not one of CPU, ALLOC, LOCK, WALL, ITIMER", r.Mode))
	case r.Duration < 1 || r.Duration > MaxSeconds:
		return api.Profiling{}, api.NewError(api.ErrInvalid, "BAD_DURATION",
			fmt.Sprintf("a duration of %d s is not between 1 and %d", r.Duration, MaxSeconds))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, old := range p.runs {
		if old.is(of) && old.view.Status == api.ProfilingRunning {
			return api.Profiling{}, api.NewError(api.ErrConflict, "PROFILE_RUNNING",
				"these processes are already being profiled; try again when that profile has ended")
		}
	}
	now := p.now()
	x := &run{
		of: of, view: api.Profiling{
			Status: api.ProfilingRunning, Mode: r.Mode, Duration: int64(r.Duration), TriggerTime: now.UnixMilli(),
		},
	}
	p.runs = append([]*run{x}, p.runs...)
	if len(p.runs) > maxRuns {
		p.runs = p.runs[:maxRuns]
	}
	go p.run(x)
	return x.view, nil
}

func (r *run) is(of api.ProfileQuery) bool {
	return r.of.JobID == of.JobID && r.of.TaskManager == of.TaskManager
}

// run takes the profile x and stores the result in it.
func (p *Profiler) run(x *run) {
	var b bytes.Buffer
	merged, problems, err := p.get(x.of)
	if err == nil {
		if x.view.Mode == "LOCK" {
			onlyWaiting(merged)
		}
		err = merged.Write(&b)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.now().UnixMilli()
	x.view.FinishedTime, x.view.Status, x.view.Message = &at, api.ProfilingFinished, strings.Join(problems, "\n")
	if err != nil {
		x.view.Status, x.view.Message = api.ProfilingFailed, err.Error()
		return
	}
	x.data = b.Bytes()
	x.view.OutputFile = fmt.Sprintf("%s-%d.pb.gz", strings.ToLower(x.view.Mode), x.view.TriggerTime)
}

// get collects and merges the profiles of the processes that q selects.
func (p *Profiler) get(q api.ProfileQuery) (merged *profile.Profile, problems []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(q.Seconds)*time.Second+responseTimeout)
	defer cancel()
	parts, err := p.take(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	return Merge(q.Kind, q.Seconds, parts)
}

// List returns the profiles of the processes that the query selects, newest first.
func (p *Profiler) List(of api.ProfileQuery) []api.Profiling {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := []api.Profiling{}
	for _, r := range p.runs {
		if r.is(of) {
			all = append(all, r.view)
		}
	}
	return all
}

// File returns the content of the profile whose Profiling.OutputFile is name.
func (p *Profiler) File(of api.ProfileQuery, name string) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.runs, func(r *run) bool { return r.is(of) && r.data != nil && r.view.OutputFile == name })
	if i < 0 {
		return nil, api.NewError(api.ErrNotFound, "PROFILE_NOT_FOUND",
			fmt.Sprintf("there is no profile %.80q; a JobManager keeps the last %d", name, maxRuns))
	}
	return p.runs[i].data, nil
}

const (
	// flameSeconds is how long a profile for a flame graph takes.
	flameSeconds = 5
	// flameAge is the age at which a flame graph is refreshed. flameIdle is how long a flame graph
	// is kept after its last request. Both match Flink's defaults.
	flameAge  = time.Minute
	flameIdle = 10 * time.Minute
	// flameRetry is the pause after a profile that failed.
	flameRetry = 10 * time.Second
)

type flameKey struct{ job, kind string }

// flames caches the profile from which the flame graphs of a job's vertices are built.
type flames struct {
	profile *profile.Profile // nil until the first profile is ready
	at      time.Time        // when it was taken
	err     error            // error of the last attempt to take a profile
	next    time.Time        // earliest time of the next refresh
	taking  bool
	asked   time.Time
}

// Flames returns a job's cached profile for flame graphs and the time at which it was taken. The
// profile is nil until the first one is ready. A missing or old profile is refreshed in the
// background.
func (p *Profiler) Flames(job, kind string) (*profile.Profile, time.Time, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, key := p.now(), flameKey{job, kind}
	for k, f := range p.flames {
		if !f.taking && now.Sub(f.asked) > flameIdle {
			delete(p.flames, k)
		}
	}
	f := p.flames[key]
	if f == nil {
		f = &flames{}
		p.flames[key] = f
	}
	f.asked = now
	if !f.taking && !now.Before(f.next) {
		f.taking, f.err = true, nil
		go p.refresh(key, f)
	}
	if f.profile == nil {
		return nil, time.Time{}, f.err
	}
	return f.profile, f.at, nil
}

func (p *Profiler) refresh(key flameKey, f *flames) {
	merged, _, err := p.get(api.ProfileQuery{JobID: key.job, Kind: key.kind, Seconds: flameSeconds})
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	f.taking, f.err, f.next = false, err, now.Add(flameRetry)
	if err == nil {
		f.profile, f.at, f.next = merged, now, now.Add(flameAge)
	}
}
