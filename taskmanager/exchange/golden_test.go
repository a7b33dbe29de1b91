package exchange

import (
	"encoding/hex"
	"testing"
)

// TestPieceGolden reads the pieces whose encoding TestGolden fixes. Unlike frames, they are stored,
// and must stay readable when the wire format changes.
func TestPieceGolden(t *testing.T) {
	const payload = "2222000000000000" + "3333000000000000" + // hashes
		"0000000000000000" + "0068e5cf8b010000" + // times
		"feffffff00" + "030000000477656972" // records
	rest, err := hex.DecodeString("2e00000001030200807113c8" + payload + "03000000010001004acae9d7" + "010203")
	if err != nil {
		t.Fatal(err)
	}
	type content struct {
		flags   uint8
		records int
		payload string
	}
	for _, want := range []content{{PieceHashes | PieceTimes, 2, payload}, {0, 1, "010203"}} {
		var p Piece
		if p, rest, err = cutPiece(rest); err != nil {
			t.Fatal(err)
		}
		got := content{p.Flags(), p.Records(), hex.EncodeToString(p.Payload())}
		if got != want {
			t.Errorf("read as %+v, want %+v", got, want)
		}
	}
}
