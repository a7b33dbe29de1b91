package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/config"
)

// NoTLS is the value of security.tls.dir (--tls) that turns certificates off.
const NoTLS = "none"

// openIdentity loads the daemon's certificates from security.tls.dir, or else from the default
// folder if that exists. It returns nil if the daemon runs without certificates.
func (o Options) openIdentity(r identity.Role) (*identity.Identity, error) {
	dir := o.Settings.Get(config.TLSDir)
	if dir == NoTLS {
		return nil, nil
	}
	if dir == "" {
		if dir = o.DefaultTLSDir; dir == "" {
			return nil, nil
		}
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	}
	id, err := identity.Open(dir, r)
	if err != nil {
		return nil, exit.New(exit.CodeUsage, "TLS", err.Error())
	}
	return id, nil
}

// restSecrets loads the tokens and the TLS configuration of the REST API. Either is nil if it is
// not configured.
func restSecrets(e *config.Effective, id *identity.Identity) (tokens *identity.Tokens, t *tls.Config, err error) {
	if path := e.Get(config.RESTTokenFile); path != "" {
		tokens = &identity.Tokens{Path: path}
		// The REST server reports malformed lines beside valid ones.
		if all, err := tokens.All(); err != nil && len(all) == 0 {
			return nil, nil, exit.New(exit.CodeUsage, "TOKEN_FILE",
				fmt.Sprintf("%s %s can't be used: %v", config.RESTTokenFile.Key, path, exit.WithoutPath(err)),
				"openssl rand -hex 32 > FILE")
		}
	} else if id != nil {
		tokens = &identity.Tokens{Path: filepath.Join(id.Dir, identity.TokensFile)}
	}
	cert, key := e.Get(config.RESTCert), e.Get(config.RESTKey)
	if (cert == "") != (key == "") {
		return nil, nil, exit.New(exit.CodeUsage, "TLS",
			fmt.Sprintf("%s and %s must be given together", config.RESTCert.Key, config.RESTKey.Key))
	}
	var own *identity.PairFile
	if cert != "" {
		if own, err = identity.OpenPair(cert, key); err != nil {
			return nil, nil, exit.New(exit.CodeUsage, "TLS",
				fmt.Sprintf("certificate %s with key %s: %v", cert, key, exit.WithoutPath(err)))
		}
	}
	switch {
	case id != nil:
		t = id.RESTConfig(own)
	case own != nil:
		t = &tls.Config{GetCertificate: own.Certificate, MinVersion: tls.VersionTLS12}
	}
	return tokens, t, nil
}

// etcdAccess holds a JobManager's credentials for an external etcd.
type etcdAccess struct {
	TLS                *tls.Config // nil means no TLS
	Username, Password string
}

// etcdSecrets loads the certificates and the password for an external etcd.
func etcdSecrets(e *config.Effective) (a etcdAccess, err error) {
	ca, cert, key := e.Get(config.EtcdCA), e.Get(config.EtcdCert), e.Get(config.EtcdKey)
	endpoints := e.Get(config.EtcdEndpoints)
	path := e.Get(config.EtcdPasswordFile)
	a.Username = e.Get(config.EtcdUser)
	if len(endpoints) == 0 {
		if ca+cert+key+path+a.Username != "" {
			return a, exit.Usage(fmt.Sprintf("high-availability.etcd.tls.*, username and password-file apply only to an external etcd: %s is missing", config.EtcdEndpoints.Key), "--etcd host:port,…")
		}
		return a, nil
	}
	if (a.Username == "") != (path == "") {
		return a, exit.Usage(fmt.Sprintf("%s and %s must be given together", config.EtcdUser.Key,
			config.EtcdPasswordFile.Key))
	}
	if path != "" {
		b, err := os.ReadFile(path)
		if err != nil {
			return a, exit.New(exit.CodeUsage, "PASSWORD_FILE",
				fmt.Sprintf("%s %s can't be read: %v", config.EtcdPasswordFile.Key, path, exit.WithoutPath(err)))
		}
		if a.Password = strings.TrimSpace(string(b)); a.Password == "" {
			return a, exit.New(exit.CodeUsage, "PASSWORD_FILE",
				fmt.Sprintf("%s %s is empty", config.EtcdPasswordFile.Key, path))
		}
	}
	https := slices.ContainsFunc(endpoints, func(a string) bool { return strings.HasPrefix(a, "https://") })
	if ca == "" && cert == "" && key == "" && !https {
		return a, nil
	}
	a.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		b, err := os.ReadFile(ca)
		if err != nil {
			return a, exit.New(exit.CodeUsage, "TLS",
				fmt.Sprintf("%s %s can't be read: %v", config.EtcdCA.Key, ca, exit.WithoutPath(err)))
		}
		a.TLS.RootCAs = x509.NewCertPool()
		if !a.TLS.RootCAs.AppendCertsFromPEM(b) {
			return a, exit.New(exit.CodeUsage, "TLS", fmt.Sprintf("%s %s has no certificate", config.EtcdCA.Key, ca))
		}
	}
	if (cert == "") != (key == "") {
		return a, exit.New(exit.CodeUsage, "TLS",
			fmt.Sprintf("%s and %s must be given together", config.EtcdCert.Key, config.EtcdKey.Key))
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return a, exit.New(exit.CodeUsage, "TLS",
				fmt.Sprintf("certificate %s with key %s: %v", cert, key, exit.WithoutPath(err)))
		}
		a.TLS.Certificates = []tls.Certificate{pair}
	}
	return a, nil
}
