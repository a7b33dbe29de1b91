package identity

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"maps"
	"math/big"
	"testing"
	"time"
)

func TestInUse(t *testing.T) {
	// issue returns a certificate that ends in the given year. Its key follows from its name.
	issue := func(name, issuer string, year int) *x509.Certificate {
		keyOf := func(name string) ed25519.PrivateKey {
			return ed25519.NewKeyFromSeed(append([]byte(name), make([]byte, 32)...)[:32])
		}
		der, err := x509.CreateCertificate(nil, &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
			NotAfter: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC), IsCA: true, BasicConstraintsValid: true,
		}, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, keyOf(name).Public(), keyOf(issuer))
		if err != nil {
			t.Fatal(err)
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	serve := func(process []*x509.Certificate, rest *x509.Certificate) *tls.Config {
		return &tls.Config{GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if rest != nil && (h.ServerName == "" || process == nil) {
				return &tls.Certificate{Leaf: rest, Certificate: [][]byte{rest.Raw}}, nil
			}
			pair := &tls.Certificate{Leaf: process[0]}
			for _, c := range process {
				pair.Certificate = append(pair.Certificate, c.Raw)
			}
			return pair, nil
		}}
	}
	leaf, ca, web := issue("jobmanager.a.weir", "ca", 2031), issue("ca", "ca", 2040), issue("web", "public", 2032)
	type chain = []*x509.Certificate
	for name, x := range map[string]struct {
		config                   *tls.Config
		process, authority, rest int
	}{
		"no TLS":        {},
		"one CA":        {serve(chain{leaf, ca}, nil), 2031, 2040, 0},
		"a replaced CA": {serve(chain{leaf, issue("old", "old", 2030), ca}, nil), 2031, 2040, 0},
		"cross-signed":  {serve(chain{leaf, issue("ca", "old", 2040), ca, issue("old", "old", 2030)}, nil), 2031, 2040, 0},
		"a renewed CA":  {serve(chain{leaf, issue("ca", "ca", 2030), ca}, nil), 2031, 2040, 0},
		"an early root": {serve(chain{leaf, issue("ca", "root", 2040), issue("root", "root", 2033)}, nil), 2031, 2033, 0},
		"a late root":   {serve(chain{leaf, issue("ca", "root", 2034), issue("root", "root", 2050)}, nil), 2031, 2034, 0},
		"one for REST":  {serve(chain{leaf, ca}, web), 2031, 2040, 2032},
		"only that one": {serve(nil, web), 0, 0, 2032},
	} {
		got := map[string]int{"process": 0, "authority": 0, "rest": 0}
		for kind, c := range InUse(x.config) {
			got[kind] = c.NotAfter.Year()
		}
		if !maps.Equal(got, map[string]int{"process": x.process, "authority": x.authority, "rest": x.rest}) {
			t.Errorf("%s: %v", name, got)
		}
	}
}
