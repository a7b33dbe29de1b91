package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

// Profile returns results for two TaskManagers. The first has a profile with two samples, one of
// which belongs to an operator. The second TaskManager fails to respond.
func (m *fakeCluster) Profile(_ context.Context, q api.ProfileQuery) ([]inspect.ProcessProfile, error) {
	m.mu.Lock()
	m.requests = append(m.requests, fmt.Sprintf("%+v", q))
	m.mu.Unlock()
	if q.Kind == api.ProfileGoroutines {
		return []inspect.ProcessProfile{
			{
				TaskManager: "tm-5d41",
				Profiled:    &weirpb.Profiled{Profiles: [][]byte{[]byte("goroutine 1 [running] {subtask: 0, uid: count}:\nmain.\x1b()\n")}},
			},
		}, nil
	}
	p := &profile.Profile{
		SampleType: []*profile.ValueType{{Type: "cpu", Unit: "nanoseconds"}}, PeriodType: &profile.ValueType{},
	}
	for i, name := range []string{"main.parse", "runtime.gcDrain"} {
		f := &profile.Function{ID: uint64(i + 1), Name: name}
		l := &profile.Location{ID: f.ID, Line: []profile.Line{{Function: f}}}
		s := &profile.Sample{
			Value: []int64{3e9}, Location: []*profile.Location{l},
			Label: map[string][]string{"uid": {"count"}, "subtask": {"0"}},
		}
		if i > 0 {
			s.Value[0], s.Label = 1e9, nil
		}
		p.Function, p.Location, p.Sample = append(p.Function, f), append(p.Location, l), append(p.Sample, s)
	}
	var b bytes.Buffer
	err := p.Write(&b)
	return []inspect.ProcessProfile{
		{TaskManager: "tm-5d41", Profiled: &weirpb.Profiled{Profiles: [][]byte{b.Bytes()}}},
		{TaskManager: "tm-77ab", Problem: fmt.Errorf("TaskManager tm-77ab (10.0.0.5) does not respond")},
	}, err
}

func TestProfile(t *testing.T) {
	dir := t.TempDir()
	var all strings.Builder
	for _, args := range []string{"profile orders", "profile orders -o wide --seconds 1", "profile orders --heap",
		"profile tm-5d41 -o json", "profile jobmanager --goroutines", "profile orders --out DIR/cpu.pb.gz",
		"profile orders --out DIR/none/x", "profile orders --seconds 1000", "profile orders --cpu --heap", "profile nope", "profile"} {
		c := weirCommand(t, newFakeCluster(), nil, strings.Fields(strings.ReplaceAll(args, "DIR", dir))...)
		fmt.Fprintf(&all, "$ weir %s\n%s", args, strings.ReplaceAll(c.String(), dir, "DIR"))
	}
	golden(t, "profile.txt", all.String())
	b, err := os.ReadFile(filepath.Join(dir, "cpu.pb.gz"))
	if err != nil {
		t.Fatal(err)
	}
	if p, err := profile.ParseData(b); err != nil || len(p.Sample) != 2 {
		t.Errorf("the file has %v, %v", p, err)
	}
}
