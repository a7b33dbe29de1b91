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
)

const (
	authorityKeyFile = "ca.key"
	authorityLife    = 10 * 365 * 24 * time.Hour
	certificateLife  = 365 * 24 * time.Hour
	// earlier is how far the clocks of two hosts may differ before a new certificate is refused.
	earlier = 24 * time.Hour
)

// Making describes the certificates of a cluster for Make.
type Making struct {
	Dir     string   // gets the authority, and a folder for each role
	Cluster string   // its name; "": as in the certificates that there are, else "weir"
	Names   []string // further names and addresses of the JobManagers, for browsers; they are added to the present ones
	// NewAuthority replaces the authority. Until DropOld is used, both are accepted.
	NewAuthority bool
	// DropOld leaves only the newest authority.
	DropOld bool
	Life    time.Duration // of certificates; 0: a year
	Now     time.Time
}

// authority signs certificates.
type authority struct {
	key  *ecdsa.PrivateKey
	all  []*x509.Certificate // the newest first; older ones are still accepted
	link *x509.Certificate   // the newest one, signed by the one before it; nil: there is none
}

// Make makes the files that are missing, and renews certificates that have less than a third of their life
// left. It returns the files that it has written.
func Make(m Making) (written []string, err error) {
	if m.Life == 0 {
		m.Life = certificateLife
	}
	if f, err := readFiles(filepath.Join(m.Dir, string(JobManager)), nil); err == nil {
		m.keep(f.pair.Leaf)
	}
	if m.Cluster == "" {
		m.Cluster = "weir"
	}
	a, written, err := m.authority()
	if err != nil {
		return written, err
	}
	for _, r := range []Role{JobManager, TaskManager} {
		w, err := m.folder(a, r)
		written = append(written, w...)
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// keep takes over what the present certificate of the JobManagers has.
func (m *Making) keep(old *x509.Certificate) {
	if _, cluster, ok := named(old); ok && m.Cluster == "" {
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

// authority reads the authority of m.Dir, and makes one if there is none or a new one is asked for.
func (m *Making) authority() (a *authority, written []string, err error) {
	if err := os.MkdirAll(m.Dir, 0o700); err != nil {
		return nil, nil, err
	}
	certs, key := filepath.Join(m.Dir, authorityFile), filepath.Join(m.Dir, authorityKeyFile)
	a, err = readAuthority(certs, key)
	switch {
	case errors.Is(err, fs.ErrNotExist) && m.exists(JobManager):
		return nil, nil, fmt.Errorf("%s has certificates, but not the key that signed them, %s: run `weir cert` where it is, or in a new folder", m.Dir, authorityKeyFile)
	case errors.Is(err, fs.ErrNotExist):
		a = &authority{}
	case err != nil:
		return nil, nil, err
	}
	if m.NewAuthority && len(a.all) > 1 {
		return nil, nil, errors.New("the authority before the present one is still accepted: copy the folders to all hosts, and run `weir cert --drop-old-authority` first")
	}
	if a.key == nil || m.NewAuthority {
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

func (m *Making) exists(r Role) bool {
	_, err := os.Stat(filepath.Join(m.Dir, string(r), certificateFile))
	return err == nil
}

func readAuthority(certs, key string) (*authority, error) {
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
		return nil, fmt.Errorf("read the authority of %s: %v", key, err)
	}
	all, err := parseCertificates(c)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certs, err)
	}
	if !ec.PublicKey.Equal(all[0].PublicKey) {
		return nil, fmt.Errorf("%s does not fit to %s", key, certs)
	}
	a := &authority{key: ec, all: all}
	a.all = slices.DeleteFunc(all, func(c *x509.Certificate) bool { // its issuer is not itself
		if c.CheckSignatureFrom(c) == nil {
			return false
		}
		a.link = c
		return true
	})
	return a, nil
}

// renew makes a new authority. The one before it signs the new one, too, so that processes that know only
// the old one accept certificates of the new one.
func (a *authority) renew(cluster string, now time.Time) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	t := template(fmt.Sprintf("Weir cluster %s, %s", cluster, now.UTC().Format("2006-01-02 15:04:05")), now, authorityLife)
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

// file returns the content of the authority's own ca.crt.
func (a *authority) file() []byte {
	var b []byte
	for _, c := range a.all {
		b = append(b, encode("CERTIFICATE", c.Raw)...)
	}
	if a.link != nil {
		b = append(b, encode("CERTIFICATE", a.link.Raw)...)
	}
	return b
}

// folder writes the files of a role.
func (m *Making) folder(a *authority, r Role) (written []string, err error) {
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
	write(authorityFile, roots, 0o644)
	t := template(string(r)+" of "+m.Cluster, m.Now, m.Life)
	t.KeyUsage, t.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	t.DNSNames = []string{nameOf(r, m.Cluster)}
	if r == JobManager {
		t.DNSNames, t.IPAddresses = append(t.DNSNames, localhost), []net.IP{net.IPv4(127, 0, 0, 1).To4(), net.IPv6loopback}
		for _, n := range m.Names {
			if ip := net.ParseIP(n); ip != nil {
				t.IPAddresses = append(t.IPAddresses, ip)
			} else {
				t.DNSNames = append(t.DNSNames, n)
			}
		}
	}
	if err != nil || current(dir, a, t, m.Now) {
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

// current reports whether the certificate in dir is what t asks for, was signed by the newest authority, and
// has at least a third of its life left.
func current(dir string, a *authority, t *x509.Certificate, now time.Time) bool {
	f, err := readFiles(dir, nil)
	if err != nil {
		return false
	}
	c := f.pair.Leaf
	has := func(name string) bool { return slices.Contains(c.DNSNames, name) }
	hasIP := func(ip net.IP) bool { return slices.ContainsFunc(c.IPAddresses, ip.Equal) }
	return c.CheckSignatureFrom(a.all[0]) == nil && c.NotAfter.Sub(now) > c.NotAfter.Sub(c.NotBefore)/3 &&
		!slices.ContainsFunc(t.DNSNames, func(n string) bool { return !has(n) }) && !slices.ContainsFunc(t.IPAddresses, func(ip net.IP) bool { return !hasIP(ip) })
}

func template(name string, now time.Time, life time.Duration) *x509.Certificate {
	serial, _ := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)) // crypto/rand never fails
	return &x509.Certificate{SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-earlier), NotAfter: now.Add(life)}
}

// sign returns the certificate t for key, signed by the key of issuer.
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

// replace writes a file as a whole, if its content differs.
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
