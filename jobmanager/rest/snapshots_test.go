package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/savepoint"
)

func (m *fakeCluster) Snapshots(context.Context) (api.Snapshots, error) {
	return api.Snapshots{Folders: []string{"/backup/weir", "/data/checkpoints"}, Snapshots: []api.Snapshot{
		{
			Path: "/backup/weir/savepoint-012345-4f2a", Type: "savepoint-canonical", JobID: jobA, Job: "orders",
			Owner: api.SnapshotOfUser, Checkpoint: 4, TakenAt: at(8), Bytes: 5000, Operators: 2, NeededBy: []string{jobB},
		},
		{
			Path: "/backup/weir/half", Owner: api.SnapshotOfUser, TakenAt: at(7), NeededBy: []string{},
			Problem: "snapshot /backup/weir/half: snapshot is damaged: it ends after 7 bytes",
		},
	}}, m.err
}

func (m *fakeCluster) ListsSnapshot(_ context.Context, path string) (bool, error) {
	return strings.HasPrefix(path, "/backup/weir/"), m.err
}

func (m *fakeCluster) DescribeSnapshot(_ context.Context, path string) (savepoint.Description, error) {
	return savepoint.Description{Location: path, Type: "savepoint-canonical", JobID: jobA, JobName: "orders",
		CheckpointID: 4, Kind: "savepoint", TriggeredAt: at(8), Bytes: 5000, Files: 2, SelfContained: true,
		RefersTo: []string{}, Operators: []savepoint.Operator{
			{UID: "count", Parallelism: 2, KeyType: "string", States: []savepoint.State{{
				Name: "total", Kind: "value", ID: 1, Type: "int64", Versions: 1,
			}}, Runs: 2, Entries: 90, Bytes: 5000, Overlap: 1},
		}}, m.err
}

func (m *fakeCluster) DiffSnapshots(_ context.Context, from, to string) (savepoint.Difference, error) {
	return savepoint.Difference{From: from, To: to, Operators: []savepoint.OperatorDiff{{
		UID: "count", Change: savepoint.Added, To: &savepoint.Operator{UID: "count", States: []savepoint.State{}},
		States: []savepoint.StateDiff{},
	}}, OnlyTo: savepoint.Share{Files: 2, Bytes: 5000}}, m.err
}

func (m *fakeCluster) VerifySnapshot(_ context.Context, r api.VerificationRequest) (string, error) {
	m.asked = append(m.asked, r)
	return triggerOrDefault(r.TriggerID), m.err
}

func (m *fakeCluster) Verification(context.Context, string) (*api.Operation, error) {
	return api.Completed(api.OperationResult{Location: "/backup/weir/savepoint-012345-4f2a",
		Verification: &api.Verification{
			Files: 2, Bytes: 5000, Problems: []api.FileProblem{{
				Operator: "count", Subtask: 1, Run: "r7", File: "r7-0.sst", Error: "digest is 00, want 7f",
			}},
		}}), m.err
}

func (m *fakeCluster) CheckStart(_ context.Context, _ job.ID, r api.StartRequest) (api.StartCheck, error) {
	m.asked = append(m.asked, r)
	return api.StartCheck{Possible: true, From: "/data/chk-4", Bytes: 5000, Warnings: []string{}, Problems: []string{},
		Hints: []string{}, Operators: []api.OperatorCheck{
			{
				UID: "count", Verdict: "mapped", Parallelism: 2, Bytes: 5000,
				States: []api.StateCheck{{
					Name: "total", Kind: "value", Verdict: "mapped", Stored: "int64", Program: "int64",
				}},
			},
		}}, m.err
}

func (m *fakeCluster) JobSettings(context.Context, job.ID) ([]api.Setting, error) {
	return []api.Setting{{
		Key: "parallelism.default", Value: "2", Origin: "submission",
		Doc: "parallelism of operators that do not set their own",
	}}, m.err
}

// TestReadSnapshots checks that a token without the submit right can read only the cluster's own
// snapshots.
func TestReadSnapshots(t *testing.T) {
	const listed, other = "/backup/weir/savepoint-012345-4f2a", "/home/<b>ann</b>"
	for _, c := range []struct {
		path   string
		right  identity.Right
		status int
		code   string
	}{
		{listed, read, 200, ""},
		{other, read, 403, rightTooLow},
		{other, operate, 403, rightTooLow},
		{other, submit, 200, ""},
		{"", submit, 400, "NO_SNAPSHOT"},
		{"savepoint-1", submit, 400, "BAD_PATH"},
		{"/backup/weir/a\nb", submit, 400, "BAD_PATH"},
	} {
		s := newTestServer(t, sampleCluster(), nil)
		for _, request := range []struct {
			handle func(http.ResponseWriter, *http.Request) error
			query  url.Values
			body   string
		}{
			{s.describeSnapshot, url.Values{"path": {c.path}}, ""},
			{s.diffSnapshots, url.Values{"from": {listed}, "to": {c.path}}, ""},
			{s.verifySnapshot, nil, fmt.Sprintf(`{"path":%q}`, c.path)},
		} {
			w := do(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r = r.WithContext(context.WithValue(r.Context(), principalKey{}, &principal{name: "ann", right: c.right}))
				if err := request.handle(w, r); err != nil {
					s.writeError(w, r, err)
				}
			}), "POST", "/?"+request.query.Encode(), func(r *http.Request) {
				r.Body = io.NopCloser(strings.NewReader(request.body))
			})
			var e api.Error
			if w.Code >= 300 {
				if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil {
					t.Fatal(err)
				}
			}
			if want := c.status; w.Code != want && !(want == 200 && w.Code == 202) || e.Code != c.code ||
				len(e.Errors) > 1 {
				t.Errorf("%q with the right %v: %d %s, want %d %s", c.path, c.right, w.Code, w.Body, c.status, c.code)
			}
		}
	}
}
