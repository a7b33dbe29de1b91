package snapshot

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// Embed returns a copy of m, the metadata of the snapshot in folder, in which the keyed state and the
// records in flight of the operators uids are inline, so that they can be restored without the files.
// It returns m itself if the copy would exceed limit bytes. A run of several files has no inline form,
// and keeps its files.
func Embed(
	ctx context.Context, folder string, m *metapb.CheckpointMetadata, uids []string, limit uint64,
) (*metapb.CheckpointMetadata, error) {
	s := &Snapshot{Meta: proto.CloneOf(m), Folder: folder, stores: map[string]objstore.Store{}}
	size := uint64(proto.Size(m))
	var reads []func() error
	add := func(at Problem, n uint64, read func() error) {
		if !slices.Contains(uids, at.Operator) {
			return
		}
		size += min(n, limit) // a wrong size must not overflow the sum
		reads = append(reads, func() error {
			if at.Err = read(); at.Err != nil {
				return &at
			}
			return nil
		})
	}
	for _, op := range s.Meta.Operators {
		for _, sub := range op.Subtasks {
			for _, r := range sub.Runs {
				if len(r.Files) == 1 {
					at := Problem{Operator: op.Uid, Subtask: int(sub.Index), Run: r.Id, File: r.Files[0].Name}
					add(at, r.Bytes, func() error { return s.embedRun(ctx, r) })
				}
			}
		}
	}
	for _, p := range ChannelParts(s.Meta) {
		if p.State.File != "" {
			add(p.At, p.State.Size, func() error { return s.embedChannel(ctx, p) })
		}
	}
	if len(reads) == 0 || size > limit {
		return m, nil
	}
	err := Parallel(ctx, len(reads), func(i int) error { return reads[i]() })
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	return s.Meta, nil
}

// embedRun replaces the only file of r by its verified content.
func (s *Snapshot) embedRun(ctx context.Context, r *metapb.Run) error {
	list, err := run.FromProto([]*metapb.Run{r})
	if err != nil {
		return err
	}
	content := bytes.NewBuffer(make([]byte, 0, r.Bytes))
	if err := list[0].CopyFile(ctx, 0, s.Opener(r.BasePath), content); err != nil {
		return err
	}
	r.InlineTable, r.InlineDigest = content.Bytes(), r.Files[0].Digest
	r.Files, r.BasePath = nil, ""
	return nil
}

// embedChannel replaces the file of p by the verified records.
func (s *Snapshot) embedChannel(ctx context.Context, p ChannelPart) error {
	open, c := s.Opener(""), p.State
	if err := p.Verify(ctx, open); err != nil {
		return err
	}
	r, err := open(ctx, c.File)
	if err != nil {
		return err
	}
	c.Pieces = make([]byte, c.Size)
	err = objstore.ReadFull(r, c.Pieces, int64(c.Offset))
	c.File, c.Offset, c.Attempt = "", 0, ""
	return errors.Join(err, r.Close())
}
