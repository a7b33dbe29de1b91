package network

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"
)

const (
	// Ports are chosen from lowest up to, but not including, highest. Linux assigns ports from
	// 32,768 on (net.ipv4.ip_local_port_range); other systems begin higher.
	lowest, highest = 10_000, 32_768
	tries           = 1000
)

var (
	mu    sync.Mutex
	taken = map[int]net.Listener{} // ports of this process, each with the unix socket that reserves it (nil outside Linux)
)

// FreeAddresses returns n addresses "127.0.0.1:PORT" without a listener, for servers that must know
// their port before they start.
//
// A restarted server needs the same port again, and no other process may take it meanwhile. So the
// ports are below the ephemeral range, and FreeAddresses does not return them in another process
// until this process has exited.
func FreeAddresses(n int) ([]string, error) {
	mu.Lock()
	defer mu.Unlock()
	var all []string
	for try := 0; len(all) < n; try++ {
		if try == tries {
			return nil, fmt.Errorf("find %d free ports of 127.0.0.1 from %d to %d: %d were tried and %d are free", n,
				lowest, highest-1, tries, len(all))
		}
		port := lowest + rand.IntN(highest-lowest)
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		if take(port, address) {
			all = append(all, address)
		}
	}
	return all, nil
}

// take reserves a port for this process. It returns false if another process has it.
func take(port int, address string) bool {
	if _, ours := taken[port]; ours {
		return false
	}
	var sign net.Listener
	if runtime.GOOS == "linux" { // elsewhere the name would create a file
		var err error
		if sign, err = net.Listen("unix", "@weir-port-"+strconv.Itoa(port)); err != nil {
			return false
		}
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		if sign != nil {
			_ = sign.Close() // an error does not matter: nothing has used it
		}
		return false
	}
	_ = l.Close() // an error does not matter: it has accepted no connection
	taken[port] = sign
	return true
}
