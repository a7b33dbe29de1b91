package jobmaster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/task"
)

// reworded is an error with another text.
type reworded struct{ error }

func (reworded) Error() string   { return "any wording" }
func (r reworded) Unwrap() error { return r.error }

// arrivedCause returns the cause that the JobMaster sees after a worker has reported err through a
// TaskManager that does not know the field.
func arrivedCause(t *testing.T, err error) *weirpb.Cause {
	transmit := func(from, to proto.Message) {
		b, err := proto.Marshal(from)
		if err := errors.Join(err, proto.Unmarshal(b, to)); err != nil {
			t.Fatal(err)
		}
	}
	var relayed emptypb.Empty
	var arrived weirpb.SubtaskStatus
	transmit(&weirpb.SubtaskStatus{Failure: err.Error(), Cause: task.CauseOf(err, []string{"/data/w1"})}, &relayed)
	transmit(&relayed, &arrived)
	return arrived.Cause
}

// TestWordingDecidesNothing checks that an error keeps its cause with any text, and that an error of
// user code with the same text has none.
func TestWordingDecidesNothing(t *testing.T) {
	const metadata = "0123456789abcdef0123456789abcdef/chk-7/_metadata"
	write := func(path string, err error) error {
		return fmt.Errorf("evict: %w", &os.PathError{Op: "write", Path: path, Err: err})
	}
	for _, tc := range []struct {
		err  error
		want *weirpb.Cause
	}{
		{&exchange.PeerError{Worker: "7", Silent: true, Err: io.EOF}, &weirpb.Cause{PeerWorker: 7, PeerSilent: true}},
		{
			errors.Join(
				&run.CorruptError{Run: "r1", File: "shared/f1"},
				&savepoint.Problem{Run: "task-owned file", File: "taskowned/f2", Err: objstore.ErrNotFound},
			),
			&weirpb.Cause{Suspects: &metapb.Suspects{Runs: []string{"r1"}, Files: []string{"f1", "f2"}}},
		},
		{
			statebackend.Suspect("", "s3://secret/"+metadata, objstore.ErrNotFound),
			&weirpb.Cause{Suspects: &metapb.Suspects{Files: []string{metadata}}},
		},
		{write("/data/w1/f", syscall.ENOSPC), &weirpb.Cause{DiskFailed: true, DiskFull: true}},
		{write("/data/w1/f", syscall.EROFS), &weirpb.Cause{DiskFailed: true}},
		{write("/data/w10/f", syscall.ENOSPC), &weirpb.Cause{}},
	} {
		if got := arrivedCause(t, reworded{tc.err}); !proto.Equal(got, tc.want) {
			t.Errorf("%q, reworded, has the cause %v, want %v", tc.err, got, tc.want)
		}
		if got := arrivedCause(t, errors.New(tc.err.Error())); !proto.Equal(got, &weirpb.Cause{}) {
			t.Errorf("an imitation of %q has the cause %v", tc.err, got)
		}
	}
}
