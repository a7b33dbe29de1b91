package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
)

func (m *fakeCluster) LineageSnapshots(ctx context.Context, _ job.ID) (api.Snapshots, error) {
	return m.Snapshots(ctx)
}

func (m *fakeCluster) diff(_ context.Context, from, to string, q api.EntryQuery) (api.EntryChanges, error) {
	m.asked = append(m.asked, q)
	return api.EntryChanges{From: from, To: to, Changed: 1, Changes: []api.EntryChange{{
		Operator: "count", Change: "changed", EntryPlace: api.EntryPlace{State: "total", Key: `"ann"`}, From: "1", To: "2",
	}}}, m.err
}

func (m *fakeCluster) history(_ context.Context, _ api.Snapshots, _ string, q api.EntryQuery) (api.KeyHistory, error) {
	m.asked = append(m.asked, q)
	return api.KeyHistory{Snapshots: []api.KeyVersion{{
		Path: "/data/chk-4", Type: "checkpoint", JobID: jobA, Checkpoint: 4, TakenAt: at(8),
		Entries: []api.KeyEntry{{EntryPlace: api.EntryPlace{State: "total", Key: `"ann"`}, Value: "2"}},
	}}}, m.err
}

func (m *fakeCluster) largest(_ context.Context, path string, q api.EntryQuery) (api.LargestKeys, error) {
	m.asked = append(m.asked, q)
	return api.LargestKeys{Path: path, Keys: []api.KeySize{
		{Operator: "count", State: "total", Key: `"ann"`, Bytes: 13, Entries: 1},
	}}, m.err
}

// TestEntryRoutes checks that keys and values need the right operate, that such a token reads only
// the cluster's own snapshots, and that a bad request does not reach the cluster.
func TestEntryRoutes(t *testing.T) {
	const listed, key = "/backup/weir/savepoint-012345-4f2a", "&operator=count&key=ann"
	for _, c := range []struct {
		url   string
		right identity.Right
		code  string
	}{
		{"/snapshots/diff/entries?from=" + listed + "&to=" + listed, operate, ""},
		{"/snapshots/diff/entries?from=" + listed + "&to=/home/ann", operate, rightTooLow},
		{"/snapshots/diff/entries?from=/home/ann&to=" + listed, operate, rightTooLow},
		{"/snapshots/diff/entries?from=/home/ann&to=" + listed, submit, ""},
		{"/snapshots/largest?limit=1000&path=" + listed, operate, ""},
		{"/snapshots/largest?limit=1001&path=" + listed, operate, "BAD_LIMIT"},
		{"/snapshots/largest?limit=0&path=" + listed, operate, "BAD_LIMIT"},
		{"/snapshots/largest?path=/home/ann", operate, rightTooLow},
		{"/snapshots/history?job=" + jobA + key, operate, ""},
		{"/snapshots/history?folder=/backup/weir/old" + key, operate, ""},
		{"/snapshots/history?folder=/home/ann" + key, operate, rightTooLow},
		{"/snapshots/history?folder=/home/ann&job=" + jobA + key, operate, "NO_SNAPSHOT"},
		{"/snapshots/history?job=" + jobA, operate, "NO_KEY"},
	} {
		u, err := url.Parse(c.url)
		if err != nil {
			t.Fatal(err)
		}
		rt := unversionedRoutes[slices.IndexFunc(unversionedRoutes, func(rt route) bool { return rt.path == u.Path })]
		if rt.right != operate {
			t.Errorf("%s needs the right %v", rt.path, rt.right)
		}
		m := sampleCluster()
		s := newTestServer(t, m, nil)
		w := do(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r = r.WithContext(context.WithValue(r.Context(), principalKey{}, &principal{name: "ann", right: c.right}))
			if err := rt.handle(s, w, r); err != nil {
				s.writeError(w, r, err)
			}
		}), "GET", c.url, nil)
		var e api.Error
		if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil {
			t.Fatal(err)
		}
		if e.Code != c.code || (len(m.asked) == 1) != (c.code == "") {
			t.Errorf("%s with the right %v: %d %s, want the code %q", c.url, c.right, w.Code, w.Body, c.code)
		}
	}
}
