package exchange

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// The format of records in flight, version 1: a sequence of pieces, in the order of their channel
// (metapb.ChannelState). All integers are little endian.
//
//	 0  u32  length of the payload
//	 4  u8   version: 1
//	 5  u8   flags: 1 hashes, 2 times
//	 6  u16  records, 1 to 512
//	 8  u32  crc32c of bytes 0–7 and the payload
//	12       payload: [hash u64 each] [time i64 each, ms] records (codec.Codec.AppendBatch);
//	         at most 64 MiB

const (
	// pieceHeaderBytes is the size of a piece's header.
	pieceHeaderBytes = 12
	// maxPiecePayload is the size of the largest payload, which is the same for data frames. Only a single record may be
	// that large.
	maxPiecePayload = 64 << 20

	pieceVersion = 1
)

// Flags of a piece. Data frames use the same. NB: persisted; never renumber.
const (
	PieceHashes uint8 = 1
	PieceTimes  uint8 = 2
)

// ErrPiece marks bytes that are not a valid piece.
var ErrPiece = fmt.Errorf("%w: not a piece of records in flight", statebackend.ErrCorrupt)

// Piece is the header and payload of a piece.
type Piece []byte

// Flags returns the piece's flags.
func (p Piece) Flags() uint8 { return p[5] }

// Records returns the number of records.
func (p Piece) Records() int { return int(binary.LittleEndian.Uint16(p[6:])) }

// Payload returns the piece without its header.
func (p Piece) Payload() []byte { return p[pieceHeaderBytes:] }

// AppendPiece appends a piece with payload to dst.
func AppendPiece(dst []byte, flags uint8, records int, payload []byte) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(payload)))
	dst = append(dst, pieceVersion, flags)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(records))
	sum := crc32.Update(crc32.Checksum(dst[at:], castagnoli), castagnoli, payload)
	return append(binary.LittleEndian.AppendUint32(dst, sum), payload...)
}

// cutPiece returns the first of pieces, after comparing its checksum, and the remaining ones.
func cutPiece(pieces []byte) (p Piece, rest []byte, err error) {
	size, err := sizeOf(pieces)
	switch {
	case err != nil:
		return nil, nil, err
	case size == 0:
		return nil, nil, fmt.Errorf("%w: it ends inside a header", ErrPiece)
	case len(pieces) < size:
		return nil, nil, fmt.Errorf("%w: it ends inside a payload of %d bytes", ErrPiece, size-pieceHeaderBytes)
	}
	p, rest = pieces[:size:size], pieces[size:]
	want := binary.LittleEndian.Uint32(p[8:])
	if got := crc32.Update(crc32.Checksum(p[:8], castagnoli), castagnoli, p.Payload()); got != want {
		return nil, nil, fmt.Errorf("%w: checksum %08x, want %08x", ErrPiece, got, want)
	}
	return p, rest, nil
}

// sizeOf returns the size of the first piece in b; 0 if b ends inside its header.
func sizeOf(b []byte) (int, error) {
	if len(b) < pieceHeaderBytes {
		return 0, nil
	}
	size, count := int64(binary.LittleEndian.Uint32(b)), Piece(b).Records()
	switch {
	case b[4] != pieceVersion:
		return 0, fmt.Errorf("%w: version %d, want %d", ErrPiece, b[4], pieceVersion)
	case b[5]&^(PieceHashes|PieceTimes) != 0 || count == 0 || count > stream.MaxBatch || size > maxPiecePayload:
		return 0, fmt.Errorf("%w: flags %#x, %d records of %d bytes", ErrPiece, b[5], count, size)
	}
	return pieceHeaderBytes + int(size), nil
}

// whole returns the number of bytes in b that are whole pieces, and the size of the next piece; 0 if its header is
// not in b.
func whole(b []byte) (n, next int, err error) {
	for {
		size, err := sizeOf(b[n:])
		if err != nil || size == 0 || size > len(b)-n {
			return n, size, err
		}
		n += size
	}
}
