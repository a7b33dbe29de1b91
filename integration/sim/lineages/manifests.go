package lineages

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/jobmanager/lineage"
)

// This file models manifests.go of package jobmanager. Only the jobs of a journey have manifests.

// updateManifest writes the manifest of a running job when it starts, and after its first checkpoint.
func (m *master) updateManifest() {
	if m.journey == nil || m.core.Loading() || m.state.Result != nil || m.state.Following() {
		return
	}
	revision := 1
	if m.state.Checkpointed() {
		revision = 2
	}
	if m.manifestRevision < revision {
		m.manifestRevision = revision
		m.soon(func() {
			if m.state.Result == nil {
				m.writeManifest()
			}
		})
	}
}

func (m *master) writeManifest() {
	if m.journey == nil || m.state.Following() || m.manifests[m.folder].GetState() != "" {
		return
	}
	s := m.status()
	x := m.table.Of(m.id)
	c := manifest.Of(s.Record, planOf(s.Record))
	c.Lineage = x.Id
	c.EarlierJobs = x.Jobs[:slices.Index(x.Jobs, m.id)]
	var jobs []*ha.JobState
	for _, id := range c.EarlierJobs {
		if earlier := m.jobs[id]; earlier != nil {
			jobs = append(jobs, earlier)
		}
	}
	if s.Result != nil {
		jobs = append(jobs, s)
		c.State = s.Result.State
		c.EndedAtMs = s.Result.EndedAtMs
		c.Savepoint = lineage.OnlySavepoint(s)
		c.Successor = lineage.Successor(x, m.id)
		for _, p := range s.Pointers {
			c.LastCheckpoint = p.CheckpointId
		}
	}
	c.Published = lineage.History(x, jobs, planOf)
	m.manifests[m.folder] = c
	if s.Checkpointed() {
		for _, old := range m.table.Superseded(s.Record, m.ended) {
			m.releaseStopped(old)
		}
	}
	releases := false
	if n := len(c.EarlierJobs); n > 0 {
		before := m.ended[job.ID(c.EarlierJobs[n-1])]
		releases = before != nil && before.Result.Held
	}
	if s.Result == nil && (releases || x.RecoveredJob == m.id) {
		m.endContinued(x.Id)
	}
}

// endContinued ends the manifests of the lineage's jobs whose end no master has seen.
func (m *master) endContinued(id string) {
	for folder, c := range m.manifests {
		if c.Lineage == id && c.State == "" && m.masters[c.Job.JobId] == nil {
			c = proto.CloneOf(c)
			c.State = api.StateCanceled
			c.Successor = m.id
			m.manifests[folder] = c
		}
	}
}

// releaseManifest models manifest.Release.
func (w *world) releaseManifest(folder string) {
	if c := w.manifests[folder]; c != nil && c.Savepoint == "" && len(w.checkpointsIn(folder)) == 0 {
		delete(w.manifests, folder)
	}
}

// releaseStopped deletes the manifest that the ended job s has kept for its savepoint.
func (w *world) releaseStopped(s *ha.JobState) {
	if w.journey != nil && lineage.OnlySavepoint(s) != "" {
		delete(w.manifests, folderOf(s.Record))
	}
}
