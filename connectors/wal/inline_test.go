package wal_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// countedFiles counts the requests for files.
type countedFiles struct {
	jobFiles
	requests atomic.Int64
}

func (f *countedFiles) Put(ctx context.Context, name string, b []byte) error {
	f.requests.Add(1)
	return f.jobFiles.Put(ctx, name, b)
}

func (f *countedFiles) Get(ctx context.Context, o *metapb.OwnedFile) ([]byte, error) {
	f.requests.Add(1)
	return f.jobFiles.Get(ctx, o)
}

func (f *countedFiles) Delete(ctx context.Context, names ...string) error {
	f.requests.Add(int64(len(names)))
	return f.jobFiles.Delete(ctx, names...)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// subtask is an open writer.
type subtask struct {
	t      *testing.T
	setup  *operator.Setup
	writer operator.Writer[result]
	files  countedFiles
}

func openSubtask(t *testing.T, sink operator.Sink[result], index, parallelism int, states ...*metapb.OperatorState) *subtask {
	plan := operator.PlanSetup("out", operator.KeyInfo{})
	_, err := sink.NewWriter(plan)
	noError(t, err)
	s := &subtask{t: t}
	s.setup = operator.NewSetup(operator.SetupOptions{
		UID: "out", Declared: plan.Declared(), OwnedStore: &s.files, States: states,
		Runtime: &operator.Runtime{Context: connector.WithNotes(t.Context()), JobID: "job", Subtask: index, Parallelism: parallelism},
	})
	s.writer, err = sink.NewWriter(s.setup)
	noError(t, err)
	noError(t, s.writer.(operator.Opener).Open())
	return s
}

func (s *subtask) snapshot(id int, rows []result) []*metapb.OperatorState {
	for _, r := range rows {
		noError(s.t, s.writer.Write(r))
	}
	noError(s.t, s.writer.(operator.Preparer).Prepare(stream.CheckpointID(id)))
	var snapshot metapb.SubtaskSnapshot
	s.setup.Snapshot(&snapshot)
	return snapshot.OperatorStates
}

func (s *subtask) commit(id int) error {
	return s.writer.(operator.Committer).Commit(stream.CheckpointID(id))
}

// rowBytes is the encoded size of one of results.
const rowBytes = 13

// TestRequests counts the requests of 32 subtasks for 10 checkpoints.
func TestRequests(t *testing.T) {
	for batchBytes, want := range map[int]int64{800: 0, 20_000: 32 * (10 + 10 + 9)} {
		to := newTable()
		rows, _ := results(0, batchBytes/rowBytes)
		var requests int64
		for index := range 32 {
			s := openSubtask(t, wal.Sink(to.open), index, 32)
			for id := 1; id <= 10; id++ {
				s.snapshot(id, rows)
				noError(t, s.commit(id))
			}
			requests += s.files.requests.Load()
		}
		t.Logf("batches of %d bytes: %d requests", batchBytes, requests)
		if requests != want || len(to.rows) != 32*10*len(rows) {
			t.Errorf("%d requests for %d rows, want %d", requests, len(to.rows), want)
		}
	}
}

// TestSmallBatchInFile checks that a job without a store for files asks for one with its first batch.
func TestSmallBatchInFile(t *testing.T) {
	s := openSubtask(t, wal.Sink(newTable().open), 0, 1)
	connector.NoteNoFiles(s.setup.Runtime())
	s.snapshot(1, []result{{"a", 1}})
	if n := s.files.requests.Load(); n != 1 {
		t.Errorf("%d requests, want one", n)
	}
}

// TestInlineIsBounded takes 100 checkpoints without a commit.
func TestInlineIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		parallelism, limit int
		options            []wal.Option
	}{
		"narrow":          {1, 16 << 10, nil},
		"wide":            {256, 2 << 10, nil},
		"one transaction": {1, 16 << 10, []wal.Option{wal.WholeTransactions()}},
	} {
		to := newTable()
		s := openSubtask(t, wal.Sink(to.open, c.options...), 0, c.parallelism)
		rows, want := results(0, 5000)
		most := 0
		for i := range 100 {
			inline := 0
			for _, state := range s.snapshot(i+1, rows[50*i:][:50]) {
				inline += rowBytes * bytes.Count(bytes.Join(state.Entries, nil), []byte("row "))
			}
			most = max(most, inline)
		}
		if most > c.limit || most < c.limit/2 {
			t.Errorf("%s: the state had %d bytes of records, want nearly %d", name, most, c.limit)
		}
		if marker, ok := s.writer.(operator.TransactionWriter); ok {
			marker.MarkSourceCommit()
		}
		s.snapshot(101, nil)
		noError(t, s.commit(101))
		if !slices.Equal(to.rows, want) {
			t.Errorf("%s: the target has %d rows, want %d in order", name, len(to.rows), len(want))
		}
	}
}
