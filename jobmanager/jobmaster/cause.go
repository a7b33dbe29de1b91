package jobmaster

import (
	"github.com/weirstream/weir/proto/metapb"
)

// shareSuspects passes s, which may be nil, to all jobs including this one.
func (m *Master) shareSuspects(s *metapb.Suspects) {
	if s != nil && m.o.ReadFailed != nil {
		m.o.ReadFailed(s)
	}
}
