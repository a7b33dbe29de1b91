package storageha

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// leadership implements ha.Leadership for a successful claim.
type leadership struct {
	store *Store
	epoch uint64
	ctx   context.Context    // used for the leader's heartbeats, batches and compactions
	stop  context.CancelFunc // ends ctx
	lost  chan struct{}      // closed when the heartbeats have ended
}

// Epoch implements ha.Leadership.
func (l *leadership) Epoch() ha.Epoch { return ha.Epoch(l.epoch) }

// Lost implements ha.Leadership.
func (l *leadership) Lost() <-chan struct{} { return l.lost }

func (l *leadership) hasEnded() bool {
	select {
	case <-l.lost:
		return true
	default:
		return false
	}
}

// Resign implements ha.Leadership.
func (l *leadership) Resign(ctx context.Context) error {
	l.stop()
	<-l.lost
	s := l.store
	_, err := withLock(ctx, s, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, s.writeMarker(ctx, l, resign)
	})
	if err != nil && !errors.Is(err, ha.ErrFenced) {
		return fmt.Errorf("resign: %w", err)
	}
	return nil
}

// sendHeartbeats writes heartbeats until the leadership is stopped or another process leads. It
// also returns if no write has succeeded within the timeout Options.Silence, because TaskManagers
// must not stay with a leader that can't persist anything.
func (l *leadership) sendHeartbeats() {
	defer close(l.lost)
	defer l.stop()
	s := l.store
	leaseEnd := func() time.Time { return s.wroteAt.Load().Add(s.o.Silence) }
	for {
		select {
		case <-time.After(s.o.Beat):
		case <-l.ctx.Done():
			return
		}
		ctx, cancel := context.WithDeadline(l.ctx, leaseEnd())
		_, err := withLock(ctx, s, func(ctx context.Context) (struct{}, error) { return struct{}{}, s.beat(ctx, l) })
		cancel()
		if errors.Is(err, ha.ErrFenced) || !time.Now().Before(leaseEnd()) {
			return
		}
	}
}

// beat writes a heartbeat, unless a transaction has just renewed the lease.
func (s *Store) beat(ctx context.Context, l *leadership) error {
	if time.Since(*s.wroteAt.Load()) >= s.o.Beat/2 || s.pending != nil {
		if err := s.writeMarker(ctx, l, alive); err != nil {
			return err
		}
	}
	s.setWriteError(s.maybeCompact(ctx, l)) // a failure is retried with the next heartbeat
	return nil
}

// Campaign implements ha.Election.
func (s *Store) Campaign(ctx context.Context, self *metapb.LeaderRecord) (ha.Leadership, error) {
	record, err := proto.Marshal(self)
	if err != nil {
		return nil, fmt.Errorf("marshal the leader address: %w", err)
	}
	watches, end := context.WithCancel(ctx)
	defer end()
	c := &candidate{store: s, process: self.Process, record: record, watches: watches}
	defer c.withdraw(context.WithoutCancel(ctx))
	for {
		l, err := withLock(ctx, s, c.tryLead)
		switch {
		// Heartbeats start here and not in tryLead. If Campaign has stopped waiting for a claim
		// that then succeeds, that claim gets no heartbeats and times out.
		case l != nil:
			l.ctx, l.stop = context.WithCancel(context.Background())
			go l.sendHeartbeats()
		case err == nil:
			select {
			case <-time.After(s.o.Beat):
				continue
			case <-c.ended:
				c.exited, c.ended = true, nil
				continue
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			if l != nil { // the claim succeeded just as ctx ended
				err = l.Resign(context.WithoutCancel(ctx))
			}
			return nil, errors.Join(fmt.Errorf("campaign: %w", context.Cause(ctx)), err)
		}
		if err != nil {
			return nil, fmt.Errorf("campaign: %w", err)
		}
		return l, nil
	}
}

// candidate is the state of one campaign. Its mutable fields are guarded by the Store's lock.
type candidate struct {
	store   *Store
	process string
	record  []byte          // metapb.LeaderRecord
	watches context.Context // ends with the campaign
	name    string          // name of its object in candidates/; "" if it has none yet
	watch   leaderWatch

	epoch  uint64             // epoch of the leader whose process is being watched
	stop   context.CancelFunc // ends the watch; nil if there is none
	ended  chan struct{}      // closed when that leader's process has exited
	exited bool               // set once the channel ended has been closed
}

// tryLead claims leadership in the log if there is no live leader. It returns nil if another
// process leads.
func (c *candidate) tryLead(ctx context.Context) (*leadership, error) {
	s := c.store
	if s.wentBack != nil {
		return nil, s.wentBack
	}
	if err := s.peek(ctx); err != nil {
		return nil, err
	}
	leader := new(metapb.LeaderRecord)
	if s.tip.Kind != resign && s.tip.Number > 0 {
		if err := proto.Unmarshal(s.claimed.Leader, leader); err != nil {
			return nil, fmt.Errorf("decode the leader's claim (%d bytes): %w", len(s.claimed.Leader), err)
		}
		mine := leader.Process == c.process && c.process != "" // the last leader was this very process
		if !mine && !c.watch.timedOut(time.Now(), s.tip.Number, s.o.Silence) && !(c.exited && c.epoch == s.tip.Epoch) {
			return nil, c.standBy(ctx, leader)
		}
	}
	return c.claim(ctx)
}

// standBy starts watching the leader's process and registers this candidate as a standby, unless it
// has already done so for this leader.
func (c *candidate) standBy(ctx context.Context, leader *metapb.LeaderRecord) error {
	s := c.store
	s.setWriteError(nil) // the leader can write, so an earlier write error is obsolete
	if c.stop != nil && c.epoch == s.tip.Epoch {
		return nil
	}
	if c.stop != nil {
		c.stop()
	}
	wctx, stop := context.WithCancel(c.watches)
	ended := make(chan struct{})
	c.epoch, c.stop, c.ended, c.exited = s.tip.Epoch, stop, ended, false
	if leader.RpcAddress != "" {
		go func() {
			if network.Ended(wctx, leader.RpcAddress) {
				close(ended)
			}
		}()
	}
	// Register again: a new leader deletes the objects of all candidates, since some may be dead.
	c.name = candidateFolder + rand.Text()
	if err := s.put(ctx, c.name, c.record); err != nil {
		return fmt.Errorf("register a standby in %s: %w", s.at, err)
	}
	return nil
}

// withdraw deletes the candidate's object. If that fails, the next leader deletes it.
func (c *candidate) withdraw(ctx context.Context) {
	_, _ = withLock(ctx, c.store, func(ctx context.Context) (none struct{}, err error) {
		if c.name != "" {
			err = c.store.delete(ctx, c.name)
		}
		return none, err
	})
}

// claim writes the candidate's claim to leadership as the next log entry. It returns nil if another
// process wrote that entry first.
func (c *candidate) claim(ctx context.Context) (*leadership, error) {
	s := c.store
	// Drop any write with an unknown result from an earlier leadership of this process. The claim
	// uses the same entry number, so only the one that arrives first is stored.
	s.pending = nil
	if err := s.sync(ctx); err != nil {
		return nil, err
	}
	if s.state.number != s.tip.Number {
		s.peeked = time.Time{} // the log has grown, or poll has lost track of it
		return nil, nil
	}
	others, err := s.listCandidates(ctx)
	if err != nil {
		return nil, err
	}
	s.pending = &attempt{entry: s.state.nextClaim(rand.Text(), c.record)}
	if err := s.settle(ctx); errors.Is(err, errTaken) {
		c.exited = false
		return nil, s.refresh(ctx)
	} else if err != nil {
		return nil, err
	}
	_ = s.delete(ctx, others...) // live standbys register again
	return &leadership{store: s, epoch: s.state.epoch, lost: make(chan struct{})}, nil
}

// Leader implements ha.Election. A leader that died without resigning is returned until another
// process leads. The result is usually cached, because JobManagers poll or write the log frequently
// anyway.
func (s *Store) Leader(ctx context.Context) (*metapb.LeaderRecord, ha.Epoch, error) {
	claimed, err := withLock(ctx, s, func(ctx context.Context) (entry, error) {
		var err error
		if time.Since(s.peeked) > 2*s.o.Beat {
			err = s.peek(ctx)
		}
		if err == nil && (s.tip.Number == 0 || s.tip.Kind == resign) {
			err = ha.ErrNotFound
		}
		return s.claimed, err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("leader: %w", err)
	}
	rec := new(metapb.LeaderRecord)
	if err := proto.Unmarshal(claimed.Leader, rec); err != nil {
		return nil, 0, fmt.Errorf("decode the leader's claim (%d bytes): %w", len(claimed.Leader), err)
	}
	return rec, ha.Epoch(claimed.Number), nil
}

// Candidates implements ha.Election.
func (s *Store) Candidates(ctx context.Context) ([]*metapb.LeaderRecord, error) {
	var all []*metapb.LeaderRecord
	switch leader, _, err := s.Leader(ctx); {
	case err == nil:
		all = append(all, leader)
	case !errors.Is(err, ha.ErrNotFound):
		return nil, err
	}
	standbys, err := withLock(ctx, s, s.readStandbyManagers)
	return append(all, standbys...), err
}

// readStandbyManagers returns the registered standbys. The result is cached for ten heartbeat
// intervals. In a bucket that time is four times as long once the same standbys have been found
// twice under the current leader, because listings cost money.
func (s *Store) readStandbyManagers(ctx context.Context) ([]*metapb.LeaderRecord, error) {
	keep := 10 * s.o.Beat
	if s.indexed && s.steady != 0 && s.steady == s.tip.Epoch {
		keep *= 4
	}
	if time.Since(s.listed) < keep {
		return s.standbyManagers, nil
	}
	names, err := s.listCandidates(ctx)
	if err != nil {
		return nil, err
	}
	var all []*metapb.LeaderRecord
	for _, name := range names {
		b, err := s.get(ctx, name)
		if errors.Is(err, objstore.ErrNotFound) {
			continue // it has just withdrawn
		}
		rec := new(metapb.LeaderRecord)
		if err == nil {
			err = proto.Unmarshal(b, rec)
		}
		if err != nil {
			return nil, fmt.Errorf("read a candidate in %s: %w", s.at, err)
		}
		all = append(all, rec)
	}
	same := func(a, b *metapb.LeaderRecord) bool { return proto.Equal(a, b) }
	if s.steady = 0; len(all) > 0 && slices.EqualFunc(all, s.standbyManagers, same) {
		s.steady = s.tip.Epoch
	}
	s.standbyManagers, s.listed = all, time.Now()
	return all, nil
}
