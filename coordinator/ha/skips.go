package ha

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Skips belong to a lineage and outlive its jobs, so they have their own sequence number.
const (
	skipPrefix      = "skips/"
	skipSequenceKey = "skip-sequence"
)

// PutDiagnosis persists the state of a job's search for a poison record.
func (j *Jobs) PutDiagnosis(ctx context.Context, id job.ID, d *metapb.Diagnosis) error {
	return j.commit(ctx, id, "persist the diagnosis of job "+string(id), j.requireActive(id, Txn{
		Puts: []Entry{put(jobKey(id, "diagnosis"), d)},
	}))
}

// PutSkip persists that the jobs of a lineage drop a record, and deletes the skips of the records
// in forget.
func (j *Jobs) PutSkip(ctx context.Context, lineage, record string, s *metapb.Skip, forget ...string) error {
	t := Txn{Puts: []Entry{put(skipPrefix+lineage+"/"+record, s)}}
	for _, old := range forget {
		t.Deletes = append(t.Deletes, skipPrefix+lineage+"/"+old)
	}
	return j.commitChained(ctx, skipSequenceKey, "persist the skip of record "+record, t, false)
}

// DeleteSkips deletes the skips of a lineage.
func (j *Jobs) DeleteSkips(ctx context.Context, lineage string) error {
	entries, err := j.kv.List(ctx, skipPrefix+lineage+"/")
	if err != nil {
		return fmt.Errorf("list skips of lineage %s: %w", lineage, err)
	}
	for part := range slices.Chunk(entries, MaxOps-1) { // one operation is needed for the sequence number
		var t Txn
		for _, e := range part {
			t.Deletes = append(t.Deletes, e.Key)
		}
		if err := j.commitChained(ctx, skipSequenceKey, "delete skips of lineage "+lineage, t, false); err != nil {
			return err
		}
	}
	return nil
}

// Skips reads the skips of all lineages, by the lineage's id.
func (j *Jobs) Skips(ctx context.Context) (map[string][]*metapb.Skip, error) {
	entries, err := j.kv.List(ctx, skipPrefix)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", skipPrefix, err)
	}
	all := map[string][]*metapb.Skip{}
	for _, e := range entries {
		s := new(metapb.Skip)
		if proto.Unmarshal(e.Value, s) != nil || s.Poison.GetRecord().GetSource() == nil {
			return nil, fmt.Errorf("%w: %s (%d bytes) is not a skip", ErrDamaged, e.Key, len(e.Value))
		}
		lineage, _, _ := strings.Cut(strings.TrimPrefix(e.Key, skipPrefix), "/")
		all[lineage] = append(all[lineage], s)
	}
	return all, nil
}
