package savepoint

import (
	"context"
	"errors"

	"github.com/weirstream/weir/proto/metapb"
)

// Copy copies the snapshot at from to the folder to, as a self-contained savepoint, and
// describes the copy. It creates the folder. With the type canonical, also if kind is
// unspecified, the runs of each subtask are merged into one. With the type native, they are
// copied unchanged. Every byte that is read is verified.
//
// The source is not changed and must not be deleted before Copy has returned. Copy may be
// called again with the same from and to: after a crash it continues with the files that
// exist, and after success it changes nothing. The error is ErrTarget if the folder
// contains anything else. After an error the files of the copy are deleted, unless the
// context has ended.
func Copy(ctx context.Context, from, to string, kind metapb.SnapshotType, opts ...CopyOption) (Description, error) {
	s, err := Open(ctx, from)
	if err != nil {
		return Description{}, err
	}
	d, err := s.Copy(ctx, to, kind, opts...)
	return d, errors.Join(err, s.Close())
}

// Copy is the function Copy for an open snapshot.
func (s *Snapshot) Copy(ctx context.Context, to string, kind metapb.SnapshotType, opts ...CopyOption) (Description, error) {
	for _, o := range opts {
		o.apply(s)
	}
	at, err := s.raw.Copy(ctx, to, kind)
	if err != nil {
		return Description{}, exposeProblem(err)
	}
	return Describe(ctx, at)
}

// CopyOption configures Copy.
type CopyOption interface{ apply(*Snapshot) }

type copyOption func(*Snapshot)

func (f copyOption) apply(s *Snapshot) { f(s) }

// Progress makes Copy call see with the number of bytes that it has read, and the number of
// all bytes to read. see is called often and from several goroutines, so calls may be out
// of order. In the last call both numbers are equal.
func Progress(see func(done, all uint64)) CopyOption {
	return copyOption(func(s *Snapshot) { s.raw.ReportProgress(see) })
}
