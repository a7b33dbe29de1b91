package table

import (
	"encoding/binary"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// appendPrefix appends the beginning of a full key: group and state id. The doc of the package has
// the whole layout.
func appendPrefix(dst []byte, group stream.KeyGroup, id statebackend.StateID) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(group))
	return binary.BigEndian.AppendUint32(dst, uint32(id))
}

// appendWord appends a key that is a word, as width bytes.
func appendWord(dst []byte, word uint64, width int) []byte {
	return binary.BigEndian.AppendUint64(dst, word<<(64-8*width))[:len(dst)+width]
}

// appendTime appends at with its sign bit flipped, so that the bytes sort like the times.
func appendTime(dst []byte, at int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(at)^1<<63)
}
