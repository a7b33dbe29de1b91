package jobmaster

import (
	"github.com/weirstream/weir/internal/cluster/oldtext"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// causeOf returns the cause that a worker has sent with a failure. Programs of earlier releases send
// only the text.
func causeOf(sent *weirpb.Cause, text string) *weirpb.Cause {
	if sent != nil {
		return sent
	}
	return &weirpb.Cause{PeerWorker: oldtext.Peer(text), Suspects: oldtext.Suspects(text)}
}

// completeWaits sets Wait.Awaits, which programs of earlier releases do not send.
func completeWaits(waits []*weirpb.Wait) {
	for _, w := range waits {
		switch {
		case w.Awaits != weirpb.Awaited_AWAITED_UNSPECIFIED:
		case oldtext.AwaitsSourceCommit(w.Server):
			w.Awaits = weirpb.Awaited_AWAITED_SOURCE_COMMIT
		case oldtext.AwaitsRowCorrection(w.Server):
			w.Awaits = weirpb.Awaited_AWAITED_ROW_CORRECTION
		}
	}
}

// shareSuspects passes s, which may be nil, to all jobs including this one.
func (m *Master) shareSuspects(s *metapb.Suspects) {
	if s != nil && m.o.ReadFailed != nil {
		m.o.ReadFailed(s)
	}
}
