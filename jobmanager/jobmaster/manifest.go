package jobmaster

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/proto/metapb"
)

// manifestRetry is the initial delay before a failed write of the manifest is retried. It doubles with
// each retry, up to manifestRetryMax.
const (
	manifestRetry    = time.Second
	manifestRetryMax = time.Minute
)

// manifestWrites is the progress of keeping the job's manifest current. One write runs at a time.
type manifestWrites struct {
	record       *metapb.JobRecord // the entry that was looked at last; nil makes updateManifest look again
	skips        int               // the number of skips at that time
	checkpointed bool              // whether the job had a checkpoint at that time
	written      *metapb.Manifest
	writing      bool
	then         func() // runs when the write has ended; may be nil
	retry        backoff.Backoff
}

// hasManifest reports whether the job gets a manifest. Without a stored binary, as in local mode, no
// other cluster could start it. A standby must not look like the newest job of its lineage.
func (m *Master) hasManifest() bool {
	return m.o.WriteManifest != nil && len(m.state.Record.BinarySha256) > 0 && !m.state.Following()
}

// manifest returns the job's manifest, from what is persisted.
func (m *Master) manifest() *metapb.Manifest {
	c := manifest.Of(m.state.Record, m.plan)
	c.Skips = m.o.Skips.active()
	if r := m.state.Result; r != nil {
		c.State, c.EndedAtMs = r.State, r.EndedAtMs
		for _, p := range m.state.Pointers {
			c.LastCheckpoint = p.CheckpointId
		}
	}
	return c
}

// updateManifest writes the manifest of a running job if it has changed. It is called after each event.
// It waits for the checkpoints to be loaded, because until then the folder may not be mounted.
func (m *Master) updateManifest() {
	w := &m.manifests
	if !w.checkpointed && !w.writing && m.state.Checkpointed() {
		// The first checkpoint makes the manifests of stopped predecessors obsolete.
		w.checkpointed = true
		w.record = nil
		w.written = nil
	}
	if w.record == m.state.Record && w.skips == m.o.Skips.Count() || w.writing ||
		m.core.Loading() || m.state.Result != nil || !m.hasManifest() {
		return
	}
	w.record, w.skips = m.state.Record, m.o.Skips.Count()
	c, store := m.manifest(), m.store
	if proto.Equal(c, w.written) {
		return
	}
	w.writing = m.loop.Go("write manifest", func(ctx context.Context) event {
		err := m.o.WriteManifest(ctx, store, proto.CloneOf(c))
		return func(m *Master) { m.manifestWritten(c, err) }
	})
}

func (m *Master) manifestWritten(c *metapb.Manifest, err error) {
	w := &m.manifests
	w.writing, w.written = false, c
	if err == nil {
		w.retry = backoff.Backoff{Initial: manifestRetry, Max: manifestRetryMax}
	} else {
		pause := w.retry.Next()
		m.log.Warn("the job's manifest is not written yet, which a recovery from its folder needs; trying again", "in", pause,
			"cause", err)
		w.written = nil
		m.loop.After(pause, func(*Master) { w.record = nil })
	}
	if then := w.then; then != nil {
		w.then = nil
		then()
	}
}
