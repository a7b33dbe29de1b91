package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/oldtext"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Jobs reads and writes the HA metadata of a cluster's jobs. Writes are fenced by the Leadership
// that was passed to NewJobs.
type Jobs struct {
	kv     KV
	lead   Leadership
	chains chains
}

// NewJobs returns a Jobs that is backed by kv and fences its writes with the given leadership. If
// lead is nil, the result is read-only and its write methods panic.
func NewJobs(kv KV, lead Leadership) *Jobs { return &Jobs{kv: kv, lead: lead} }

// Epoch returns the epoch of the leader that writes through j.
func (j *Jobs) Epoch() Epoch { return j.lead.Epoch() }

// JobState is all the persisted metadata of one job.
type JobState struct {
	ID           job.ID
	Record       *metapb.JobRecord
	Incarnation  *metapb.Incarnation          // nil before the first deployment
	CheckpointID stream.CheckpointID          // highest reserved id
	Pointers     []*metapb.CheckpointPointer  // one for each retained checkpoint, in id order
	Statistics   *metapb.CheckpointStatistics // nil before the first checkpoint
	Operations   []*metapb.Operation          // sorted by trigger id
	Failures     []*metapb.FailureRecord      // oldest first
	Diagnosis    *metapb.Diagnosis            // nil unless the job has searched for a poison record
	Intent       *metapb.Intent               // nil if none
	Result       *metapb.JobResult            // nil until the job has ended
	// Problem is set if the job's metadata can't be decoded. The other fields are then incomplete.
	// Jobs.All returns such a state without an error; Jobs.Get returns Problem as its error.
	Problem error
}

func jobKey(id job.ID, rest string) string { return "jobs/" + string(id) + "/" + rest }

func pointerKey(id job.ID, c stream.CheckpointID) string {
	return jobKey(id, fmt.Sprintf("checkpoints/%020d", uint64(c)))
}

func acceptedKey(id job.ID) string { return "accepted/" + string(id) }

// put returns an entry with the encoding of m. It panics if m can't be marshaled, which would be a
// bug.
func put(key string, m proto.Message) Entry {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: marshal %s: %v", key, err))
	}
	return Entry{key, b}
}

// Cluster returns the cluster's ClusterRecord, or ErrNotFound if no leader has written one yet.
func (j *Jobs) Cluster(ctx context.Context) (*metapb.ClusterRecord, error) {
	b, err := j.kv.Get(ctx, "cluster")
	if err != nil {
		return nil, fmt.Errorf("read cluster metadata: %w", err)
	}
	rec := new(metapb.ClusterRecord)
	if err := proto.Unmarshal(b, rec); err != nil {
		return nil, fmt.Errorf("decode cluster metadata (%d bytes): %w", len(b), err)
	}
	if rec.Incarnation == "" {
		return nil, fmt.Errorf("the cluster metadata (%d bytes) names no incarnation: it was edited", len(b))
	}
	return rec, nil
}

// PutCluster persists that this leader has taken over. The transaction needs no sequence number,
// because a leader commits it only once, before any other transaction.
func (j *Jobs) PutCluster(ctx context.Context, rec *metapb.ClusterRecord) error {
	if err := j.kv.Commit(ctx, j.lead, Txn{Puts: []Entry{put("cluster", rec)}}); err != nil {
		return fmt.Errorf("persist the leader of the cluster: %w", err)
	}
	return nil
}

// Accept persists a new job. It returns ErrConflict if the job id has ever been accepted before.
func (j *Jobs) Accept(ctx context.Context, rec *metapb.JobRecord) error {
	id := job.ID(rec.JobId)
	if err := id.Validate(); err != nil {
		return err
	}
	return j.commit(ctx, id, "accept job "+rec.JobId, acceptTxn(rec))
}

// acceptTxn returns the transaction that accepts the job rec.
func acceptTxn(rec *metapb.JobRecord) Txn {
	id := job.ID(rec.JobId)
	return Txn{
		Absent: []string{acceptedKey(id), jobKey(id, "graph")},
		Puts:   []Entry{{acceptedKey(id), []byte{byte(Accepted)}}, put(jobKey(id, "graph"), rec)},
	}
}

// PutIncarnation persists a deployment. Call it before sending the deployment's first Deploy.
// Unless failures is nil, it also replaces the job's failure history.
func (j *Jobs) PutIncarnation(
	ctx context.Context, id job.ID, inc *metapb.Incarnation, failures []*metapb.FailureRecord,
) error {
	t := Txn{Puts: []Entry{put(jobKey(id, "incarnation"), inc)}}
	if failures != nil {
		t.Puts = append(t.Puts, putFailures(id, failures))
	}
	return j.commit(ctx, id, fmt.Sprintf("persist incarnation %d of job %s", inc.Number, id), j.requireActive(id, t))
}

// ReserveCheckpointIDs persists that checkpoint ids up to and including upTo are reserved, so that
// no later leader uses them again.
func (j *Jobs) ReserveCheckpointIDs(ctx context.Context, id job.ID, upTo stream.CheckpointID) error {
	return j.commit(ctx, id, fmt.Sprintf("reserve checkpoint ids of job %s up to %d", id, upTo),
		j.requireActive(id, Txn{
			Puts: []Entry{{jobKey(id, "checkpoint-id"), []byte(strconv.FormatUint(uint64(upTo), 10))}},
		}))
}

// PutPointer completes a checkpoint by persisting its pointer, the entry that names its _metadata.
// From then on, recovery uses the checkpoint. If stats is not nil, the statistics are written in
// the same transaction. It also does the work of DeletePointers for a few subsumed checkpoints.
func (j *Jobs) PutPointer(
	ctx context.Context, id job.ID, p *metapb.CheckpointPointer, stats *metapb.CheckpointStatistics,
	subsumed ...stream.CheckpointID,
) error {
	t := Txn{Puts: []Entry{put(pointerKey(id, stream.CheckpointID(p.CheckpointId)), p)}}
	for _, c := range subsumed {
		t.Deletes = append(t.Deletes, pointerKey(id, c))
	}
	if stats != nil {
		t.Puts = append(t.Puts, put(jobKey(id, "statistics"), stats))
	}
	return j.commit(ctx, id, fmt.Sprintf("complete checkpoint %d of job %s", p.CheckpointId, id),
		j.requireActive(id, t))
}

// UpdatePointer rewrites the entry of a completed checkpoint to change its pins, which keep the
// checkpoint from being deleted. It also works after the job has ended.
func (j *Jobs) UpdatePointer(ctx context.Context, id job.ID, p *metapb.CheckpointPointer) error {
	key := pointerKey(id, stream.CheckpointID(p.CheckpointId))
	return j.commit(ctx, id, fmt.Sprintf("change the pins of checkpoint %d of job %s", p.CheckpointId, id), Txn{
		Present: []string{key}, Puts: []Entry{put(key, p)},
	})
}

// PutFailures replaces the job's failure history.
func (j *Jobs) PutFailures(ctx context.Context, id job.ID, all []*metapb.FailureRecord) error {
	return j.commit(ctx, id, "persist failures of job "+string(id), j.requireActive(id, Txn{
		Puts: []Entry{putFailures(id, all)},
	}))
}

func putFailures(id job.ID, all []*metapb.FailureRecord) Entry {
	return put(jobKey(id, "failures"), &metapb.Failures{Failures: all})
}

// PutRecord replaces the JobRecord of an accepted job. This happens when the parallelism changes,
// or when the job no longer needs the snapshot that it was started from.
func (j *Jobs) PutRecord(ctx context.Context, id job.ID, rec *metapb.JobRecord) error {
	key := jobKey(id, "graph")
	return j.commit(ctx, id, "change metadata of job "+string(id),
		Txn{Present: []string{key}, Puts: []Entry{put(key, rec)}})
}

func operationKey(id job.ID, trigger string) string { return jobKey(id, "operations/"+trigger) }

// PutOperation persists an operation that a client has requested. Call it before sending the
// operation's first RPC. It returns ErrConflict if the job has ended.
func (j *Jobs) PutOperation(ctx context.Context, id job.ID, op *metapb.Operation) error {
	return j.commit(ctx, id, fmt.Sprintf("persist %v %s of job %s", op.Kind, op.TriggerId, id), j.requireActive(id, Txn{
		Puts: []Entry{put(operationKey(id, op.TriggerId), op)},
	}))
}

// OperationEnd holds the outcome of an operation and the changes that are committed with it.
type OperationEnd struct {
	Operation *metapb.Operation
	Pointer   *metapb.CheckpointPointer // the operation's checkpoint, now unpinned; nil = unchanged
	Intent    *metapb.Intent            // an intent to cancel the job; nil = none
	Record    *metapb.JobRecord         // the job with its parallelism after a rescale; nil = unchanged
	Forget    []string                  // trigger ids of old operations to delete
}

// EndOperation persists e in one transaction. It also works after the job has ended.
func (j *Jobs) EndOperation(ctx context.Context, id job.ID, e OperationEnd) error {
	t := Txn{
		Present: []string{operationKey(id, e.Operation.TriggerId)},
		Puts:    []Entry{put(operationKey(id, e.Operation.TriggerId), e.Operation)},
	}
	if e.Pointer != nil {
		key := pointerKey(id, stream.CheckpointID(e.Pointer.CheckpointId))
		t.Present = append(t.Present, key)
		t.Puts = append(t.Puts, put(key, e.Pointer))
	}
	if e.Intent != nil {
		t.Puts = append(t.Puts, put(jobKey(id, "intent"), e.Intent))
	}
	if e.Record != nil {
		t.Puts = append(t.Puts, put(jobKey(id, "graph"), e.Record))
	}
	for _, trigger := range e.Forget {
		t.Deletes = append(t.Deletes, operationKey(id, trigger))
	}
	return j.commit(ctx, id, fmt.Sprintf("persist the end of %v %s of job %s",
		e.Operation.Kind, e.Operation.TriggerId, id), t)
}

// DeletePointers deletes the entries of subsumed checkpoints from the HA store. The files of the
// checkpoints may be deleted only after it has succeeded.
func (j *Jobs) DeletePointers(ctx context.Context, id job.ID, ids ...stream.CheckpointID) error {
	var keys []string
	for _, c := range ids {
		keys = append(keys, pointerKey(id, c))
	}
	return j.deleteAll(ctx, id, fmt.Sprintf("delete %d checkpoint pointers of job %s", len(ids), id), Txn{}, keys)
}

// deleteAll deletes keys under the conditions of t, in as many transactions as needed. After an
// error, some of the keys may already be deleted.
func (j *Jobs) deleteAll(ctx context.Context, id job.ID, what string, t Txn, keys []string) error {
	for part := range slices.Chunk(keys, MaxOps-1) { // one operation is needed for the sequence number
		t.Deletes = part
		if err := j.commit(ctx, id, what, t); err != nil {
			return err
		}
	}
	return nil
}

// PutIntent persists the intent to cancel a job. Call it before sending the first cancel RPC.
func (j *Jobs) PutIntent(ctx context.Context, id job.ID, in *metapb.Intent) error {
	return j.commit(ctx, id, fmt.Sprintf("persist intent %v of job %s", in.Kind, id), j.requireActive(id, Txn{
		Puts: []Entry{put(jobKey(id, "intent"), in)},
	}))
}

// PutResult persists the job's terminal state. Call it before any clean-up. It returns ErrConflict
// if the job already has a result (I6). If stats is not nil, the statistics are written in the same
// transaction.
func (j *Jobs) PutResult(
	ctx context.Context, id job.ID, r *metapb.JobResult, stats *metapb.CheckpointStatistics,
) error {
	t := Txn{Puts: []Entry{put(jobKey(id, "result"), r)}, Deletes: []string{jobKey(id, "intent")}}
	if stats != nil {
		t.Puts = append(t.Puts, put(jobKey(id, "statistics"), stats))
	}
	return j.commit(ctx, id, fmt.Sprintf("persist result %s of job %s", r.State, id), j.requireActive(id, t))
}

// UpdateResult rewrites an existing result, to persist the progress of the clean-up.
func (j *Jobs) UpdateResult(ctx context.Context, id job.ID, r *metapb.JobResult) error {
	key := jobKey(id, "result")
	return j.commit(ctx, id, "update result of job "+string(id),
		Txn{Present: []string{key}, Puts: []Entry{put(key, r)}})
}

// Forget deletes the metadata of an ended job, except for the key that prevents the reuse of its
// id. The files that the metadata points to must already be deleted, or have another owner.
func (j *Jobs) Forget(ctx context.Context, id job.ID) error {
	entries, err := j.kv.List(ctx, jobKey(id, ""))
	if err != nil {
		return fmt.Errorf("list metadata of job %s: %w", id, err)
	}
	var lists, rest []string
	for _, e := range entries {
		field := strings.TrimPrefix(e.Key, jobKey(id, ""))
		switch {
		case strings.Contains(field, "/"):
			lists = append(lists, e.Key)
		case field != sequenceField: // commitLast deletes the sequence number
			rest = append(rest, e.Key)
		}
	}
	// A job that Forget has left in part can still be started again. Without its stop it would seem to
	// have ended its input, and would start without state. So earlier transactions delete only the
	// oldest pointers and operations, and only if the last one has no room for them.
	sortByAge(lists, entries)
	room := max(0, MaxOps-1-len(rest)) // one operation is needed for the sequence number
	early := max(0, len(lists)-room)
	t := Txn{Present: []string{jobKey(id, "result")}}
	if err := j.deleteAll(ctx, id, "forget lists of job "+string(id), t, lists[:early]); err != nil {
		return err
	}
	t.Deletes = slices.Concat(lists[early:], rest)
	return j.commitLast(ctx, id, "forget job "+string(id), t)
}

// sortByAge sorts the keys of a job's pointers and operations by their checkpoints, with the stops
// at the end. entries is the job's metadata.
func sortByAge(keys []string, entries []Entry) {
	rank := map[string]uint64{}
	for _, s := range decodeJobs(entries) {
		for _, p := range s.Pointers {
			rank[pointerKey(s.ID, stream.CheckpointID(p.CheckpointId))] = p.CheckpointId
		}
		for _, o := range s.Operations {
			key := operationKey(s.ID, o.TriggerId)
			rank[key] = o.CheckpointId
			if o.Kind == metapb.Operation_KIND_STOP {
				rank[key] += 1 << 63
			}
		}
	}
	slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(rank[a], rank[b]) })
}

// requireActive adds to t the conditions that the job has been accepted and has not ended. A
// terminal state is final (I6).
func (j *Jobs) requireActive(id job.ID, t Txn) Txn {
	t.Present = append(t.Present, jobKey(id, "graph"))
	t.Absent = append(t.Absent, jobKey(id, "result"))
	return t
}

// Get returns the metadata of one job, or ErrNotFound if the job does not exist.
func (j *Jobs) Get(ctx context.Context, id job.ID) (*JobState, error) {
	entries, err := j.kv.List(ctx, jobKey(id, ""))
	if err != nil {
		return nil, fmt.Errorf("read job %s: %w", id, err)
	}
	states := decodeJobs(entries)
	if len(states) == 0 {
		return nil, fmt.Errorf("read job %s: %w", id, ErrNotFound)
	}
	return states[0], states[0].Problem
}

// All returns the metadata of all jobs, sorted by id. A job whose metadata can't be decoded is
// returned with its Problem set, so that it does not hide the others.
func (j *Jobs) All(ctx context.Context) ([]*JobState, error) {
	entries, err := j.kv.List(ctx, "jobs/")
	if err != nil {
		return nil, fmt.Errorf("read jobs: %w", err)
	}
	return decodeJobs(entries), nil
}

// decodeJobs groups the entries below "jobs/" by job and decodes them.
func decodeJobs(entries []Entry) []*JobState {
	var states []*JobState
	byID := map[string]*JobState{}
	for _, e := range entries {
		rest, ok := strings.CutPrefix(e.Key, "jobs/")
		id, field, ok2 := strings.Cut(rest, "/")
		if !ok || !ok2 {
			continue // not a key of a job; a newer version may have written it
		}
		s := byID[id]
		if s == nil {
			s = &JobState{ID: job.ID(id)}
			byID[id] = s
			states = append(states, s)
		}
		if err := s.decode(field, e.Value); err != nil {
			s.Problem = errors.Join(s.Problem, fmt.Errorf("decode %s (%d bytes): %w", e.Key, len(e.Value), err))
		}
	}
	for _, s := range states {
		switch {
		case s.Record == nil:
			s.Problem = errors.Join(s.Problem,
				fmt.Errorf("job %s has metadata but no graph: the store was edited or restored in part", s.ID))
		case s.Record.JobId != string(s.ID):
			s.Problem = errors.Join(s.Problem,
				fmt.Errorf("job %s: its metadata belongs to job %q", s.ID, s.Record.JobId))
		}
	}
	return states
}

// decode sets the part of s that is stored under the key jobs/{id}/{field}.
func (s *JobState) decode(field string, b []byte) error {
	switch {
	case field == "graph":
		s.Record = new(metapb.JobRecord)
		return proto.Unmarshal(b, s.Record)
	case field == "incarnation":
		s.Incarnation = new(metapb.Incarnation)
		return proto.Unmarshal(b, s.Incarnation)
	case field == "intent":
		s.Intent = new(metapb.Intent)
		return proto.Unmarshal(b, s.Intent)
	case field == "diagnosis":
		s.Diagnosis = new(metapb.Diagnosis)
		return proto.Unmarshal(b, s.Diagnosis)
	case field == "result":
		s.Result = new(metapb.JobResult)
		return proto.Unmarshal(b, s.Result)
	case field == "checkpoint-id":
		n, err := strconv.ParseUint(string(b), 10, 64)
		s.CheckpointID = stream.CheckpointID(n)
		return err
	case field == "statistics":
		s.Statistics = new(metapb.CheckpointStatistics)
		return proto.Unmarshal(b, s.Statistics)
	case field == "failures":
		all := new(metapb.Failures)
		if err := proto.Unmarshal(b, all); err != nil {
			return err
		}
		addOperators(all.Failures)
		s.Failures = all.Failures
		return nil
	case strings.HasPrefix(field, "operations/"):
		op := new(metapb.Operation)
		if err := proto.Unmarshal(b, op); err != nil {
			return err
		}
		if op.Suspects == nil { // it has not failed, or an earlier release has written it
			op.Suspects = oldtext.Suspects(op.Failure)
		}
		s.Operations = append(s.Operations, op)
		return nil
	case strings.HasPrefix(field, "checkpoints/"):
		p := new(metapb.CheckpointPointer)
		if err := proto.Unmarshal(b, p); err != nil {
			return err
		}
		s.Pointers = append(s.Pointers, p)
		return nil
	}
	return nil // ignore keys that a newer version has written
}

// addOperators completes the failures that an earlier release has written.
func addOperators(failures []*metapb.FailureRecord) {
	for _, f := range failures {
		if uid := oldtext.Operator(f.Cause); f.Uid == nil && uid != "" {
			f.Uid = &uid
		}
		addOperators(f.Others)
	}
}

// Following reports whether the job is the new job of a blue/green upgrade and has not yet taken
// over from the old job. Such a job has published nothing. It is either a standby job, or a
// follower, which release 0.1 used for upgrades. The JobMaster cancels a follower that has not
// taken over.
func (s *JobState) Following() bool {
	switch {
	case s.Result != nil: // the job has ended, so its checkpoint pointers may be gone
		return s.Result.Following
	case s.Record.GetStandby():
		return s.Record.RestoreFrom == ""
	}
	return s.Record.GetFollows() != "" && (len(s.Pointers) == 0 || s.Pointers[len(s.Pointers)-1].Following)
}

// Switched reports whether the job is the new job of a blue/green upgrade, has taken over from the
// old job, and has completed a checkpoint of its own.
func (s *JobState) Switched() bool {
	if s.Record.GetFollows() == "" || s.Following() {
		return false
	}
	return !s.Record.Standby || len(s.Pointers) > 0 || s.Statistics.GetCompleted() > 0
}
