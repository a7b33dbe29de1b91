package main

import (
	"context"
	"strings"

	"github.com/weirstream/weir/coordinator/ha/storageha"
)

// isStorage reports whether the value of --jobmanager is not an address, but the storage folder in which JobManagers keep their records: a path that begins
// with / or ., or a location such as s3://bucket/weir.
func isStorage(jobManager string) bool {
	scheme, _, url := strings.Cut(jobManager, "://")
	if url {
		return scheme != "http" && scheme != "https"
	}
	return strings.HasPrefix(jobManager, "/") || strings.HasPrefix(jobManager, ".")
}

// locateREST returns a function that finds the REST addresses of the JobManagers in a storage folder, the leader first.
func (c *cli) locateREST(folder string) (func(context.Context) ([]string, error), error) {
	at, err := c.readablePath(folder)
	if err != nil {
		return nil, err
	}
	return restAddresses(at), nil
}

// restAddresses is locateREST for an absolute location whose store is registered.
func restAddresses(at string) func(context.Context) ([]string, error) {
	return func(ctx context.Context) (addresses []string, err error) {
		all, err := storageha.Find(ctx, at, "")
		for _, r := range all {
			addresses = append(addresses, r.RestAddress)
		}
		return addresses, err
	}
}

// locateRPC returns a function that finds the RPC address of the leader in a storage folder. cluster may be "" if there is only one.
func locateRPC(folder, cluster string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		all, err := storageha.Find(ctx, folder, cluster)
		if err != nil {
			return "", err
		}
		return all[0].RpcAddress, nil
	}
}
