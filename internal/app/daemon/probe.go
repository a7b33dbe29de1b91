package daemon

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"strings"
	"sync"

	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/taskmanager"
)

// storeProber probes checkpoint folders for a TaskManager. It uses the leader's settings of object
// stores, as workers do. It does not register them, because the TaskManager finds the leader with its own.
type storeProber struct {
	// otherUser is set if workers run as another user, who has other permissions and credentials.
	otherUser bool

	mu       sync.Mutex
	settings map[string]string
	openers  map[string]stores.Opener // for settings; they keep their connections between probes
}

// probe implements taskmanager.Config.ProbeStore.
func (p *storeProber) probe(ctx context.Context, q *weirpb.ProbeStore) error {
	at, err := objstore.Locate(q.Folder)
	if err != nil {
		return err
	}
	if objstore.IsLocal(at) {
		err := objstore.Touch(ctx, at)
		if p.otherUser && errors.Is(err, fs.ErrPermission) { // NFS denies root what it allows to others
			return taskmanager.ErrNoProbe
		}
		return err
	}
	scheme, _, _ := strings.Cut(at, ":")
	openers, err := p.openersFor(q)
	if err != nil || openers[scheme] == nil || p.otherUser {
		return taskmanager.ErrNoProbe
	}
	store, err := openers[scheme](at)
	if err != nil {
		return err
	}
	return errors.Join(objstore.Probe(ctx, store), objstore.Close(store))
}

func (p *storeProber) openersFor(q *weirpb.ProbeStore) (_ map[string]stores.Opener, err error) {
	settings := map[string]string{}
	for _, s := range q.Config {
		settings[s.Key] = s.Value
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.openers == nil || !maps.Equal(settings, p.settings) {
		p.settings = settings
		p.openers, err = stores.Openers(settings)
	}
	return p.openers, err
}
