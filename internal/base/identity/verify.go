package identity

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// roleAndCluster returns the role and the cluster that a certificate names.
func roleAndCluster(c *x509.Certificate) (r Role, cluster string, ok bool) {
	for _, name := range c.DNSNames {
		for _, r := range []Role{JobManager, TaskManager} {
			if rest, found := strings.CutPrefix(name, string(r)+"."); found {
				if cluster, found := strings.CutSuffix(rest, suffix); found && cluster != "" {
					return r, cluster, true
				}
			}
		}
	}
	return "", "", false
}

// chain returns the process's own certificate chain, as a peer receives it.
func (f *files) chain() []*x509.Certificate {
	chain := []*x509.Certificate{f.pair.Leaf}
	for _, der := range f.pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil { // the peer reports an invalid certificate
			chain = append(chain, c)
		}
	}
	return chain
}

// verify checks that chain belongs to a process of role r in the cluster. The error text is meant
// to follow the words "the certificate".
func (f *files) verify(chain []*x509.Certificate, r Role, cluster string, now time.Time) error {
	if len(chain) == 0 {
		return errors.New("is missing")
	}
	if err := verifyChain(chain, f.cas, now); err != nil {
		return err
	}
	is, of, ok := roleAndCluster(chain[0])
	switch {
	case !ok:
		return fmt.Errorf("names no process of a cluster, only %s", strings.Join(chain[0].DNSNames, ", "))
	case of != cluster:
		return fmt.Errorf("is of cluster %q, this is cluster %q", of, cluster)
	case is != r:
		return fmt.Errorf("is a %v's, not a %v's", is, r)
	}
	return nil
}

// verifyChain checks that chain[0] was signed by one of the CAs and is valid at the time now.
func verifyChain(chain, cas []*x509.Certificate, now time.Time) error {
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	for _, c := range cas {
		roots.AddCert(c)
	}
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	leaf := chain[0]
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	const day = "2006-01-02 15:04 MST"
	switch {
	case err == nil:
		return nil
	case now.After(leaf.NotAfter):
		return fmt.Errorf("ended on %s; renew it where it was made, or check the clock: it is %s here",
			leaf.NotAfter.Format(day), now.Format(day))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("begins on %s; check the clock: it is %s here", leaf.NotBefore.Format(day), now.Format(day))
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return errors.New("was signed by another CA; copy the folder from where this cluster's certificates were made")
	}
	return fmt.Errorf("is not accepted: %s", strings.TrimPrefix(err.Error(), "x509: "))
}

// config returns the TLS settings that clients and servers share.
func (i *Identity) config(peer Role) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		// VerifyConnection replaces Go's verification, which compares host names and can't reload
		// CAs.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := i.files().verify(s.PeerCertificates, peer, i.cluster, time.Now()); err != nil {
				return &PeerError{fmt.Sprintf("the %v's certificate %v", peer, err)}
			}
			return nil
		},
		SessionTicketsDisabled: true,
	}
}

// PeerError says why the certificate of the other end is not accepted.
type PeerError struct{ text string }

// Error implements error.
func (e *PeerError) Error() string { return e.text }

// Server returns the TLS configuration for a port that only processes of role peer may use.
func (i *Identity) Server(peer Role) *tls.Config {
	c := i.config(peer)
	c.ClientAuth = tls.RequireAnyClientCert
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &i.files().pair, nil }
	return c
}

// Client returns the TLS configuration for connections to a process of role peer.
func (i *Identity) Client(peer Role) *tls.Config {
	c := i.config(peer)
	c.ServerName = nameOf(peer, i.cluster)
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &i.files().pair, nil }
	return c
}

// Watch returns a function that checks whether the certificates of a connected peer are still
// accepted: they may have expired, or their CA may have been removed from ca.crt. The function is
// cheap if nothing has changed. It is not safe for concurrent use.
func (i *Identity) Watch(chain []*x509.Certificate, peer Role) func() error {
	var last *files // files against which the chain was last verified
	return func() error {
		f, now := i.recent(), time.Now()
		if f == last && now.Before(chain[0].NotAfter) {
			return nil
		}
		err := f.verify(chain, peer, i.cluster, now)
		if err == nil {
			last = f
		}
		return err
	}
}

// RESTConfig returns the TLS configuration for the REST API, whose clients authenticate with tokens.
// own is the certificate for browsers, or nil. Clients with a pin request a server name that ends
// in .weir, and receive the cluster's certificate with its CAs.
func (i *Identity) RESTConfig(own *PairFile) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if own != nil && !strings.HasSuffix(h.ServerName, suffix) {
				return own.Certificate(h)
			}
			f := i.files()
			pair := f.pair
			pair.Certificate = slices.Clone(pair.Certificate)
			for _, c := range f.cas {
				pair.Certificate = append(pair.Certificate, c.Raw)
			}
			return &pair, nil
		},
	}
}

// Pinned returns the TLS configuration of a client that verifies JobManagers with the pin in its
// token.
func Pinned(pin string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         string(JobManager) + suffix,
		InsecureSkipVerify: true, // VerifyConnection checks the pin instead of the host's name
		VerifyConnection: func(s tls.ConnectionState) error {
			at := slices.IndexFunc(s.PeerCertificates, func(c *x509.Certificate) bool { return PinOf(c) == pin })
			if at < 0 {
				return &PeerError{"it has a certificate of another cluster than the token"}
			}
			if err := verifyChain(s.PeerCertificates, s.PeerCertificates[at:at+1], time.Now()); err != nil {
				return &PeerError{fmt.Sprintf("its certificate %v", err)}
			}
			if r, _, ok := roleAndCluster(s.PeerCertificates[0]); !ok || r != JobManager {
				return &PeerError{"its certificate is not a JobManager's"}
			}
			return nil
		},
	}
}
