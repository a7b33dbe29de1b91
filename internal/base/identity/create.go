package identity

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
)

const (
	caKeyFile           = "ca.key"
	caLifetime          = 10 * 365 * 24 * time.Hour
	certificateLifetime = 365 * 24 * time.Hour
	// clockSkew backdates new certificates, so that hosts whose clocks are behind accept them.
	clockSkew = 24 * time.Hour
)

// Request describes the certificates of a cluster for Make.
type Request struct {
	Dir     string   // receives the CA's files and a folder for each role
	Cluster string   // name of the cluster; "" keeps the name in existing certificates, or else is "weir"
	Names   []string // extra host names and addresses of the JobManagers, for browsers; added to the existing ones
	// NewCA replaces the CA. Both CAs are accepted until DropOld is used.
	NewCA bool
	// DropOld removes all CAs but the newest.
	DropOld bool
	Life    time.Duration // lifetime of certificates; 0 means a year
	Now     time.Time
}

// clusterCA is the CA that signs the certificates of a cluster.
type clusterCA struct {
	key  *ecdsa.PrivateKey
	all  []*x509.Certificate // CA certificates, newest first; older ones are still accepted
	link *x509.Certificate   // the newest CA certificate, cross-signed by the previous CA; may be nil
}

// Make creates missing files and renews certificates that have less than a third of their lifetime
// left. It returns the paths of the files that it has written.
func Make(m Request) (written []string, err error) {
	if m.Life == 0 {
		m.Life = certificateLifetime
	}
	if f, err := readFiles(filepath.Join(m.Dir, string(JobManager)), nil); err == nil {
		m.keepNames(f.pair.Leaf)
	}
	if m.Cluster == "" {
		m.Cluster = "weir"
	}
	a, written, err := m.loadCA()
	if err != nil {
		return written, err
	}
	for _, r := range []Role{JobManager, TaskManager} {
		w, err := m.writeFolder(a, r)
		written = append(written, w...)
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// keepNames copies the cluster name, host names and addresses from the JobManagers' existing
// certificate.
func (m *Request) keepNames(old *x509.Certificate) {
	if _, cluster, ok := roleAndCluster(old); ok && m.Cluster == "" {
		m.Cluster = cluster
	}
	for _, name := range old.DNSNames {
		if !strings.HasSuffix(name, suffix) && name != localhost {
			m.Names = append(m.Names, name)
		}
	}
	for _, ip := range old.IPAddresses {
		if !ip.IsLoopback() {
			m.Names = append(m.Names, ip.String())
		}
	}
}

const localhost = "localhost"

// loadCA reads the CA in m.Dir. It creates a CA if none exists or if a new one is requested.
func (m *Request) loadCA() (a *clusterCA, written []string, err error) {
	if err := os.MkdirAll(m.Dir, 0o700); err != nil {
		return nil, nil, err
	}
	certs, key := filepath.Join(m.Dir, caFile), filepath.Join(m.Dir, caKeyFile)
	a, err = readCA(certs, key)
	switch {
	case errors.Is(err, fs.ErrNotExist) && m.exists(JobManager):
		return nil, nil, fmt.Errorf("%s has certificates, but not the key that signed them, %s: "+
			"run this where the key is, or name a new folder", m.Dir, caKeyFile)
	case errors.Is(err, fs.ErrNotExist):
		a = &clusterCA{}
	case err != nil:
		return nil, nil, err
	}
	if m.NewCA && len(a.all) > 1 {
		return nil, nil, fmt.Errorf("the previous CA is still accepted; %v", advice.DropOldAuthority(m.Dir))
	}
	if a.key == nil || m.NewCA {
		if err := a.renew(m.Cluster, m.Now); err != nil {
			return nil, nil, err
		}
	}
	if m.DropOld {
		a.all, a.link = a.all[:1], nil
	}
	der, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range []struct {
		path    string
		content []byte
		mode    fs.FileMode
	}{{key, encode("PRIVATE KEY", der), 0o600}, {certs, a.file(), 0o644}} {
		if changed, err := replace(f.path, f.content, f.mode); err != nil {
			return nil, written, err
		} else if changed {
			written = append(written, f.path)
		}
	}
	return a, written, nil
}

func (m *Request) exists(r Role) bool {
	_, err := os.Stat(filepath.Join(m.Dir, string(r), certificateFile))
	return err == nil
}

// readCA reads the CA's certificates and private key from the two files.
func readCA(certs, key string) (*clusterCA, error) {
	k, err := os.ReadFile(key)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(k)
	if block == nil {
		return nil, fmt.Errorf("%s is no PEM file", key)
	}
	private, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	ec, ok := private.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("%s is no ECDSA key", key)
	}
	c, err := os.ReadFile(certs)
	if err != nil {
		return nil, fmt.Errorf("read the CA certificate of %s: %v", key, err)
	}
	all, err := parseCertificates(c)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certs, err)
	}
	if !ec.PublicKey.Equal(all[0].PublicKey) {
		return nil, fmt.Errorf("%s does not fit to %s", key, certs)
	}
	a := &clusterCA{key: ec, all: all}
	a.all = slices.DeleteFunc(all, func(c *x509.Certificate) bool { // separate the cross-signed certificate from the self-signed ones
		if c.CheckSignatureFrom(c) == nil {
			return false
		}
		a.link = c
		return true
	})
	return a, nil
}

// renew creates a new CA. The previous CA cross-signs it, so that processes that trust only the
// previous CA accept certificates of the new one.
func (a *clusterCA) renew(cluster string, now time.Time) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	t := template(fmt.Sprintf("Weir cluster %s, %s", cluster, now.UTC().Format("2006-01-02 15:04:05")), now, caLifetime)
	t.IsCA, t.BasicConstraintsValid, t.KeyUsage = true, true, x509.KeyUsageCertSign
	c, err := sign(t, t, key, key)
	if err != nil {
		return err
	}
	if a.key != nil {
		if a.link, err = sign(t, a.all[0], key, a.key); err != nil {
			return err
		}
	}
	a.key, a.all = key, append([]*x509.Certificate{c}, a.all...)
	return nil
}

// file returns the content of the CA's own ca.crt.
func (a *clusterCA) file() []byte {
	var b []byte
	for _, c := range a.all {
		b = append(b, encode("CERTIFICATE", c.Raw)...)
	}
	if a.link != nil {
		b = append(b, encode("CERTIFICATE", a.link.Raw)...)
	}
	return b
}

// writeFolder writes the certificate files of a role, unless they are up to date.
func (m *Request) writeFolder(a *clusterCA, r Role) (written []string, err error) {
	dir := filepath.Join(m.Dir, string(r))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	write := func(name string, content []byte, mode fs.FileMode) {
		changed := false
		if err == nil {
			changed, err = replace(filepath.Join(dir, name), content, mode)
		}
		if changed {
			written = append(written, filepath.Join(dir, name))
		}
	}
	var roots []byte
	for _, c := range a.all {
		roots = append(roots, encode("CERTIFICATE", c.Raw)...)
	}
	write(caFile, roots, 0o644)
	t := template(string(r)+" of "+m.Cluster, m.Now, m.Life)
	t.KeyUsage, t.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{
		x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth,
	}
	t.DNSNames = []string{nameOf(r, m.Cluster)}
	if r == JobManager {
		t.DNSNames, t.IPAddresses = append(t.DNSNames, localhost), []net.IP{
			net.IPv4(127, 0, 0, 1).To4(), net.IPv6loopback,
		}
		for _, n := range m.Names {
			if ip := net.ParseIP(n); ip != nil {
				t.IPAddresses = append(t.IPAddresses, ip)
			} else {
				t.DNSNames = append(t.DNSNames, n)
			}
		}
	}
	if err != nil || upToDate(dir, a, t, m.Now) {
		return written, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return written, err
	}
	c, err := sign(t, a.all[0], key, a.key)
	if err != nil {
		return written, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return written, err
	}
	chain := encode("CERTIFICATE", c.Raw)
	if a.link != nil {
		chain = append(chain, encode("CERTIFICATE", a.link.Raw)...)
	}
	write(keyFile, encode("PRIVATE KEY", der), 0o600)
	write(certificateFile, chain, 0o644)
	return written, err
}

// upToDate reports whether the certificate in dir has all names of t, was signed by the newest CA,
// and has at least a third of its lifetime left.
func upToDate(dir string, a *clusterCA, t *x509.Certificate, now time.Time) bool {
	f, err := readFiles(dir, nil)
	if err != nil {
		return false
	}
	c := f.pair.Leaf
	has := func(name string) bool { return slices.Contains(c.DNSNames, name) }
	hasIP := func(ip net.IP) bool { return slices.ContainsFunc(c.IPAddresses, ip.Equal) }
	return c.CheckSignatureFrom(a.all[0]) == nil && c.NotAfter.Sub(now) > c.NotAfter.Sub(c.NotBefore)/3 &&
		!slices.ContainsFunc(t.DNSNames, func(n string) bool { return !has(n) }) &&
		!slices.ContainsFunc(t.IPAddresses, func(ip net.IP) bool { return !hasIP(ip) })
}

func template(name string, now time.Time, life time.Duration) *x509.Certificate {
	serial, _ := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)) // crypto/rand never fails
	return &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-clockSkew),
		NotAfter: now.Add(life),
	}
}

// sign issues a certificate for key from the template t. by is the private key of issuer.
func sign(t, issuer *x509.Certificate, key, by *ecdsa.PrivateKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, issuer, key.Public(), by)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// replace atomically replaces a file if its content differs.
func replace(path string, content []byte, mode fs.FileMode) (changed bool, err error) {
	if old, err := os.ReadFile(path); err == nil && string(old) == string(content) {
		return false, nil
	}
	next := path + ".new"
	if err := os.WriteFile(next, content, mode); err != nil {
		return false, err
	}
	if err := os.Rename(next, path); err != nil {
		return false, errors.Join(err, os.Remove(next))
	}
	return true, nil
}
