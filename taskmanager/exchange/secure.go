package exchange

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"time"
)

// Records travel to other hosts over TLS, if the cluster has certificates. Workers are programs of users and must
// never have a key of the cluster. So each worker makes a key of its own, which proves nothing. The handshake of
// this package does: its MACs also cover a value that both ends derive from the TLS connection (RFC 9266). Somebody
// in between has two connections with different values, and does not know the job's secret.

// secured is a TLS connection. Close closes the TCP connection below without a farewell, for which a TLS connection
// may wait. The peer sees the end either way.
type secured struct{ *tls.Conn }

// Close implements net.Conn.
func (c secured) Close() error { return c.NetConn().Close() }

// newCertificate returns a certificate with a new key, which nobody has signed.
func newCertificate() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	t := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Unix(1<<33, 0)}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// secure makes conn a TLS connection if it crosses the network and NetworkOptions.TLS is set. binding is the value that the
// MACs of the handshake cover; nil without TLS. The caller bounds the time.
func (n *Network) secure(ctx context.Context, conn net.Conn, dials bool) (c net.Conn, binding []byte, err error) {
	if !n.options.TLS || conn.RemoteAddr().Network() != "tcp" {
		return conn, nil, nil
	}
	o := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		InsecureSkipVerify: true, // the handshake of this package follows, and proves the peer's identity
	}
	t := tls.Client(conn, o)
	if !dials {
		o.Certificates = []tls.Certificate{n.certificate}
		t = tls.Server(conn, o)
	}
	if err := t.HandshakeContext(ctx); err != nil {
		return nil, nil, fmt.Errorf("TLS: %w", err)
	}
	s := t.ConnectionState()
	binding, err = s.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
	return secured{t}, binding, err
}
