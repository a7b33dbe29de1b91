package network_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/base/network"
)

func TestRefused(t *testing.T) {
	plain, secure, strict := httptest.NewServer(nil), httptest.NewTLSServer(nil), httptest.NewUnstartedServer(nil)
	strict.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	strict.StartTLS()
	later := func() time.Time { return secure.Certificate().NotAfter.Add(time.Hour) }
	late := httptest.NewUnstartedServer(nil)
	late.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(), Time: later}
	late.TLS.ClientCAs.AddCert(secure.Certificate())
	late.StartTLS()
	gone := httptest.NewServer(nil)
	gone.Close()
	for _, s := range []*httptest.Server{plain, secure, strict, late} {
		defer s.Close()
	}
	known := x509.NewCertPool()
	known.AddCert(secure.Certificate())
	for name, c := range map[string]struct {
		server *httptest.Server
		config *tls.Config
		want   bool
	}{
		"no TLS":                {plain, &tls.Config{}, true},
		"unknown CA":            {secure, &tls.Config{}, true},
		"another name":          {secure, &tls.Config{RootCAs: known, ServerName: "other"}, true},
		"wants a certificate":   {strict, &tls.Config{RootCAs: known}, true},
		"certificate has ended": {secure, &tls.Config{RootCAs: known, Time: later}, false},
		"ours has ended":        {late, &tls.Config{RootCAs: known, Certificates: secure.TLS.Certificates}, false},
		"unavailable":           {gone, &tls.Config{}, false},
		"all is well":           {secure, &tls.Config{RootCAs: known}, false},
	} {
		conn, err := tls.Dial("tcp", c.server.Listener.Addr().String(), c.config)
		if err == nil {
			_, _ = io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
			_, err = io.ReadAll(conn) // the server refuses our certificate only now
			conn.Close()
		}
		if got := network.TLSRefused(fmt.Errorf("connect: %w", err)); got != c.want {
			t.Errorf("%s: %v is refused: %v", name, err, got)
		}
	}
}
