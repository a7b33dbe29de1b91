//go:build cluster

package soak

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// keys is the number of the job's keys. Record id has the key id % keys.
const keys = 300

// target takes the batches of the job, and checks that each record arrives once, in the order of its
// key, and with the right state.
type target struct {
	t *testing.T
	// These fail the next request, before and after its batch is stored.
	refuse, loseResponse atomic.Bool

	mu      sync.Mutex
	batches map[string]bool
	counts  [keys]uint64
}

func (g *target) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || g.refuse.Swap(false) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	g.store(r.URL.Path, string(body))
	if g.loseResponse.Swap(false) {
		w.WriteHeader(http.StatusGatewayTimeout)
	}
}

func (g *target) store(batch, body string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.batches[batch] {
		return
	}
	g.batches[batch] = true
	for line := range strings.Lines(body) {
		var id, before uint64
		_, err := fmt.Sscan(line, &id, &before)
		if want := g.counts[id%keys]; (err != nil || id/keys != want || before != want) && !g.t.Failed() {
			g.t.Errorf("batch %s has %q after %d records of that key", batch, line, want)
		}
		g.counts[id%keys]++
	}
}

// checkComplete checks that exactly the first n records have arrived.
func (g *target) checkComplete(n uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for key, count := range g.counts {
		if want := (n + keys - 1 - uint64(key)) / keys; count != want || n == 0 {
			g.t.Fatalf("key %d has %d of the %d records, want %d", key, count, n, want)
		}
	}
	g.t.Logf("%d records in %d batches have arrived", n, len(g.batches))
}
