package main

import (
	"cmp"
	"context"
	"strings"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/app/daemon"
	"github.com/weirstream/weir/internal/base/identity"
)

// connect returns a client for the cluster that -m, -yid or WEIR_JOBMANAGER selects.
func (c *cli) connect() (*client.Client, error) {
	o, err := c.clientOptions(context.Background())
	if err != nil {
		return nil, err
	}
	o.Notice = c.say
	o.HTTP = c.http
	return client.New(o)
}

// clientOptions returns the address and the token of the selected cluster.
func (c *cli) clientOptions(ctx context.Context) (o client.Options, err error) {
	if c.yarnID != "" {
		cluster, err := c.yarnCluster(ctx, nil)
		if err != nil {
			return o, err
		}
		return c.yarnOptions(cluster), nil
	}
	o = client.Options{
		Address: cmp.Or(c.address, c.getenv(envAddress)), Token: c.token(), TokenFile: c.getenv(envTokenFile),
	}
	if daemon.IsStorageLocation(o.Address) {
		folder, err := c.prepareLocation(o.Address)
		if err != nil {
			return o, err
		}
		o.Locate = daemon.LocateREST(folder)
	}
	return o, nil
}

// token returns the API token, or "" if there is none. WEIR_TOKEN_FILE comes before WEIR_TOKEN, so
// that a pod can set both for an image whose weir is too old for the file. The default is
// ~/.weir/token.
func (c *cli) token() string {
	path := c.getenv(envTokenFile)
	if t := c.getenv(envToken); t != "" && path == "" {
		return t
	}
	// client.New reports a WEIR_TOKEN_FILE that can't be read, and the default need not exist.
	text, _ := identity.ReadText(cmp.Or(path, c.weirFolder(tokenFile)))
	return strings.TrimSpace(text)
}

// findJob connects to the cluster. It returns the client, and the job whose name or id is ref.
func (c *cli) findJob(ctx context.Context, ref string) (*client.Client, *api.Job, error) {
	cl, err := c.connect()
	if err != nil {
		return nil, nil, err
	}
	j, err := cl.Find(ctx, ref)
	return cl, j, err
}
