// Package identity manages the certificates with which the processes of a cluster authenticate each
// other, and the tokens with which users authenticate.
//
// A process has a folder with three files: ca.crt, tls.crt and tls.key. The certificate names the
// role of the process and the cluster, as the DNS name jobmanager.CLUSTER.weir or
// taskmanager.CLUSTER.weir. It names no host, so a process may run anywhere. Both ends of a
// connection check the other's certificate.
//
// The files are read at each handshake, so new files take effect without a restart. Files that do
// not match each other, because they are being replaced, are ignored, but a CA that has left ca.crt
// is no longer trusted.
//
// Read identity.go first, then verify.go, create.go, token.go and tokenfile.go.
//
// This package is not for import.
package identity

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
)

// Role is the kind of process that a certificate is issued for.
type Role string

const (
	JobManager  Role = "jobmanager"
	TaskManager Role = "taskmanager"
)

// String returns the role's name for messages.
func (r Role) String() string {
	if r == JobManager {
		return "JobManager"
	}
	return "TaskManager"
}

// Names of the files in a process's folder. They are the names that cert-manager uses.
const (
	caFile          = "ca.crt"
	certificateFile = "tls.crt"
	keyFile         = "tls.key"
	// TokensFile and BinariesFile are in the JobManager's folder only.
	TokensFile   = "tokens"
	BinariesFile = "binaries"
)

// suffix is the suffix of the DNS names that identify a role and a cluster.
const suffix = ".weir"

func nameOf(r Role, cluster string) string { return string(r) + "." + cluster + suffix }

// Identity gives access to the certificate folder of a process. It is safe for concurrent use.
type Identity struct {
	Dir string
	Log *slog.Logger // set before the first connection

	role    Role
	cluster string

	mu          sync.Mutex
	last        *files    // last valid content of the folder
	read        time.Time // when the folder was last read
	lastProblem string    // last problem that was logged
	warned      time.Time // when the last warning about expiry was logged
}

// files are the parsed files of a folder.
type files struct {
	raw  [3][]byte // caFile, certificateFile, keyFile
	pair tls.Certificate
	cas  []*x509.Certificate
}

// Open reads the folder of a process of role r. The error names the file and the remedy.
func Open(dir string, r Role) (*Identity, error) {
	f, err := readFiles(dir, nil)
	if err != nil {
		return nil, err
	}
	is, cluster, ok := roleAndCluster(f.pair.Leaf)
	switch {
	case !ok:
		return nil, fmt.Errorf("the certificate in %s names no process of a cluster; its DNS names must include %s",
			dir, nameOf(r, "CLUSTER"))
	case is != r:
		return nil, fmt.Errorf("the certificate in %s is a %v's; a %v needs %s", dir, is, r, nameOf(r, cluster))
	}
	i := &Identity{Dir: dir, role: r, cluster: cluster, Log: slog.New(slog.DiscardHandler), last: f}
	if err := f.verify(f.chain(), r, cluster, time.Now()); err != nil {
		return nil, fmt.Errorf("the certificate in %s %w", dir, err)
	}
	return i, nil
}

// readFiles reads and parses the files of dir. It returns last if they have not changed.
func readFiles(dir string, last *files) (*files, error) {
	f := new(files)
	for i, name := range []string{caFile, certificateFile, keyFile} {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			if errors.Is(err, fs.ErrNotExist) {
				return nil, fmt.Errorf("%s has no file %s; %v", dir, name, advice.Help("cert").For("copy the whole folder, or make the certificates"))
			}
			return nil, err
		}
		f.raw[i] = b
	}
	if last != nil && bytes.Equal(last.raw[0], f.raw[0]) && bytes.Equal(last.raw[1], f.raw[1]) &&
		bytes.Equal(last.raw[2], f.raw[2]) {
		return last, nil
	}
	var err error
	if f.pair, err = tls.X509KeyPair(f.raw[1], f.raw[2]); err != nil {
		return nil, fmt.Errorf("%s and %s in %s do not fit together: %s; copy both again", certificateFile, keyFile,
			dir, strings.TrimPrefix(err.Error(), "tls: "))
	}
	if f.cas, err = parseCertificates(f.raw[0]); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, caFile), err)
	}
	return f, nil
}

// parseCertificates parses the certificates of a PEM file.
func parseCertificates(b []byte) (all []*x509.Certificate, err error) {
	for rest := b; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, errors.New("it has no certificate")
	}
	return all, nil
}

// warnBefore returns how long before a certificate's expiry the warnings begin: a month, but at
// most a quarter of its lifetime.
func warnBefore(c *x509.Certificate) time.Duration {
	return min(30*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/4)
}

// recentTime is how long recent caches the files.
const recentTime = time.Second

// recent returns the files as they were at most recentTime ago.
func (i *Identity) recent() *files {
	i.mu.Lock()
	last, old := i.last, time.Since(i.read) > recentTime
	i.mu.Unlock()
	if old {
		return i.files()
	}
	return last
}

// files rereads the folder and returns its files. If they are invalid, it logs the problem and
// returns the last valid ones.
func (i *Identity) files() *files {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.read = time.Now()
	f, err := readFiles(i.Dir, i.last)
	if err == nil && f != i.last {
		if err = f.verify(f.chain(), i.role, i.cluster, time.Now()); err != nil {
			err = fmt.Errorf("the certificate in %s %w", i.Dir, err)
		}
	}
	if now := time.Now(); err == nil && f.pair.Leaf.NotAfter.Sub(now) < warnBefore(f.pair.Leaf) &&
		now.Sub(i.warned) > 24*time.Hour {
		i.warned = now
		i.Log.Warn("the certificate ends soon; "+advice.Help("cert").For("to renew it").String(), "folder", i.Dir, "ends",
			f.pair.Leaf.NotAfter)
	}
	switch {
	case err == nil:
		i.last, i.lastProblem = f, ""
	case err.Error() != i.lastProblem:
		i.lastProblem = err.Error()
		i.Log.Warn("new certificates are not used", "cause", err)
	}
	if err != nil {
		i.last = i.last.withoutDropped(i.Dir)
	}
	return i.last
}

// withoutDropped returns f without the CAs that have been removed from ca.crt in dir, so that a
// mistake in another file does not keep a revoked CA trusted. It returns f if ca.crt has none of its
// CAs: then that file is half written or belongs to another cluster.
func (f *files) withoutDropped(dir string) *files {
	b, _ := os.ReadFile(filepath.Join(dir, caFile))
	var kept []*x509.Certificate
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if at := slices.IndexFunc(f.cas, func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, block.Bytes) }); at >= 0 {
			kept = append(kept, f.cas[at])
		}
	}
	if len(kept) == 0 || len(kept) >= len(f.cas) {
		return f
	}
	return &files{pair: f.pair, cas: kept}
}

// Cluster returns the name of the cluster in the certificate.
func (i *Identity) Cluster() string { return i.cluster }

// Ends returns the time until which the certificate is valid.
func (i *Identity) Ends() time.Time { return i.files().pair.Leaf.NotAfter }

// Pin returns the pin of the CA that signed the certificate; see PinOf.
func (i *Identity) Pin() string { return PinOf(i.files().cas[0]) }

// HasPin reports whether pin is that of an accepted CA. There are two while the CA is replaced.
func (i *Identity) HasPin(pin string) bool {
	return slices.ContainsFunc(i.files().cas, func(c *x509.Certificate) bool { return PinOf(c) == pin })
}

// Names returns the names and addresses in the certificate.
func (i *Identity) Names() (names []string) {
	leaf := i.files().pair.Leaf
	names = append(names, leaf.DNSNames...)
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}
