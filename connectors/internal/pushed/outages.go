package pushed

import (
	"maps"
	"slices"
	"sync"

	"github.com/weirstream/weir/operator"
)

// Outages has the last error of each split that has no connection. The runtime shows one error for a
// reader, which a split that works must not clear. It is safe for concurrent use.
type Outages struct {
	mu     sync.Mutex // also orders the calls of Waiting, which does not block
	errors map[string]error
}

// Note sets the error of the split that is read from server, and tells the runtime. err is nil if
// there is a connection. Splits must differ in server.
func (o *Outages) Note(c *operator.SourceContext, server string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.errors == nil {
		o.errors = map[string]error{}
	}
	if o.errors[server] = err; err == nil {
		delete(o.errors, server)
	}
	if len(o.errors) > 0 {
		server = slices.Min(slices.Collect(maps.Keys(o.errors)))
	}
	c.Waiting(c.UID, server, o.errors[server])
}
