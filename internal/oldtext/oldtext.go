// Package oldtext derives facts from the messages of the releases up to 437ba448, which had no fields
// for them. Shells call it where such a message enters, so that cores see only fields.
//
// Each function returns the field if the sender has set it, and reads the text only otherwise. The
// patterns are frozen: they describe released programs, and do not follow today's wording. A new
// fact gets a field, and no pattern.
package oldtext

import (
	"strconv"
	"strings"

	"github.com/weirstream/weir/proto/weirpb"
)

// Cause returns the cause of a failure that a worker has reported with text. sent is the cause in
// that message, or nil.
func Cause(sent *weirpb.Cause, text string) *weirpb.Cause {
	if sent != nil {
		return sent
	}
	return &weirpb.Cause{PeerWorker: peer(text)}
}

// peer returns the id of the worker to which a data connection has failed, or 0.
func peer(text string) uint64 {
	_, rest, _ := strings.Cut(text, "exchange records with worker ")
	digits, _, _ := strings.Cut(rest, ":")
	id, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return 0
	}
	return id
}
