package daemon

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"syscall"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/base/network"
)

// endpoint is an address that a daemon listens on or connects to.
type endpoint struct {
	name, host string
	protected  bool     // whether it requires authentication over TLS
	insecure   string   // name of the --insecure-* flag that allows it to be unprotected
	hints      []string // ways to protect it, for the error message
}

// checkExposure returns an error for the first endpoint that is neither protected nor on loopback.
// If an --insecure-* flag allows such an endpoint, it causes a warning instead.
func (o Options) checkExposure(endpoints []endpoint) (warnings []string, err error) {
	for _, x := range endpoints {
		switch {
		case x.protected || network.IsLoopback(x.host):
		case o.Insecure[InsecureAll] || o.Insecure[x.insecure]:
			warnings = append(warnings, fmt.Sprintf("%s %s is open to everybody who reaches it; %v",
				x.name, x.host, advice.Help("cert").For("to make certificates")))
		default:
			return nil, exit.New(exit.CodeUsage, "EXPOSED",
				fmt.Sprintf("%s %s would be open to other hosts without certificates", x.name, x.host),
				append(x.hints, advice.AllowInsecure(x.insecure).String())...)
		}
	}
	return warnings, nil
}

// listen opens a TCP port. If the port is in use, the error suggests changing the given flag.
func listen(name, flag, host string, port int) (net.Listener, error) {
	address := net.JoinHostPort(host, strconv.Itoa(port))
	ln, err := net.Listen("tcp", address)
	switch {
	case err == nil:
		return ln, nil
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, exit.New(exit.CodeConflict, "PORT_IN_USE",
			fmt.Sprintf("%s %s is in use by another process", name, address),
			advice.OtherPort(flag, net.JoinHostPort(host, "PORT")).String())
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, exit.New(exit.CodeUsage, "NOT_MY_ADDRESS",
			fmt.Sprintf("%s %s: no network interface of this machine has this address", name, address))
	}
	cause := err
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		cause = op.Err
	}
	return nil, exit.New(exit.CodeFailed, "CANNOT_LISTEN", fmt.Sprintf("%s %s can't be opened: %v", name, address, cause))
}

// hostNames returns the names that the REST API accepts in the Host header: the configured address
// and the machine's name.
func hostNames(given string) []string {
	names := []string{given}
	// An error is harmless here, because clients can still use an IP address.
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	return names
}

// advertisedAddress returns the address at which other hosts reach a listener. It combines the
// configured host (given) with the port of the listener's address (a). If the configured host is
// 0.0.0.0, it uses an IP address of this machine. It does not use the machine's name, because other
// hosts may be unable to resolve that: a container's name is only in its own /etc/hosts.
func advertisedAddress(a net.Addr, given string) string {
	_, port, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	if ip := net.ParseIP(given); ip == nil || !ip.IsUnspecified() {
		return net.JoinHostPort(given, port)
	}
	if ip := network.HostAddress(); ip != "" {
		return net.JoinHostPort(ip, port)
	}
	return net.JoinHostPort("127.0.0.1", port)
}
