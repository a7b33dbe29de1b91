package http

import (
	"fmt"

	"github.com/weirstream/weir/codec"
)

// position is how far a stream has been read: the split of this source. NB: persisted; a new layout
// needs a new type, and decodePosition must continue reading the older ones.
type position struct {
	URL    string // without credentials; see address.shown
	Last   string // id of the last event; "": none yet
	Sum    string // identifies the stream; see address.sum
	Shared bool   // other streams have the same URL, so only Sum tells them apart
	Unused bool   // the program does not name the stream
}

// firstPosition is the first layout. Its URL is the whole one.
type firstPosition struct{ URL, Last string }

var positions, firstPositions = codecOf[position](), codecOf[firstPosition]()

func codecOf[T any]() codec.Codec[T] {
	c, err := codec.For[T]()
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: %v", err)) // strings and bools have a codec
	}
	return c
}

func (p position) encode() []byte { return positions.Append(nil, p) }

// decodePosition returns a position without Sum for the first layout.
func decodePosition(b []byte) (position, error) {
	if first, err := codec.Whole(firstPositions, b); err == nil {
		return position{URL: first.URL, Last: first.Last}, nil
	}
	p, err := codec.Whole(positions, b)
	if err != nil {
		return p, fmt.Errorf("decode the position of a stream of events: %w", err)
	}
	return p, nil
}
