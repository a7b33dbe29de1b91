package rest

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
)

// theSkip returns the only skipped record of a fakeCluster, with or without users' data.
func theSkip(data bool) api.SkippedRecord {
	s := api.SkippedRecord{Job: jobA, SkippedAt: at(7), By: "ops", PoisonRecord: api.PoisonRecord{
		ID: "5f3a9c01d2e47b68", Kind: "panic", Operator: "count", Subtask: 1, FoundAt: at(6), Restarts: 2,
		Source: &api.SourceRecord{
			UID: "in", Position: "topic orders, partition 3, offset 17", Split: "topic orders, partition 3",
			Unit: "offset", Offset: 17, Size: 6,
		},
	}}
	if data {
		s.Key, s.Value, s.Source.Content = "ann", `{"Cents":-1}`, []byte("ann,-1")
	}
	return s
}

func (m *fakeCluster) Poison(_ context.Context, id job.ID) (*api.PoisonRecord, error) {
	if id != jobA {
		return nil, m.err
	}
	return ptr(theSkip(true).PoisonRecord), m.err
}

func (m *fakeCluster) Skip(_ context.Context, _ job.ID, r api.SkipRequest, by string) (api.SkippedRecord, error) {
	m.asked = append(m.asked, r, by)
	return theSkip(false), m.err
}

func (m *fakeCluster) Skips(context.Context, job.ID) ([]api.SkippedRecord, error) {
	return []api.SkippedRecord{theSkip(false)}, m.err
}

func (m *fakeCluster) SkippedRecord(context.Context, job.ID, string) (api.SkippedRecord, error) {
	return theSkip(true), m.err
}

// TestSkip checks that the cluster learns who skips a record, and that the audit log tells who has
// read one.
func TestSkip(t *testing.T) {
	var log strings.Builder
	token, line := identity.NewToken(operate, "ops", "", time.Time{})
	m := sampleCluster()
	s := newTestServer(t, m, func(o *Options) {
		o.Tokens, o.Log = tokenFile(t, line), slog.New(slog.NewTextHandler(&log, nil))
	})
	send := func(method, path, body string) int {
		return do(s, method, path, func(r *http.Request) {
			r.Header.Set("Authorization", "Bearer "+token)
			r.Body = io.NopCloser(strings.NewReader(body))
		}).Code
	}
	if status := send("GET", "/jobs/"+jobB+"/poison", ""); status != http.StatusNotFound {
		t.Errorf("a job without a poison record: %d", status)
	}
	status := send("POST", "/jobs/"+jobA+"/skips", `{"id":"5f3a9c01d2e47b68","reason":"negative"}`)
	if status != http.StatusOK || m.asked[0] != (api.SkipRequest{ID: "5f3a9c01d2e47b68", Reason: "negative"}) || m.asked[1] != "ops" {
		t.Errorf("%d, and the cluster was asked for %v", status, m.asked)
	}
	log.Reset()
	send("GET", "/jobs/"+jobA+"/skips/5f3a9c01d2e47b68", "")
	want := `audit who=ops right=operate from=192.0.2.1 did="GET /jobs/{id}/skips/{record}" status=200 id=` + jobA +
		" record=5f3a9c01d2e47b68\n"
	if _, got, _ := strings.Cut(log.String(), "msg="); got != want {
		t.Errorf("log:\n%s\nwant:\n%s", got, want)
	}
}
