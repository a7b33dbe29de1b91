package lineages

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// This file models location.go of package jobmanager, and ha.Jobs.Inherit.

// claimLocation rewrites the HA metadata if it was written for another location. Each entry is a
// transaction of its own, so the next leader may find any prefix of them applied.
func (l *leader) claimLocation() {
	if len(l.movingFrom) == 0 {
		return
	}
	var m ha.Metadata
	for _, s := range values(l.jobs) {
		c := copyOf(s)
		c.Record, c.Result = proto.CloneOf(s.Record), proto.CloneOf(s.Result)
		c.Incarnation, c.Statistics = proto.CloneOf(s.Incarnation), proto.CloneOf(s.Statistics)
		m.Jobs = append(m.Jobs, c)
	}
	for _, x := range values(l.lineages) {
		m.Lineages = append(m.Lineages, proto.CloneOf(x))
	}
	for _, e := range values(l.entries) {
		m.Retentions = append(m.Retentions, proto.CloneOf(e))
	}
	for _, trigger := range keys(l.disposals) {
		m.Disposals = append(m.Disposals,
			&metapb.Operation{TriggerId: trigger, Target: l.disposals[trigger], State: metapb.Operation_STATE_IN_PROGRESS})
	}
	lineage.Move{From: l.movingFrom, To: l.storage}.Apply(l.clock(), &m)
	if l.chance(0.3) {
		l.killCountdown = 1 + l.rng.IntN(2*len(m.Jobs)+len(m.Lineages)+len(m.Retentions)+1)
		l.Counts["interrupted-moves"]++
	}
	for id := range l.accepted {
		l.accepted[id] = ha.Inherited
	}
	for _, s := range m.Jobs {
		l.lag()
		stored := l.jobs[s.Record.JobId]
		stored.Record, stored.Incarnation, stored.Statistics = s.Record, s.Incarnation, s.Statistics
		stored.Pointers, stored.Operations = s.Pointers, s.Operations
		l.lag()
		stored.Result = s.Result
	}
	for _, o := range m.Disposals {
		if l.disposals[o.TriggerId] = o.Target; o.State != metapb.Operation_STATE_IN_PROGRESS {
			delete(l.disposals, o.TriggerId)
		}
	}
	for _, x := range m.Lineages {
		l.lag()
		l.lineages[x.Id] = x
	}
	for _, e := range m.Retentions {
		l.lag()
		l.entries[e.JobId] = e
	}
	l.lag()
	l.log("the HA metadata is rewritten for %s", l.storage)
	l.movingFrom, l.changed = nil, true
}

func (l *leader) inside(at string) bool { return below(l.real(at), l.storage) }

// ownerOf tells which cluster the snapshot at the path at belongs to, given its id.
func (l *leader) ownerOf(at, id string) retention.Owner {
	return retention.OwnerOf(l.accepted[retention.Snapshot{ID: id}.Job()], l.inside(at))
}

// successorOf returns the JobRecord of a job that continues before. If program is set, the job runs
// that program and has no install revision.
func (l *leader) successorOf(before *metapb.JobRecord, id, program string) *metapb.JobRecord {
	rec := &metapb.JobRecord{JobId: id, BinarySha256: before.BinarySha256, Config: before.Config}
	if program != "" {
		rec.BinarySha256, rec.Config = []byte(program), without(rec.Config, config.InstallRevision.Key)
	}
	l.dropOutsideFolder(before.JobId, rec)
	return rec
}

// dropOutsideFolder replaces the checkpoint folder that rec inherits from the job before, if that
// belongs to the cluster at an earlier location.
func (l *leader) dropOutsideFolder(before string, rec *metapb.JobRecord) {
	if l.accepted[before] == ha.Inherited && !l.inside(dirOf(rec)) {
		l.setDir(rec, false)
		l.Counts["dropped-folders"]++
	}
}

// setDir sets the execution.checkpointing.dir of rec to the cluster's, or to one outside its storage.
func (l *leader) setDir(rec *metapb.JobRecord, outside bool) {
	dir := &metapb.Setting{Key: config.CheckpointDir.Key, Value: l.checkpointDir}
	if outside {
		dir.Value = l.volume()
	}
	rec.Config = append(without(rec.Config, dir.Key), dir)
}

func without(all []*metapb.Setting, key string) []*metapb.Setting {
	return slices.DeleteFunc(slices.Clone(all), func(s *metapb.Setting) bool { return s.Key == key })
}

func settingOf(rec *metapb.JobRecord, key config.Key[string]) string {
	if i := slices.IndexFunc(rec.Config, func(s *metapb.Setting) bool { return s.Key == key.Key }); i >= 0 {
		return rec.Config[i].Value
	}
	return ""
}

func dirOf(rec *metapb.JobRecord) string    { return settingOf(rec, config.CheckpointDir) }
func folderOf(rec *metapb.JobRecord) string { return dirOf(rec) + "/" + rec.JobId }
