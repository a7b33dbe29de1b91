package localcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weirstream/weir/internal/base/identity"
)

// Every user of a machine can connect to the loopback interface, and can listen at the port of a
// killed daemon. So the cluster of Start has a CA of its own, and its processes authenticate each
// other as those of a production cluster do.

// TokenFile returns the path of the owner's API token, which has all rights.
func (c *Cluster) TokenFile() string { return filepath.Join(c.Layout.TLS, "token") }

// makeCredentials creates the certificates of the daemons, and the token of the owner.
func (c *Cluster) makeCredentials() error {
	if _, err := identity.Make(identity.Request{Dir: c.Layout.TLS, Now: time.Now()}); err != nil {
		return fmt.Errorf("make certificates for the local cluster: %w", err)
	}
	token, err := c.AddToken(identity.Submit, "owner")
	if err != nil {
		return err
	}
	if err := os.WriteFile(c.TokenFile(), []byte(token+"\n"), 0o600); err != nil {
		return fmt.Errorf("store the token of the local cluster: %w", err)
	}
	return nil
}

// AddToken returns a new API token of the cluster. The token pins the cluster's CA.
func (c *Cluster) AddToken(right identity.Right, name string) (string, error) {
	id, err := identity.Open(c.Layout.certificates(identity.JobManager), identity.JobManager)
	if err != nil {
		return "", fmt.Errorf("open the certificates of the local cluster: %w", err)
	}
	token, _, err := id.AddToken(right, name, 0, true)
	if err != nil {
		return "", fmt.Errorf("make a token for the local cluster: %w", err)
	}
	return token, nil
}
