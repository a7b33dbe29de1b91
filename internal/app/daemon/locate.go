package daemon

import (
	"context"
	"strings"

	"github.com/weirstream/weir/coordinator/ha/storageha"
)

// IsStorageLocation reports whether a value of --jobmanager names a storage folder with HA metadata
// rather than an address. Such a value is a path that begins with "/" or ".", or a URL such as
// s3://bucket/weir.
func IsStorageLocation(jobManager string) bool {
	scheme, _, url := strings.Cut(jobManager, "://")
	if url {
		return scheme != "http" && scheme != "https"
	}
	return strings.HasPrefix(jobManager, "/") || strings.HasPrefix(jobManager, ".")
}

// LocateREST returns a function that reads the REST addresses of the JobManagers from the HA
// metadata in a storage folder, leader first. The folder must be an absolute path or a URL. For a
// URL, the object store must already be registered.
func LocateREST(at string) func(context.Context) ([]string, error) {
	return func(ctx context.Context) (addresses []string, err error) {
		all, err := storageha.Find(ctx, at, "")
		for _, r := range all {
			addresses = append(addresses, r.RestAddress)
		}
		return addresses, err
	}
}

// locateRPC returns a function that looks up the leader's RPC address in a storage folder. cluster
// may be "" if the folder holds only one cluster.
func locateRPC(folder, cluster string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		all, err := storageha.Find(ctx, folder, cluster)
		if err != nil {
			return "", err
		}
		return all[0].RpcAddress, nil
	}
}
