package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/statebackend/objstore"
)

// ownerPrefix, followed by the cluster id, names the object in the storage folder that holds the
// value of high-availability.owner as a line of text.
//
// NB: persisted.
const ownerPrefix = "owner-"

const maxOwnerBytes = 64 << 10

// claimStorage returns a *ha.Refusal unless the storage folder belongs to this owner and cluster id.
// A folder without an owner gets this one. It retries while an object store is unreachable.
func claimStorage(ctx context.Context, c storeConfig, owner string) error {
	if owner == "" {
		return nil
	}
	for warned := false; ; warned = true {
		err := tryClaim(ctx, c.Storage, c.ClusterID, owner)
		if err == nil || errors.As(err, new(*ha.Refusal)) {
			return err
		}
		if objstore.IsLocal(c.Storage) {
			return fmt.Errorf("check the owner of %s %s: %w", config.StorageDir.Key, c.Storage, err)
		}
		if !warned {
			c.Log.Warn("the owner of the storage folder can't be checked; retrying", "cause", err)
		}
		select {
		case <-time.After(storeRetry):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func tryClaim(ctx context.Context, dir, cluster, owner string) error {
	store, err := objstore.Parse(dir)
	if err != nil {
		return err
	}
	defer objstore.Close(store)
	name := ownerPrefix + strings.NewReplacer("%", "=", ":", "=3A", "$", "=24", "&", "=26").Replace(url.PathEscape(cluster))
	found, err := objstore.Get(ctx, store, name, maxOwnerBytes)
	if errors.Is(err, objstore.ErrNotFound) {
		if err := checkUnused(ctx, dir, cluster); err != nil {
			return err
		}
		if err := objstore.Put(ctx, store, name, strings.NewReader(owner+"\n")); !errors.Is(err, objstore.ErrExists) {
			return err
		}
		found, err = objstore.Get(ctx, store, name, maxOwnerBytes)
	}
	other := strings.TrimSpace(string(found))
	if err != nil || other == strings.TrimSpace(owner) {
		return err
	}
	return &ha.Refusal{
		Code: "OTHER_CLUSTER",
		Reason: fmt.Sprintf("cluster %s in %s belongs to %.100q, but this JobManager belongs to %q (%s; on Kubernetes, the namespace)",
			cluster, dir, other, owner, config.Owner.Key),
		Hints: []string{
			"give this cluster a storage folder of its own",
			"or, to move that cluster here, stop it and delete " + exit.Quote(objstore.Join(dir, name)),
		},
	}
}

// checkUnused refuses to begin a cluster in the folder of another one. That is more likely a
// reinstallation with the wrong id, whose jobs would start without their state.
func checkUnused(ctx context.Context, dir, cluster string) error {
	guard := ha.OpenGuard(dir, cluster)
	if own, err := guard.Read(); err != nil || own != nil || guard.Forgotten() {
		return err
	}
	other, err := guard.OtherCluster(ctx)
	if err != nil || other == "" {
		return err
	}
	other, _, _ = strings.Cut(strings.TrimPrefix(other, "mark-"), ".json")
	return &ha.Refusal{
		Code:   "OTHER_CLUSTER",
		Reason: fmt.Sprintf("%s contains the cluster %s, so the cluster %s would begin there without its jobs and state", dir, other, cluster),
		Hints: []string{
			"to continue that cluster, set " + config.ClusterID.Key + "=" + other + ", and use its certificates if it has any",
			"or give this cluster a storage folder of its own",
		},
	}
}
