package http_test

import (
	"log/slog"
	nethttp "net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestEventsWithoutIDs: the source warns once of a stream that can't be continued exactly.
func TestEventsWithoutIDs(t *testing.T) {
	for body, want := range map[string]int{
		"id: 1\ndata: a\n\n: a comment\n\nid: 2\ndata: b\n\n": 0,
		"data: a\n\ndata: b\n\n":                              1,
		"id: 1\ndata: a\n\ndata: b\n\n":                       1,
		"id: 1\ndata: a\n\nid: 1\ndata: b\n\n":                1,
	} {
		synctest.Test(t, func(t *testing.T) {
			rt, m := observed(t)
			rt.Log = slog.New(slog.DiscardHandler)
			r := startReader(t, rt, "http://x/events", func(n int64, _ *nethttp.Request) (*nethttp.Response, error) {
				if n > 1 {
					return refused(nethttp.StatusNoContent), nil
				}
				return text(body), nil
			})
			if events, err := pollAfter(r, time.Minute); err != nil || len(events) != 2 {
				t.Fatalf("%q: %v, %v", body, events, err)
			}
			if len(m.warnings) != want || want > 0 && !strings.HasPrefix(m.warnings[0], "http://x/events ") {
				t.Errorf("%q: the warnings are %q", body, m.warnings)
			}
		})
	}
}
