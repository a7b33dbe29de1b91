// Package hatest is the conformance suite for implementations of ha.KV and ha.Election. Only tests
// import it.
//
// This package is not for import.
package hatest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Backend is an implementation under test.
type Backend interface {
	ha.KV
	ha.Election
}

const testJob = job.ID("0123456789abcdef0123456789abcdef")

// Run runs the suite. Each subtest calls open to get an empty store.
func Run(t *testing.T, open func(t *testing.T) Backend) {
	for name, test := range map[string]func(*testing.T, Backend){
		"JobLife":                  jobLife,
		"I1_DeposedLeaderIsFenced": deposedLeaderIsFenced,
		"I6_IdIsAcceptedOnce":      acceptedOnce,
		"I6_TerminalIsAbsorbing":   terminalIsAbsorbing,
		"EpochsRise":               epochsRise,
		"StandbyWaits":             standbyWaits,
		"ClusterRecord":            clusterRecord,
		"Changed":                  changed,
		"ManyPointers":             manyPointers,
		"InterruptedForget":        interruptedForget,
		"OneUnreadableJob":         unreadable,
		"LateTransaction":          lateTransaction,
		"Disposals":                disposals,
		"Uploads":                  uploads,
		"PinsAndFailures":          pinsAndFailures,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t)) })
	}
}

func lead(t *testing.T, b Backend, name string) ha.Leadership {
	t.Helper()
	l, err := b.Campaign(t.Context(), &metapb.LeaderRecord{Process: name})
	if err != nil {
		t.Fatalf("campaign of %s: %v", name, err)
	}
	return l
}

func resign(t *testing.T, l ha.Leadership) {
	t.Helper()
	if err := l.Resign(context.WithoutCancel(t.Context())); err != nil {
		t.Fatalf("resign: %v", err)
	}
}

func accept(t *testing.T, j *ha.Jobs) {
	t.Helper()
	if err := j.Accept(t.Context(), &metapb.JobRecord{JobId: string(testJob), Name: "orders"}); err != nil {
		t.Fatal(err)
	}
}

// jobLife checks that a job's metadata can be written, read back and deleted.
func jobLife(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	j, ctx := ha.NewJobs(b, l), t.Context()
	accept(t, j)
	steps := []error{
		j.PutIncarnation(ctx, testJob, &metapb.Incarnation{Number: 1}, nil),
		j.ReserveCheckpointIDs(ctx, testJob, 100),
		j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 9, Path: "chk-9"}, nil),
		j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 10, Path: "chk-10"}, nil),
		j.PutIntent(ctx, testJob, &metapb.Intent{Kind: metapb.Intent_KIND_CANCEL}),
		j.DeletePointers(ctx, testJob, 9),
	}
	if err := errors.Join(steps...); err != nil {
		t.Fatal(err)
	}
	s, err := j.Get(ctx, testJob)
	if err != nil {
		t.Fatal(err)
	}
	if s.Record.Name != "orders" || s.Incarnation.Number != 1 || s.CheckpointID != 100 || s.Intent == nil ||
		s.Result != nil {
		t.Fatalf("read back %+v", s)
	}
	if len(s.Pointers) != 1 || s.Pointers[0].CheckpointId != 10 {
		t.Fatalf("pointers %v, want only checkpoint 10", s.Pointers)
	}
	if err := j.PutResult(ctx, testJob, &metapb.JobResult{State: "CANCELED"}, nil); err != nil {
		t.Fatal(err)
	}
	if err := j.Forget(ctx, testJob); err != nil {
		t.Fatal(err)
	}
	if _, err := j.Get(ctx, testJob); !errors.Is(err, ha.ErrNotFound) {
		t.Fatalf("get of a forgotten job: %v, want %v", err, ha.ErrNotFound)
	}
}

func deposedLeaderIsFenced(t *testing.T, b Backend) {
	old := lead(t, b, "a")
	oldJobs := ha.NewJobs(b, old)
	accept(t, oldJobs)
	resign(t, old)
	now := lead(t, b, "b")
	defer resign(t, now)
	err := oldJobs.PutPointer(t.Context(), testJob, &metapb.CheckpointPointer{CheckpointId: 1}, nil)
	if !errors.Is(err, ha.ErrFenced) {
		t.Fatalf("a deposed leader's transaction: %v, want %v", err, ha.ErrFenced)
	}
	s, err := ha.NewJobs(b, now).Get(t.Context(), testJob)
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Pointers) != 0 {
		t.Fatalf("a deposed leader moved the pointer: %v", s.Pointers)
	}
}

func acceptedOnce(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	j, ctx := ha.NewJobs(b, l), t.Context()
	accept(t, j)
	again := func() error {
		return j.Accept(ctx, &metapb.JobRecord{JobId: string(testJob), Name: "again"})
	}
	if err := again(); !errors.Is(err, ha.ErrConflict) {
		t.Fatalf("second accept: %v, want %v", err, ha.ErrConflict)
	}
	if err := errors.Join(j.PutResult(ctx, testJob, &metapb.JobResult{State: "FINISHED"}, nil),
		j.Forget(ctx, testJob)); err != nil {
		t.Fatal(err)
	}
	if err := again(); !errors.Is(err, ha.ErrConflict) {
		t.Fatalf("accept of a forgotten job's id: %v, want %v", err, ha.ErrConflict)
	}
}

func terminalIsAbsorbing(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	j, ctx := ha.NewJobs(b, l), t.Context()
	accept(t, j)
	if err := j.PutResult(ctx, testJob, &metapb.JobResult{State: "FAILED"}, nil); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"result":      j.PutResult(ctx, testJob, &metapb.JobResult{State: "FINISHED"}, nil),
		"incarnation": j.PutIncarnation(ctx, testJob, &metapb.Incarnation{Number: 2}, nil),
		"pointer":     j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 2}, nil),
		"intent":      j.PutIntent(ctx, testJob, &metapb.Intent{}),
	} {
		if !errors.Is(err, ha.ErrConflict) {
			t.Errorf("%s of an ended job: %v, want %v", name, err, ha.ErrConflict)
		}
	}
	s, err := j.Get(ctx, testJob)
	if err != nil || s.Result.State != "FAILED" {
		t.Fatalf("result became %v (%v), want FAILED", s, err)
	}
}

func epochsRise(t *testing.T, b Backend) {
	var last ha.Epoch
	for i := range 3 {
		l := lead(t, b, fmt.Sprint(i))
		if l.Epoch() <= last {
			t.Fatalf("epoch %d after %d", l.Epoch(), last)
		}
		last = l.Epoch()
		rec, epoch, err := b.Leader(t.Context())
		if err != nil || rec.Process != fmt.Sprint(i) || epoch != last {
			t.Fatalf("leader is %v with epoch %d (%v), want process %d, epoch %d", rec, epoch, err, i, last)
		}
		resign(t, l)
		<-l.Lost()
	}
}

func standbyWaits(t *testing.T, b Backend) {
	first := lead(t, b, "a")
	won := make(chan ha.Leadership)
	go func() {
		l, err := b.Campaign(context.WithoutCancel(t.Context()), &metapb.LeaderRecord{Process: "b"})
		if err != nil {
			t.Errorf("campaign of b: %v", err)
		}
		won <- l
	}()
	if all, err := b.Candidates(t.Context()); err != nil || len(all) == 0 || all[0].Process != "a" {
		t.Errorf("candidates %v, %v; want a to be the first", all, err)
	}
	select {
	case <-won:
		t.Fatal("two leaders at the same time")
	default:
	}
	resign(t, first)
	second := <-won
	if second.Epoch() <= first.Epoch() {
		t.Fatalf("epoch %d after %d", second.Epoch(), first.Epoch())
	}
	resign(t, second)
	ctx, cancel := context.WithCancel(t.Context())
	third := lead(t, b, "c")
	defer resign(t, third)
	cancel()
	if _, err := b.Campaign(ctx, &metapb.LeaderRecord{Process: "d"}); !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled campaign: %v, want %v", err, context.Canceled)
	}
}

func clusterRecord(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	j := ha.NewJobs(b, l)
	if _, err := j.Cluster(t.Context()); !errors.Is(err, ha.ErrNotFound) {
		t.Fatalf("ClusterRecord of a new cluster: %v", err)
	}
	want := &metapb.ClusterRecord{Incarnation: "abc", LeaderEpoch: uint64(l.Epoch())}
	if err := j.PutCluster(t.Context(), want); err != nil {
		t.Fatal(err)
	}
	got, err := ha.NewJobs(b, nil).Cluster(t.Context())
	if err != nil || !proto.Equal(got, want) {
		t.Fatalf("ClusterRecord %v, %v, want %v", got, err, want)
	}
	before := b.Revision()
	if before < uint64(l.Epoch()) {
		t.Errorf("revision %d, with a leader of epoch %d", before, l.Epoch())
	}
	resign(t, l)
	if err := j.PutCluster(t.Context(), want); !errors.Is(err, ha.ErrFenced) {
		t.Errorf("PutCluster after resigning: %v", err)
	}
	next := lead(t, b, "b")
	defer resign(t, next)
	if uint64(next.Epoch()) <= before {
		t.Errorf("epoch %d of the next leader, after revision %d", next.Epoch(), before)
	}
}

// changed checks that KV.Changed increases with every successful transaction, including one that
// only deletes, and not with a failed transaction or an election.
func changed(t *testing.T, b Backend) {
	at := func() uint64 {
		t.Helper()
		n, err := b.Changed(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := at(); n != 0 {
		t.Errorf("an empty store was changed at revision %d", n)
	}
	l := lead(t, b, "a")
	last := at()
	for i, x := range []ha.Txn{
		{Puts: []ha.Entry{{Key: "k"}}}, {Absent: []string{"k"}, Deletes: []string{"k"}}, {Deletes: []string{"k"}},
	} {
		err := b.Commit(t.Context(), l, x)
		if err != nil && !errors.Is(err, ha.ErrConflict) {
			t.Fatal(err)
		}
		now := at()
		if (now > last) != (err == nil) || now > b.Revision() {
			t.Errorf("transaction %d (%v): changed at %d, before at %d; the store is at %d",
				i, err, now, last, b.Revision())
		}
		last = now
	}
	resign(t, l)
	if now := at(); now != last {
		t.Errorf("an election counts as a change: %d after %d", now, last)
	}
}

// manyPointers checks that DeletePointers and Forget handle more checkpoint pointers than fit into
// one transaction.
func manyPointers(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	j, ctx := ha.NewJobs(b, l), t.Context()
	accept(t, j)
	const n = 3 * ha.MaxOps
	var ids []stream.CheckpointID
	for i := range uint64(n) {
		if err := j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: i + 1}, nil); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, stream.CheckpointID(i+1))
	}
	s, err := j.Get(ctx, testJob)
	if err != nil || len(s.Pointers) != n {
		t.Fatalf("%v, want %d pointers", err, n)
	}
	for i, p := range s.Pointers {
		if p.CheckpointId != uint64(i+1) {
			t.Fatalf("pointer %d is that of checkpoint %d: not in order", i, p.CheckpointId)
		}
	}
	if err := j.DeletePointers(ctx, testJob, ids[:n/2]...); err != nil {
		t.Fatal(err)
	}
	if s, err := j.Get(ctx, testJob); err != nil || len(s.Pointers) != n/2 {
		t.Fatalf("%v, want %d pointers", err, n/2)
	}
	if err := errors.Join(j.PutResult(ctx, testJob, &metapb.JobResult{State: "FINISHED"}, nil),
		j.Forget(ctx, testJob)); err != nil {
		t.Fatal(err)
	}
	if left, err := b.List(ctx, "jobs/"); err != nil || len(left) > 0 {
		t.Fatalf("%d keys of a forgotten job are left, %v", len(left), err)
	}
}

// observed is a store that calls a function after each transaction.
type observed struct {
	ha.KV
	committed func()
}

// Commit implements ha.KV.
func (o observed) Commit(ctx context.Context, l ha.Leadership, t ha.Txn) error {
	defer o.committed()
	return o.KV.Commit(ctx, l, t)
}

// interruptedForget checks that a job keeps its stop and its newest checkpoint for as long as it
// exists, wherever Forget is interrupted.
func interruptedForget(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	ctx := t.Context()
	const newest = ha.MaxOps + 10
	forgetting := false
	j := ha.NewJobs(observed{b, func() {
		if !forgetting {
			return
		}
		s, err := ha.NewJobs(b, nil).Get(ctx, testJob)
		if errors.Is(err, ha.ErrNotFound) {
			return
		}
		if err != nil || len(s.Operations) != 1 || len(s.Pointers) == 0 || s.Pointers[len(s.Pointers)-1].CheckpointId != newest {
			t.Errorf("the job has lost its stop or its newest checkpoint: %+v, %v", s, err)
		}
	}}, l)
	accept(t, j)
	err := j.PutOperation(ctx, testJob, &metapb.Operation{Kind: metapb.Operation_KIND_STOP, TriggerId: "stop", Drain: true})
	for i := range uint64(newest) {
		err = errors.Join(err, j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: i + 1}, nil))
	}
	err = errors.Join(err, j.PutResult(ctx, testJob, &metapb.JobResult{State: "FINISHED"}, nil))
	forgetting = true
	if err := errors.Join(err, j.Forget(ctx, testJob)); err != nil {
		t.Fatal(err)
	}
}

// unreadable checks that a job with undecodable metadata does not hide other jobs, and that keys
// written by a newer version are ignored.
func unreadable(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	j, ctx := ha.NewJobs(b, l), t.Context()
	accept(t, j)
	const damaged, partial = "1", "2"
	if err := b.Commit(ctx, l, ha.Txn{Puts: []ha.Entry{
		{Key: "jobs/" + damaged + "/graph", Value: []byte{0xff}},
		{Key: "jobs/" + partial + "/checkpoint-id", Value: []byte("7")},
		{Key: "jobs/" + string(testJob) + "/rescale", Value: []byte("of a newer version")},
		{Key: "jobs/defaults", Value: []byte("of a newer version")},
	}}); err != nil {
		t.Fatal(err)
	}
	all, err := j.All(ctx)
	if err != nil || len(all) != 3 {
		t.Fatalf("%d jobs, %v", len(all), err)
	}
	for _, s := range all {
		if readable := s.ID == testJob; readable != (s.Problem == nil) {
			t.Errorf("job %s: %v", s.ID, s.Problem)
		}
	}
	if _, err := j.Get(ctx, damaged); err == nil || errors.Is(err, ha.ErrNotFound) {
		t.Errorf("get of a damaged job: %v", err)
	}
	if s, err := j.Get(ctx, testJob); err != nil || s.Record.Name != "orders" {
		t.Errorf("get of another: %v, %v", s, err)
	}
}

// disposals checks that savepoint disposals survive a leader change and are not listed as jobs. It
// also checks that a delayed PutDisposal can't reopen a disposal that has ended.
func disposals(t *testing.T, b Backend) {
	first := lead(t, b, "a")
	kv := &lateKV{KV: b}
	j, ctx := ha.NewJobs(kv, first), t.Context()
	op := func(trigger string, state metapb.Operation_State) *metapb.Operation {
		return &metapb.Operation{
			TriggerId: trigger, Kind: metapb.Operation_KIND_DISPOSAL, State: state, Target: "/sp/" + trigger,
		}
	}
	const begun, done = metapb.Operation_STATE_IN_PROGRESS, metapb.Operation_STATE_COMPLETED
	if err := j.EndDisposal(ctx, op("d1", done), nil); !errors.Is(err, ha.ErrConflict) {
		t.Errorf("end of a disposal that is not persisted: %v", err)
	}
	kv.delayNext = true
	if err := j.PutDisposal(ctx, op("d1", begun)); !errors.Is(err, ha.ErrUnknown) {
		t.Fatalf("a transaction that is held back: %v", err)
	}
	if err := errors.Join(j.PutDisposal(ctx, op("d1", begun)), j.EndDisposal(ctx, op("d1", done), nil),
		j.PutDisposal(ctx, op("d2", begun))); err != nil {
		t.Fatal(err)
	}
	if err := kv.delayed[0](); !errors.Is(err, ha.ErrConflict) {
		t.Errorf("late transaction: %v", err)
	}
	resign(t, first)
	if err := j.PutDisposal(ctx, op("d3", begun)); !errors.Is(err, ha.ErrFenced) {
		t.Errorf("a deposed leader's disposal: %v", err)
	}
	second := lead(t, b, "b")
	defer resign(t, second)
	j = ha.NewJobs(b, second)
	all, err := j.Disposals(ctx)
	if err != nil || len(all) != 2 || !proto.Equal(all[0], op("d1", done)) || !proto.Equal(all[1], op("d2", begun)) {
		t.Fatalf("disposals %v, %v", all, err)
	}
	if err := j.EndDisposal(ctx, op("d2", done), []string{"d1"}); err != nil {
		t.Fatal(err)
	}
	if all, err = j.Disposals(ctx); err != nil || len(all) != 1 || !proto.Equal(all[0], op("d2", done)) {
		t.Errorf("disposals %v, %v", all, err)
	}
	if jobs, err := j.All(ctx); err != nil || len(jobs) > 0 {
		t.Errorf("disposals are listed as jobs: %v, %v", jobs, err)
	}
}

// uploads checks that the metadata of uploaded binaries survives a leader change.
func uploads(t *testing.T, b Backend) {
	first := lead(t, b, "a")
	j, ctx := ha.NewJobs(b, first), t.Context()
	one := &metapb.Upload{Id: "1_a", Name: "a", Sha256: []byte{1}}
	two := &metapb.Upload{Id: "2_b", Name: "b", Sha256: []byte{2}}
	if err := errors.Join(j.PutUpload(ctx, one), j.PutUpload(ctx, two), j.PutUpload(ctx, two)); err != nil {
		t.Fatal(err)
	}
	resign(t, first)
	if err := j.DeleteUpload(ctx, one.Id); !errors.Is(err, ha.ErrFenced) {
		t.Errorf("a deposed leader forgets an upload: %v", err)
	}
	second := lead(t, b, "b")
	defer resign(t, second)
	j = ha.NewJobs(b, second)
	if all, err := j.Uploads(ctx); err != nil || len(all) != 2 || !proto.Equal(all[0], one) ||
		!proto.Equal(all[1], two) {
		t.Fatalf("uploads %v, %v", all, err)
	}
	if err := errors.Join(j.DeleteUpload(ctx, one.Id), j.DeleteUpload(ctx, one.Id)); err != nil {
		t.Fatal(err)
	}
	if all, err := j.Uploads(ctx); err != nil || len(all) != 1 || !proto.Equal(all[0], two) {
		t.Errorf("uploads %v, %v", all, err)
	}
}

// pinsAndFailures checks that the pins of a completed checkpoint can be changed even after the job
// has ended, whereas the failure history can be written only until the job ends.
func pinsAndFailures(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	j, ctx := ha.NewJobs(b, l), t.Context()
	accept(t, j)
	pinned := &metapb.CheckpointPointer{CheckpointId: 1, Pins: []string{"job:x"}}
	if err := j.UpdatePointer(ctx, testJob, pinned); !errors.Is(err, ha.ErrConflict) {
		t.Errorf("pins of no pointer: %v", err)
	}
	failures := []*metapb.FailureRecord{{TimeMs: 1, Cause: "boom"}, {TimeMs: 2, Cause: "again"}}
	if err := errors.Join(
		j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 1}, nil),
		j.UpdatePointer(ctx, testJob, pinned),
		j.PutFailures(ctx, testJob, failures),
		j.PutIncarnation(ctx, testJob, &metapb.Incarnation{Number: 1}, failures[:1]),
		j.PutIncarnation(ctx, testJob, &metapb.Incarnation{Number: 2}, failures),
		j.PutIncarnation(ctx, testJob, &metapb.Incarnation{Number: 3}, nil),
		j.PutResult(ctx, testJob, &metapb.JobResult{State: "FINISHED"}, nil),
	); err != nil {
		t.Fatal(err)
	}
	if err := j.PutFailures(ctx, testJob, nil); !errors.Is(err, ha.ErrConflict) {
		t.Errorf("failures of an ended job: %v", err)
	}
	s, err := j.Get(ctx, testJob)
	if err != nil || len(s.Pointers) != 1 || !proto.Equal(s.Pointers[0], pinned) || len(s.Failures) != 2 ||
		!proto.Equal(s.Failures[1], failures[1]) {
		t.Fatalf("%+v, %v", s, err)
	}
	if err := j.UpdatePointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 1}); err != nil {
		t.Fatal(err)
	}
	if s, err = j.Get(ctx, testJob); err != nil || len(s.Pointers[0].Pins) > 0 {
		t.Errorf("%+v, %v", s, err)
	}
}

// lateKV simulates delayed transactions. When delayNext is set, the next Commit returns ErrUnknown
// and is saved in delayed, for the test to apply later.
type lateKV struct {
	ha.KV
	delayNext bool
	onGet     func() // called once, after the next Get has read its value
	delayed   []func() error
}

func (k *lateKV) Get(ctx context.Context, key string) ([]byte, error) {
	v, err := k.KV.Get(ctx, key)
	if f := k.onGet; f != nil {
		k.onGet = nil
		f()
	}
	return v, err
}

func (k *lateKV) Commit(ctx context.Context, l ha.Leadership, t ha.Txn) error {
	if !k.delayNext {
		return k.KV.Commit(ctx, l, t)
	}
	k.delayNext = false
	k.delayed = append(k.delayed, func() error { return k.KV.Commit(context.WithoutCancel(ctx), l, t) })
	return ha.ErrUnknown
}

// lateTransaction checks that a timed-out transaction is not applied after a later one of the same
// leader, which would move a counter backwards.
func lateTransaction(t *testing.T, b Backend) {
	l := lead(t, b, "a")
	defer resign(t, l)
	kv := &lateKV{KV: b}
	j, ctx := ha.NewJobs(kv, l), t.Context()
	accept(t, j)
	kv.delayNext = true
	if err := j.ReserveCheckpointIDs(ctx, testJob, 64); !errors.Is(err, ha.ErrUnknown) {
		t.Fatalf("delayed transaction: %v", err)
	}
	if err := j.ReserveCheckpointIDs(ctx, testJob, 128); err != nil {
		t.Fatal(err)
	}
	if err := kv.delayed[0](); !errors.Is(err, ha.ErrConflict) {
		t.Fatalf("late transaction: %v, want %v", err, ha.ErrConflict)
	}
	if s, err := j.Get(ctx, testJob); err != nil || s.CheckpointID != 128 {
		t.Fatalf("reserved %+v, %v, want 128", s, err)
	}
	// Now the delayed transaction arrives just after the next one has read the sequence number.
	// Both must be applied.
	kv.delayNext = true
	err := j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 1}, nil)
	if !errors.Is(err, ha.ErrUnknown) {
		t.Fatalf("delayed transaction: %v", err)
	}
	kv.onGet = func() {
		if err := kv.delayed[1](); err != nil {
			t.Errorf("transaction in its place: %v", err)
		}
	}
	if err := j.PutPointer(ctx, testJob, &metapb.CheckpointPointer{CheckpointId: 2}, nil); err != nil {
		t.Fatal(err)
	}
	if s, err := j.Get(ctx, testJob); err != nil || len(s.Pointers) != 2 {
		t.Fatalf("%+v, %v, want two pointers", s, err)
	}
}
