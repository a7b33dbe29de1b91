package inspect

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime/pprof"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/weirpb"
)

// MaxSeconds is the maximum duration of a profile, in seconds.
const MaxSeconds = 300

const (
	// samples is the maximum number of goroutine stack samples in a blocking profile. At this
	// number, the profile of a worker with a thousand goroutines has a few megabytes.
	samples = 100
	// sampleEvery is the minimum time between two samples. Each sample costs the program about a
	// millisecond.
	sampleEvery = 50 * time.Millisecond
)

// ProcessProfile is the response of one process to a weirpb.Profile request.
type ProcessProfile struct {
	TaskManager string           // "" for a JobManager
	JobID       string           // set for a worker; "" for a JobManager or TaskManager
	Profiled    *weirpb.Profiled // nil if Problem is set
	Problem     error            // why the process returned no profile
}

// WriteProfile takes the requested profile of this process and writes it as a weirpb.Profiled.
// vertices describes the vertices that run in the process.
func WriteProfile(ctx context.Context, to io.Writer, q *weirpb.Profile, vertices []*weirpb.ProfiledVertex) error {
	response, err := profile(ctx, q)
	if err != nil {
		return err
	}
	response.Vertices = vertices
	b, err := proto.Marshal(response)
	if err == nil {
		_, err = to.Write(b)
	}
	return err
}

func profile(ctx context.Context, q *weirpb.Profile) (*weirpb.Profiled, error) {
	var b bytes.Buffer
	took := time.Duration(min(q.Seconds, MaxSeconds)) * time.Second
	switch q.Kind {
	case weirpb.Profile_KIND_CPU:
		if err := pprof.StartCPUProfile(&b); err != nil {
			return nil, &Error{
				Kind: "conflict", Code: "PROFILE_RUNNING",
				Text: "another CPU profile of this process is being taken; try again when it has ended",
			}
		}
		err := pause(ctx, took)
		pprof.StopCPUProfile()
		if err != nil {
			return nil, err
		}
	case weirpb.Profile_KIND_HEAP:
		if err := pprof.Lookup("heap").WriteTo(&b, 0); err != nil {
			return nil, err
		}
	case weirpb.Profile_KIND_GOROUTINES:
		if err := pprof.Lookup("goroutine").WriteTo(&b, 2); err != nil {
			return nil, err
		}
	case weirpb.Profile_KIND_BLOCK:
		return sampleStacks(ctx, took)
	default:
		return nil, &Error{
			Kind: "invalid request", Code: "UNKNOWN_PROFILE",
			Text: fmt.Sprintf("this process has no profile %v; is the JobManager newer?", q.Kind),
		}
	}
	return &weirpb.Profiled{Profiles: [][]byte{b.Bytes()}}, nil
}

// sampleStacks repeatedly samples the stacks of all goroutines for the given duration.
func sampleStacks(ctx context.Context, took time.Duration) (*weirpb.Profiled, error) {
	response := &weirpb.Profiled{}
	every := max(sampleEvery, took/samples)
	for end := time.Now().Add(took); ; {
		var b bytes.Buffer
		if err := pprof.Lookup("goroutine").WriteTo(&b, 0); err != nil {
			return nil, err
		}
		response.Profiles = append(response.Profiles, b.Bytes())
		if time.Until(end) < every {
			return response, nil
		}
		if err := pause(ctx, every); err != nil {
			return nil, err
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
