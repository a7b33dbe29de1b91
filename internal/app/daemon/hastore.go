package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weirstream/weir/coordinator/ha/etcdha"
	"github.com/weirstream/weir/coordinator/ha/storageha"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/jobmanager"
	"github.com/weirstream/weir/statebackend/objstore"
)

// The values of the setting high-availability.type.
const (
	haEmbedded = "embedded"
	haEtcd     = "etcd"
	haStorage  = "storage"
)

// haType returns the type of the HA store. If high-availability.type is not set but etcd endpoints
// are, the type is etcd. haType returns an error for inconsistent settings.
func haType(e *config.Effective) (string, error) {
	where, etcd := e.Get(config.HAType), len(e.Get(config.EtcdEndpoints)) > 0
	if e.Given()[config.HAType.Key] == "" && etcd {
		return haEtcd, nil
	}
	switch {
	case where != haEtcd && etcd:
		return "", exit.Usage(fmt.Sprintf("%s is %s, and %s names an etcd", config.HAType.Key, where, config.EtcdEndpoints.Key),
			"leave one of them out")
	case where == haEtcd && !etcd:
		return "", exit.Usage(fmt.Sprintf("%s is etcd, and %s is missing", config.HAType.Key, config.EtcdEndpoints.Key),
			"--etcd host:port,…")
	case where == haStorage && e.Get(config.StorageDir) == "":
		return "", exit.Usage(fmt.Sprintf("%s is storage, and %s is missing", config.HAType.Key, config.StorageDir.Key),
			"-D "+config.StorageDir.Key+"=FOLDER, one that all JobManagers share")
	}
	return where, nil
}

// haStore stores the cluster's HA metadata and elects the leader.
type haStore interface {
	jobmanager.HA
	io.Closer
}

// storeConfig describes the HA store to open.
type storeConfig struct {
	HAType    string // a value of high-availability.type
	ClusterID string
	Data      string   // the data folder, which exists and is locked
	Storage   string   // high-availability.storageDir
	Etcd      []string // endpoints of an external etcd
	Access    etcdAccess
	Lease     time.Duration // of the leader in etcd; 0 selects the default
	Log       *slog.Logger
	Fatal     func(error) // called if the embedded etcd fails; must end the process
}

// address returns the address of the HA store, for messages.
func (c storeConfig) address() string {
	switch c.HAType {
	case haStorage:
		return objstore.Redact(storageha.Location(c.Storage, c.ClusterID))
	case haEtcd:
		return strings.Join(c.Etcd, ",")
	}
	return filepath.Join(c.Data, "etcd")
}

// openStore opens the configured HA store: the storage folder, an external etcd, or an embedded
// etcd, which locks its folder.
func openStore(ctx context.Context, c storeConfig) (haStore, error) {
	if c.HAType == haStorage {
		return openInStorage(ctx, c)
	}
	opts := etcdha.Options{
		Endpoints: c.Etcd, ClusterID: c.ClusterID, LeaseTTL: c.Lease,
		Fatal: func(err error) { c.Fatal(etcdFailure(c.Data, err)) },
		TLS:   c.Access.TLS, Username: c.Access.Username, Password: c.Access.Password,
	}
	if len(c.Etcd) > 0 {
		return openEtcd(ctx, opts, c.Log)
	}
	return etcdha.StartEmbedded(ctx, filepath.Join(c.Data, "etcd"), "", opts)
}

// storeRetry is the delay between attempts to open the HA store.
const storeRetry = time.Second

// openInStorage opens the HA store in the storage folder. It retries while an object store is
// unreachable. It fails immediately if a local folder is unusable, or if the object store lacks
// conditional writes.
func openInStorage(ctx context.Context, c storeConfig) (haStore, error) {
	for lastMessage := ""; ; {
		store, err := storageha.Open(storageha.Options{StorageDir: c.Storage, ClusterID: c.ClusterID})
		if err == nil {
			if err = store.Probe(ctx); err == nil {
				return store, nil
			}
			err = errors.Join(err, store.Close())
		}
		if errors.Is(err, objstore.ErrOverwrites) || objstore.IsLocal(c.Storage) {
			return nil, exit.New(exit.CodeFailed, "STORAGE_FOLDER",
				fmt.Sprintf("the HA metadata of the cluster can't be kept in %s %s: %v", config.StorageDir.Key,
					c.Storage, exit.WithoutPath(err)))
		}
		if line := err.Error(); line != lastMessage {
			lastMessage = line
			c.Log.Warn("the storage folder does not respond; retrying", "cause", err)
		}
		select {
		case <-time.After(storeRetry):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// openEtcd creates a client for an external etcd. If a username is configured, etcdha.Open has to
// log in, so openEtcd retries until etcd responds. Without a username, the client connects lazily
// and openEtcd does not wait.
func openEtcd(ctx context.Context, opts etcdha.Options, log *slog.Logger) (haStore, error) {
	for warned := false; ; warned = true {
		store, err := etcdha.Open(opts)
		if err == nil {
			return store, nil
		}
		if !errors.Is(err, etcdha.ErrUnavailable) {
			return nil, err
		}
		if !warned {
			log.Warn("etcd does not respond; retrying", "cause", err)
		}
		select {
		case <-time.After(storeRetry):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// makeStorage creates the storage folder if it is in a file system, and refuses a file system that
// can't hold it. Object stores have no folders to create.
func makeStorage(location string) error {
	if !objstore.IsLocal(location) {
		return nil
	}
	if err := os.MkdirAll(location, 0o700); err != nil {
		return err
	}
	if err := objstore.ProbeFolder(location, objstore.TempName); errors.Is(err, objstore.ErrOverwrites) {
		return err
	}
	return nil // other errors of the probe may pass, and /readyz reports them
}

// etcdFailure returns the error with which the process exits when its embedded etcd has failed.
func etcdFailure(data string, err error) error {
	hint := "start the JobManager again; its jobs continue"
	if errors.Is(err, syscall.ENOSPC) {
		hint = "make room in " + data + " and " + hint
	}
	return exit.New(exit.CodeFailed, "ETCD_ENDED", fmt.Sprintf("the embedded etcd in %s has failed: %v", data, err), hint)
}
