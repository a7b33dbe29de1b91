package identity

import (
	"crypto/tls"
	"crypto/x509"
)

// InUse returns the certificates whose expiry would break a server with the configuration c, which
// may be nil or come from RESTConfig. The keys are "process" for the certificate of the process,
// "authority" for the CA above it that ends first, and "rest" for a certificate of the REST API
// alone. A CA that is merely still accepted, as during a replacement, is left out.
func InUse(c *tls.Config) map[string]*x509.Certificate {
	all := map[string]*x509.Certificate{}
	if c == nil || c.GetCertificate == nil {
		return all
	}
	for _, name := range []string{suffix, ""} { // as asked for by the cluster's processes, and by browsers
		pair, err := c.GetCertificate(&tls.ClientHelloInfo{ServerName: name})
		if err != nil || pair == nil || pair.Leaf == nil {
			continue
		}
		if _, _, ok := roleAndCluster(pair.Leaf); !ok || name == "" && !pair.Leaf.Equal(all["process"]) {
			all["rest"] = pair.Leaf
			continue
		}
		all["process"] = pair.Leaf
		if ca := firstEndingIssuer((&files{pair: *pair}).chain()); ca != nil {
			all["authority"] = ca
		}
	}
	return all
}

// firstEndingIssuer follows the signatures from chain[0] through the others, and returns the issuer
// that ends first, or nil. Of a CA that was renewed with the same key, the later certificate counts.
// Of two that end together, the last in chain does: the CA itself, not its cross-signed copy.
func firstEndingIssuer(chain []*x509.Certificate) (first *x509.Certificate) {
	signed := chain[0]
	for range chain[1:] {
		var issuer *x509.Certificate
		for _, c := range chain[1:] {
			if (issuer == nil || !c.NotAfter.Before(issuer.NotAfter)) && signed.CheckSignatureFrom(c) == nil {
				issuer = c
			}
		}
		if issuer == nil || issuer == signed {
			break
		}
		if signed = issuer; first == nil || issuer.NotAfter.Before(first.NotAfter) {
			first = issuer
		}
	}
	return first
}
