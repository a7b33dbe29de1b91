package chaos

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/proto/metapb"
)

// undeclaredTimeout is how long a source may read in the first run if it does not say whether it ends.
const undeclaredTimeout = 30 * time.Second

// sources collects what the sources of a job declare. Only their readers know all of it, so the
// job is deployed for that, but no operator is opened before all sources are accepted.
type sources struct {
	uids []string
	all  chan struct{} // closed when each source has been added

	mu       sync.Mutex
	declared map[string]*instrument.Source
}

func newSources(plan *metapb.Plan) *sources {
	s := &sources{all: make(chan struct{}), declared: map[string]*instrument.Source{}}
	for _, op := range plan.Operators {
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE {
			s.uids = append(s.uids, op.Uid)
		}
	}
	return s
}

func (s *sources) add(source *instrument.Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.declared[source.UID] != nil {
		return
	}
	s.declared[source.UID] = source
	if len(s.declared) == len(s.uids) {
		close(s.all)
	}
}

// find returns the uid of the first source that matches, or "". All sources must have been added.
func (s *sources) find(matches func(*instrument.Source) bool) string {
	for _, uid := range s.uids {
		if matches(s.declared[uid]) {
			return uid
		}
	}
	return ""
}

func commits(s *instrument.Source) bool    { return s.Commits }
func endless(s *instrument.Source) bool    { return s.Ends != nil && !*s.Ends }
func undeclared(s *instrument.Source) bool { return s.Ends == nil }

// checkAttempt waits until all sources are known, and returns an error if the job must not run.
func (t *test) checkAttempt(ctx context.Context, a *instrument.Attempt) error {
	if a.Source != nil {
		t.sources.add(a.Source)
	}
	select {
	case <-t.sources.all:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if t.Real > 0 {
		return nil
	}
	if uid := t.sources.find(commits); uid != "" {
		return t.refusal(uid, "changes the system that it reads: it acknowledges messages, advances a slot or commits offsets",
			"let the program read a sample from files, or Kafka without kafka.Group; a reader of your own whose Commit changes nothing says so with ReadOnly() bool")
	}
	if uid := t.sources.find(endless); uid != "" {
		return t.refusal(uid, "has no end, so two runs can't be compared",
			"give it an end: files without file.Watch, Kafka with kafka.UntilLatest, a generator with a number of records")
	}
	return nil
}

// awaitFirstEnd waits for the end of the first run. It gives up on a job with a source that has not
// declared an end.
func (r *run) awaitFirstEnd() error {
	uid := r.sources.find(undeclared)
	deadline := time.Now().Add(undeclaredTimeout)
	if err := r.await(func() bool { return uid != "" && time.Now().After(deadline) }); err != nil {
		return err
	}
	return r.refusal(uid, fmt.Sprintf("seems to have no end: it declares none, and the job still runs after %v", undeclaredTimeout),
		"if it does end, give it a method Bounded() bool that returns true")
}

func (t *test) refusal(uid, reason, remedy string) error {
	return exit.New(exit.CodeUsage, "SOURCE_REFUSED", fmt.Sprintf("source %q %s", uid, reason),
		remedy, advice.ChaosWithRealSystems(t.Typed).String())
}
