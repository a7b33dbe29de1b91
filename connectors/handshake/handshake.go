// Package handshake tells servers that refuse TLS permanently from those that are unavailable. It is kept for
// connectors that were written with it.
package handshake

import "github.com/weirstream/weir/internal/base/network"

// Refused reports whether TLS was not agreed on for a reason that a restart does not mend.
func Refused(err error) bool { return network.TLSRefused(err) }
