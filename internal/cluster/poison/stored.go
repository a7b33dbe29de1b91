// Package poison has what JobManagers, TaskManagers and workers share about records that make a
// job fail: the identity of a source record, the object in which a skipped record is stored, and
// the traces and notes of a careful replay.
//
// Read stored.go first, then trace.go and notes.go.
package poison

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// A skipped record is one object: magic, whose last byte is the version, and a metapb.SourceRecord
// with all of its content. The name and the digest of the record serve as checksums.
const magic = "weirskp\x01"

// maxStored is the size in bytes of the largest object that Read accepts.
const maxStored = 1<<31 - 1

// Digest returns SourceRecord.Digest for the bytes of a record.
func Digest(raw []byte) uint64 { return xxh3.Hash(raw) }

// ID returns 16 hexadecimal digits that identify r by its source, split, unit, offset and digest.
// IDs are persisted, so the function must never change.
func ID(r *metapb.SourceRecord) string {
	var b []byte
	for _, s := range []string{r.GetSource(), r.GetSplit(), r.GetUnit()} {
		b = fmt.Appendf(b, "%d:%s", len(s), s)
	}
	sum := sha256.Sum256(fmt.Appendf(b, "%d:%d", r.GetOffset(), r.GetDigest()))
	return hex.EncodeToString(sum[:8])
}

// Name returns the name of the object that has the skipped record with this ID.
func Name(id string) string { return id + ".record" }

// Write stores r, which must have all of its content, unless s has it already.
func Write(ctx context.Context, s objstore.Store, r *metapb.SourceRecord) error {
	b, err := proto.MarshalOptions{}.MarshalAppend([]byte(magic), r)
	if err != nil {
		return fmt.Errorf("encode skipped record %s: %w", ID(r), err)
	}
	if err := objstore.Put(ctx, s, Name(ID(r)), bytes.NewReader(b)); err != nil && !errors.Is(err, objstore.ErrExists) {
		return fmt.Errorf("store skipped record %s: %w", ID(r), err)
	}
	return nil
}

// Read returns the skipped record with this ID, with all of its content. The error wraps
// objstore.ErrNotFound if no source has dropped the record yet.
func Read(ctx context.Context, s objstore.Store, id string) (*metapb.SourceRecord, error) {
	b, err := objstore.Get(ctx, s, Name(id), maxStored)
	if err != nil {
		return nil, fmt.Errorf("read skipped record %s: %w", id, err)
	}
	r := &metapb.SourceRecord{}
	b, ok := bytes.CutPrefix(b, []byte(magic))
	if !ok || proto.Unmarshal(b, r) != nil || ID(r) != id || Digest(r.Content) != r.Digest {
		return nil, fmt.Errorf("read skipped record %s: the object %s is damaged, or a later release has written it", id, Name(id))
	}
	return r, nil
}
