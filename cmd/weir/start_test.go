package main

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// BinaryOf implements rest.Programs.
func (*fakeCluster) BinaryOf(context.Context, job.ID) ([]byte, error) { return nil, nil }

func (m *fakeCluster) StartAgain(_ context.Context, id job.ID, r api.StartRequest) (api.Submitted, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, j := range m.jobs {
		if j.ID == string(id) && !api.Terminal(j.State) {
			return api.Submitted{}, api.NewError(api.ErrConflict, "JOB_RUNS", "job "+j.ID+" has not ended",
				"weir stop "+j.ID)
		}
	}
	m.started = &r
	m.jobs = append([]*api.Job{{ID: r.ID, Name: "words", State: api.StateFinished, SubmittedAt: at(0)}}, m.jobs...)
	from := r.Restore.Path
	if from == "" && !r.WithoutState {
		from = "/data/chk-5"
	}
	return api.Submitted{JobID: r.ID, StartedFrom: from}, nil
}

func (m *fakeCluster) CheckStart(_ context.Context, _ job.ID, r api.StartRequest) (api.StartCheck, error) {
	c := api.StartCheck{
		From: "/data/chk-5", Possible: true, Bytes: 5000,
		Operators: []api.OperatorCheck{
			{
				UID: "count", Verdict: "mapped", Bytes: 5000,
				States: []api.StateCheck{{Name: "total", Kind: "value", Verdict: "mapped"}},
			},
		},
	}
	if r.Restore.Path != "" {
		c.Possible, c.From, c.Problems, c.Hints = false, r.Restore.Path, []string{`operator "count", state "total": it was a value and is a list now`}, []string{"drop what no operator takes:  -n"}
	}
	return c, nil
}

// TestStartCheck checks that `weir start --check` prints the same report as `weir check` and starts
// nothing.
func TestStartCheck(t *testing.T) {
	for args, want := range map[string]struct {
		exit int
		says string
	}{
		"start words --check":        {0, "words can be started from /data/chk-5: 4.9 KiB of state are restored, 0 B dropped"},
		"start words --check -s /sp": {exitIncompatible, "it was a value and is a list now"},
	} {
		m := newFakeCluster()
		c := weirCommand(t, m, nil, strings.Fields(args)...)
		if c.exit != want.exit || m.started != nil || !strings.Contains(c.stderr, want.says) ||
			!strings.Contains(c.stdout, "total") {
			t.Errorf("weir %s: %v, started %v; want exit %d and %q", args, c, m.started, want.exit, want.says)
		}
	}
	if c := weirCommand(t, newFakeCluster(), nil, "start", "words", "--check", "-o", "json"); !strings.Contains(c.stdout, `"possible": true`) {
		t.Errorf("as JSON: %v", c)
	}
}

func TestStart(t *testing.T) {
	for args, want := range map[string]api.StartRequest{
		"start words": {},
		"start -d -p 3 -D state.backend=rocksdb words": {
			Settings: map[string]string{"parallelism.default": "3", "state.backend.type": "pebble"},
		},
		"start words -s /sp -n -rm claim": {Restore: api.Restore{Path: "/sp", Mode: "CLAIM", AllowNonRestored: true}},
		"start words -D execution.savepoint.path=/sp -D execution.savepoint.ignore-unclaimed-state=true -D execution.savepoint-restore-mode=claim": {
			Restore: api.Restore{Path: "/sp", Mode: "CLAIM", AllowNonRestored: true},
		},
		"start words --without-state": {WithoutState: true},
	} {
		m := newFakeCluster()
		c := weirCommand(t, m, nil, strings.Fields(args)...)
		if c.exit != 0 || m.started == nil {
			t.Errorf("weir %s: %v", args, c)
			continue
		}
		id := m.started.ID
		if detached := strings.Contains(args, "-d "); detached != (c.stdout == id+"\n") {
			t.Errorf("weir %s: %v", args, c)
		}
		from := map[bool]string{false: "it continues from ", true: "it begins without state"}[want.WithoutState]
		if !strings.Contains(c.stderr, from) {
			t.Errorf("weir %s says %q, want %q", args, c.stderr, from)
		}
		m.started.ID = ""
		if d := cmp.Diff(want, *m.started, cmp.Comparer(func(a, b map[string]string) bool { return len(a) == 0 && len(b) == 0 || cmp.Equal(a, b) })); d != "" {
			t.Errorf("weir %s (-want +got):\n%s", args, d)
		}
	}
	for args, want := range map[string]int{
		"start orders": exitConflict, "start nope": exitNotFound, "start": exitUsage, "start words -n": exitUsage,
		"start words -s /sp --without-state": exitUsage,
	} {
		if c := weirCommand(t, newFakeCluster(), nil, strings.Fields(args)...); c.exit != want || c.stdout != "" {
			t.Errorf("weir %s: %v, want exit %d", args, c, want)
		}
	}
}
