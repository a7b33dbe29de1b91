package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
)

func TestUpgradeShowsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		for done := range uint64(120) {
			m.steps = append(m.steps, api.InProgress(api.OperationProgress{Phase: api.PhaseCopy, Bytes: 120 << 20, CopiedBytes: done << 20}))
		}
		m.steps = append(m.steps, api.Completed(api.OperationResult{}))
		cl, err := client.New(client.Options{Address: unusedAddress, HTTP: httptest.NewTestServer(t, m.handler(t)).Client()})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		u := &upgrade{c: &cli{stderr: &out}, cl: cl, request: api.UpgradeRequest{Mode: api.ModeSavepoint}}
		u.followCopy(t.Context(), &api.Upgrade{Phase: api.UpgradeCheck, OldJob: runningID, NewJob: runningID})
		if want := "savepoint: copy, 10.0 MiB of 120.0 MiB\nsavepoint: copy, 110.0 MiB of 120.0 MiB\n"; out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	})
}
