package weirtest

import (
	"errors"
	"time"

	"github.com/weirstream/weir/client/api"
)

// Query returns the content of a queryable state for a key, as JSON; "" if there is none.
// The key is written as for `weir query`. If the job is not running yet, Query waits.
func (j *Job) Query(uid, state, key string) string {
	j.t.Helper()
	ctx, cancel := j.context()
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		v, err := j.cluster.JobManager().API().QueryState(ctx, string(j.id), api.StateQuery{UID: uid, State: state, Key: key})
		code := ""
		if e := (*api.Error)(nil); errors.As(err, &e) {
			code = e.Code
		}
		switch {
		case err == nil:
			return string(v.Value)
		case code == "KEY_NOT_FOUND":
			return ""
		case code != "STATE_UNAVAILABLE":
			j.t.Fatalf("ask for state %q of %q: %v", state, uid, err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			j.t.Fatalf("ask for state %q of %q: no response within %v: %v", state, uid, waitTimeout, err)
		}
	}
}
