package metapb

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
)

// NB: persisted for ever. A _metadata file is
//
//	offset  size  content
//	0       8     magic: "WEIRMETA"
//	8       4     format version, big endian
//	12      8     length n of the payload in bytes, big endian
//	20      n     payload: CheckpointMetadata, deterministic protobuf
//	20+n    32    SHA-256 of everything before it
//
// and nothing after it. The digest covers the header too, so that a flipped version
// is damage and not a newer version; the version is looked at first only when magic
// and digest fit.
const (
	magic      = "WEIRMETA"
	headerSize = len(magic) + 4 + 8
	// MaxMetadataSize is the largest file that is read: 8 MiB of inline runs, and 20 KiB of
	// references for each of 10,000 subtasks, leave room below it.
	MaxMetadataSize = 1 << 30
)

// Versions of the format; never reused.
const (
	// MetadataVersion1: the first.
	MetadataVersion1 uint32 = 1
)

// MetadataFile is the name of the file in a checkpoint's folder.
const MetadataFile = "_metadata"

// Errors, by the caller's reaction.
var (
	// ErrMetadataCorrupt: these are not the bytes that were written. Fall back, loudly.
	ErrMetadataCorrupt = errors.New("damaged _metadata")
	// ErrMetadataVersion: written by a newer program.
	ErrMetadataVersion = errors.New("_metadata of a newer version")
	// ErrMetadataInvalid: its content is impossible or not allowed.
	ErrMetadataInvalid = errors.New("invalid _metadata")
)

// EncodeMetadata returns the file that holds m.
func EncodeMetadata(m *CheckpointMetadata) ([]byte, error) {
	if err := ValidateMetadata(m); err != nil {
		return nil, fmt.Errorf("encode _metadata of checkpoint %d: %w", m.GetCheckpointId(), err)
	}
	file := make([]byte, headerSize, headerSize+proto.Size(m)+sha256.Size)
	file, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(file, m)
	if err != nil {
		return nil, fmt.Errorf("encode _metadata of checkpoint %d: %w", m.CheckpointId, err)
	}
	copy(file, magic)
	binary.BigEndian.PutUint32(file[8:], MetadataVersion1)
	binary.BigEndian.PutUint64(file[12:], uint64(len(file)-headerSize))
	if len(file)+sha256.Size > MaxMetadataSize {
		return nil, fmt.Errorf("encode _metadata of checkpoint %d: %d bytes, at most %d can be read back", m.CheckpointId, len(file)+sha256.Size, MaxMetadataSize)
	}
	sum := sha256.Sum256(file)
	return append(file, sum[:]...), nil
}

// DecodeMetadata is the inverse of EncodeMetadata. Its errors are marked ErrMetadataCorrupt, ErrMetadataVersion or
// ErrMetadataInvalid.
func DecodeMetadata(file []byte) (*CheckpointMetadata, error) {
	if len(file) < headerSize+sha256.Size {
		return nil, fmt.Errorf("%w: %d bytes, the shortest file has %d", ErrMetadataCorrupt, len(file), headerSize+sha256.Size)
	}
	if len(file) > MaxMetadataSize {
		return nil, fmt.Errorf("%w: %d bytes, the longest file has %d", ErrMetadataCorrupt, len(file), MaxMetadataSize)
	}
	if string(file[:len(magic)]) != magic {
		return nil, fmt.Errorf("%w: it begins with %q, not %q", ErrMetadataCorrupt, file[:len(magic)], magic)
	}
	body, digest := file[:len(file)-sha256.Size], file[len(file)-sha256.Size:]
	if sum := sha256.Sum256(body); !bytes.Equal(sum[:], digest) {
		return nil, fmt.Errorf("%w: the SHA-256 of its %d bytes is %x, it says %x", ErrMetadataCorrupt, len(body), sum[:8], digest[:8])
	}
	if v := binary.BigEndian.Uint32(file[8:]); v != MetadataVersion1 {
		return nil, fmt.Errorf("%w: format version %d, this program reads %d", ErrMetadataVersion, v, MetadataVersion1)
	}
	payload := body[headerSize:]
	if n := binary.BigEndian.Uint64(file[12:]); n != uint64(len(payload)) {
		return nil, fmt.Errorf("%w: %d bytes of payload, it says %d", ErrMetadataCorrupt, len(payload), n)
	}
	m := new(CheckpointMetadata)
	if err := proto.Unmarshal(payload, m); err != nil {
		return nil, fmt.Errorf("%w: decode %d bytes of payload: %w", ErrMetadataInvalid, len(payload), err)
	}
	if err := ValidateMetadata(m); err != nil {
		return nil, err
	}
	return m, nil
}
