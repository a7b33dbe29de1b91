package ha

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// A lineage is a series of jobs that continue each other. A retention entry lists the snapshots of
// a job whose files must be kept. Both outlive jobs, so each kind has its own sequence number.
const (
	lineagePrefix        = "lineages/"
	lineageSequenceKey   = "lineage-sequence"
	retiredPrefix        = "retired/"
	retentionPrefix      = "retention/"
	retentionSequenceKey = "retention-sequence"
)

// PutLineage persists a lineage. If rec is not nil, that job is accepted in the same transaction,
// and ErrConflict means that its id was accepted before.
func (j *Jobs) PutLineage(ctx context.Context, l *metapb.Lineage, rec *metapb.JobRecord) error {
	t, what := Txn{}, "persist lineage "+l.Id
	if rec != nil {
		if err := job.ID(rec.JobId).Validate(); err != nil {
			return err
		}
		t, what = acceptTxn(rec), "accept job "+rec.JobId
	}
	t.Puts = append(t.Puts, put(lineagePrefix+l.Id, l))
	return j.commitChained(ctx, lineageSequenceKey, what, t, false)
}

// RetireLineage deletes the lineage l.Id, and keeps l as a retired one, which has no jobs. It also
// deletes the retired lineages with the ids in evict.
func (j *Jobs) RetireLineage(ctx context.Context, l *metapb.Lineage, evict []string) error {
	t := Txn{Puts: []Entry{put(retiredPrefix+l.Id, l)}, Deletes: []string{lineagePrefix + l.Id}}
	for _, id := range evict {
		t.Deletes = append(t.Deletes, retiredPrefix+id)
	}
	return j.commitChained(ctx, lineageSequenceKey, "retire lineage "+l.Id, t, false)
}

// RetiredLineages reads all retired lineages.
func (j *Jobs) RetiredLineages(ctx context.Context) ([]*metapb.Lineage, error) {
	return listAll[metapb.Lineage](ctx, j.kv, retiredPrefix)
}

// DeleteLineage deletes a lineage, if it exists.
func (j *Jobs) DeleteLineage(ctx context.Context, id string) error {
	return j.commitChained(ctx, lineageSequenceKey, "delete lineage "+id, Txn{Deletes: []string{lineagePrefix + id}},
		false)
}

// Lineages reads all lineages.
func (j *Jobs) Lineages(ctx context.Context) ([]*metapb.Lineage, error) {
	return listAll[metapb.Lineage](ctx, j.kv, lineagePrefix)
}

// PutRetention persists the retention entry of a job.
func (j *Jobs) PutRetention(ctx context.Context, r *metapb.Retention) error {
	return j.commitChained(ctx, retentionSequenceKey, "persist retention of job "+r.JobId,
		Txn{Puts: []Entry{put(retentionPrefix+r.JobId, r)}}, false)
}

// DeleteRetention deletes the retention entry of a job, if it exists.
func (j *Jobs) DeleteRetention(ctx context.Context, id string) error {
	return j.commitChained(ctx, retentionSequenceKey, "delete retention of job "+id,
		Txn{Deletes: []string{retentionPrefix + id}}, false)
}

// Retentions reads all retention entries.
func (j *Jobs) Retentions(ctx context.Context) ([]*metapb.Retention, error) {
	return listAll[metapb.Retention](ctx, j.kv, retentionPrefix)
}

// listAll decodes the entries below prefix. A damaged entry is an error. If it were skipped, a
// leader could start a second job, or delete files that are in use.
func listAll[T any, P interface {
	*T
	proto.Message
}](ctx context.Context, kv KV, prefix string) ([]*T, error) {
	entries, err := kv.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", prefix, err)
	}
	all := make([]*T, len(entries))
	for i, e := range entries {
		all[i] = new(T)
		if err := proto.Unmarshal(e.Value, P(all[i])); err != nil {
			return nil, fmt.Errorf("%w: %s (%d bytes): %w", ErrDamaged, e.Key, len(e.Value), err)
		}
	}
	return all, nil
}

// Checkpointed reports whether the job has completed a checkpoint, and so may have published
// results.
func (s *JobState) Checkpointed() bool {
	return !s.Following() && (len(s.Pointers) > 0 || s.Statistics.GetCompleted() > 0)
}
