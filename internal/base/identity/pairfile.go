package identity

import (
	"crypto/tls"
	"os"
	"sync"
	"time"
)

// PairFile is a certificate with its key, in two PEM files that may be replaced at any time.
type PairFile struct {
	cert, key string

	mu    sync.Mutex
	pair  *tls.Certificate
	stamp [2]stamp
}

// stamp holds the file attributes that are compared to detect a change.
type stamp struct {
	at   time.Time
	size int64
}

func stampOf(path string) (stamp, error) {
	st, err := os.Stat(path)
	if err != nil {
		return stamp{}, err
	}
	return stamp{st.ModTime(), st.Size()}, nil
}

// OpenPair reads a certificate and its key.
func OpenPair(cert, key string) (*PairFile, error) {
	p := &PairFile{cert: cert, key: key}
	return p, p.read()
}

// read reads the files, if they have changed.
func (p *PairFile) read() error {
	var now [2]stamp
	for i, path := range []string{p.cert, p.key} {
		var err error
		if now[i], err = stampOf(path); err != nil {
			return err
		}
	}
	if p.pair != nil && now == p.stamp {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(p.cert, p.key)
	if err == nil {
		p.pair, p.stamp = &pair, now
	}
	return err
}

// Certificate returns the current certificate or, if that does not match its key, the last one that
// did. It is meant for tls.Config.GetCertificate.
func (p *PairFile) Certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.read() // fails while only one of the two files has been replaced
	return p.pair, nil
}
