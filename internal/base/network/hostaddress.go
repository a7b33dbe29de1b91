package network

import "net"

// HostAddress returns an IP address at which other hosts can reach this one: the first global
// unicast address, preferring IPv4. It returns "" if there is none.
func HostAddress() string {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return ""
	}
	best := ""
	for _, a := range all {
		n, ok := a.(*net.IPNet)
		if !ok || !n.IP.IsGlobalUnicast() {
			continue
		}
		if n.IP.To4() != nil {
			return n.IP.String()
		}
		if best == "" {
			best = n.IP.String()
		}
	}
	return best
}
