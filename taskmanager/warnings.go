package taskmanager

import (
	"slices"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

// maxKeptWarnings bounds the reports that keptWarnings holds. Each has one warning of at most 2 KiB.
const maxKeptWarnings = 1000

// keptWarnings holds the reports with warnings that a leader may not have received, oldest first.
// JobManagers don't acknowledge them, so those from shortly before the end of a session are sent
// again, too.
type keptWarnings []keptWarning

type keptWarning struct {
	at time.Time
	m  *weirpb.FromTaskManager
}

func (k *keptWarnings) add(m *weirpb.FromTaskManager) {
	*k = append((*k)[max(0, len(*k)+1-maxKeptWarnings):], keptWarning{time.Now(), m})
}

// dropBefore drops the warnings that were sent before at.
func (k *keptWarnings) dropBefore(at time.Time) {
	*k = slices.DeleteFunc(*k, func(w keptWarning) bool { return w.at.Before(at) })
}

// resend queues the warnings for a new session.
func (k keptWarnings) resend(s *session) {
	for _, w := range k {
		s.out.Put(w.m) // the queue is new, and has room for many more
	}
}
