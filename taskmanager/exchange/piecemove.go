package exchange

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
)

// movePiece returns a piece with the records of p, each converted by move to the present schema.
func movePiece(p Piece, move codec.Mover) (Piece, error) {
	in, head := p.Payload(), 0
	for _, flag := range []uint8{PieceHashes, PieceTimes} {
		if p.Flags()&flag != 0 {
			head += 8 * p.Records()
		}
	}
	if len(in) < head {
		return nil, fmt.Errorf("%w: %d bytes for the hashes and times of %d records", ErrPiece, len(in), p.Records())
	}
	out := slices.Clone(in[:head])
	in = in[head:]
	for i := range p.Records() {
		var n int
		var err error
		if out, n, err = move(out, in); err != nil {
			return nil, fmt.Errorf("convert record %d of %d: %w", i, p.Records(), err)
		}
		in = in[n:]
	}
	if len(in) > 0 {
		return nil, fmt.Errorf("%w: %d bytes behind the last of %d records", ErrPiece, len(in), p.Records())
	}
	return AppendPiece(nil, p.Flags(), p.Records(), out), nil
}
