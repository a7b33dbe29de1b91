package network

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

const envAsk = "WEIR_TEST_FREEPORT"

func TestMain(m *testing.M) {
	if os.Getenv(envAsk) == "" {
		os.Exit(m.Run())
	}
	all, err := FreeAddresses(20)
	fmt.Println(strings.Join(all, " "), err)
	_, _ = io.Copy(io.Discard, os.Stdin) // until the test ends this process
}

// TestAddresses checks that no port is returned twice, and that a server can listen on each.
func TestAddresses(t *testing.T) {
	seen := map[string]bool{}
	for range 30 {
		all, err := FreeAddresses(10)
		if err != nil || len(all) != 10 {
			t.Fatalf("%v, %v", all, err)
		}
		for _, address := range all {
			if seen[address] {
				t.Errorf("%s was given out twice", address)
			}
			seen[address] = true
			l, err := net.Listen("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
		}
	}
}

// TestOtherProcess checks that ports reserved by another process are not returned, even if nothing
// listens on them.
func TestOtherProcess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has names of sockets that end with their process")
	}
	other := exec.Command(os.Args[0])
	other.Env = append(os.Environ(), envAsk+"=1")
	stdin, err := other.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := other.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(stdout).ReadString('\n')
	ports := strings.Fields(line)
	if err != nil || len(ports) != 21 || ports[20] != "<nil>" {
		t.Fatalf("the other process says %q, %v", line, err)
	}
	mu.Lock()
	defer mu.Unlock()
	port := func(address string) (n int) {
		_, err := fmt.Sscanf(address, "127.0.0.1:%d", &n)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, address := range ports[:20] {
		if take(port(address), address) {
			t.Errorf("%s is taken twice", address)
		}
	}
	stdin.Close()
	if err := other.Wait(); err != nil {
		t.Fatal(err)
	}
	if !take(port(ports[0]), ports[0]) {
		t.Errorf("%s is still taken after its process", ports[0])
	}
}
