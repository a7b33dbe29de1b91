package network

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
)

// transientAlerts lists the peer's TLS alerts, as package tls words them, that may not recur on the
// next attempt.
var transientAlerts = []string{"tls: expired certificate", "tls: internal error"}

// TLSRefused reports whether a TLS handshake has failed for a permanent reason, so that a connector
// fails its job instead of retrying: the server has no TLS, requires another certificate or
// version, or has a certificate from an unknown CA. An expired certificate on either side
// does not count, because it will be renewed, nor does an internal error of the server.
func TLSRefused(err error) bool {
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		return true
	}
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		invalid, ok := errors.AsType[x509.CertificateInvalidError](cert.Err)
		return !ok || invalid.Reason != x509.Expired
	}
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" && !slices.Contains(transientAlerts, alert.Err.Error())
}
