package servers

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"testing"
)

// TestAddressesWhileForking listens on each address immediately, while other goroutines start processes.
func TestAddressesWhileForking(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var forking sync.WaitGroup
	defer forking.Wait()
	defer cancel()
	for range 2 {
		forking.Go(func() {
			for exec.CommandContext(ctx, "true").Run() == nil {
			}
		})
	}
	for range 300 {
		l, err := net.Listen("tcp", Addresses(t, 1)[0])
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
