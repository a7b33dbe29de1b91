package network

import "net"

// IsLoopback reports whether host, a name or an IP address, is reachable only from this machine.
func IsLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
