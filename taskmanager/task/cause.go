package task

import (
	"errors"
	"strconv"

	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// CauseOf returns the facts about err that the daemons act on. It never returns nil, because they
// would take the message for that of an earlier release, and parse its text.
func CauseOf(err error) *weirpb.Cause {
	c := &weirpb.Cause{}
	if peer, ok := errors.AsType[*exchange.PeerError](err); ok {
		c.PeerWorker, _ = strconv.ParseUint(peer.Worker, 10, 64) // a worker's name is its id
		c.PeerSilent = peer.Silent
	}
	return c
}
