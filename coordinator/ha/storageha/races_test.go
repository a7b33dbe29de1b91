package storageha

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
)

// The tests in this file take a snapshot every three entries, so that old entries are deleted
// quickly, and have blocks of ten entries.
var smallBlocks = ha.Index{Digits: 1}

func openRival(t *testing.T, objects objstore.Store) *Store {
	t.Helper()
	s, err := Open(Options{Objects: objects, Each: 3, Index: smallBlocks})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func campaign(t *testing.T, s *Store, name string) *leadership {
	t.Helper()
	l, err := s.Campaign(context.Background(), &metapb.LeaderRecord{Process: name})
	if err != nil {
		t.Fatal(err)
	}
	return l.(*leadership)
}

func put(s *Store, l ha.Leadership, value string) error {
	return s.Commit(context.Background(), l, ha.Txn{Puts: []ha.Entry{{Key: "k", Value: []byte(value)}}})
}

// advanceLog writes ten entries, and waits until a snapshot covers them.
func advanceLog(t *testing.T, s *Store, l *leadership) {
	t.Helper()
	for i := range 10 {
		if err := put(s, l, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	changed := s.Revision()
	for beats := 0; s.compacted.Load() < changed; beats++ {
		if beats > 2*int(s.o.Each) {
			t.Fatalf("the newest snapshot is that of entry %d, after a change at %d", s.compacted.Load(), changed)
		}
		<-time.After(s.o.Beat + time.Millisecond) // so that it never coincides with a heartbeat
	}
}

// TestLateClaim checks a claim to leadership that is delayed, and takes the number of a deleted
// entry. The claiming process must not become leader, and a reader that resumes at that number must
// still see the current state.
func TestLateClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := objstore.NewMemory("test")
		leader, late, reader := openRival(t, objects), openRival(t, objects), openRival(t, objects)
		l := campaign(t, leader, "a")
		defer l.Resign(t.Context())
		for _, s := range []*Store{late, reader} {
			if _, err := s.Changed(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		stale := late.state.nextClaim("x", nil)
		advanceLog(t, leader, l)
		late.pending = &attempt{entry: stale}
		if err := late.settle(t.Context()); !errors.Is(err, errTaken) {
			t.Errorf("the late claim: %v, want %v", err, errTaken)
		}
		if _, err := objects.Open(t.Context(), entryName(stale.Number)); err != nil {
			t.Fatalf("the claim did not arrive: %v", err)
		}
		if v, err := reader.Get(t.Context(), "k"); err != nil || string(v) != "9" {
			t.Errorf("a reader finds %q, %v", v, err)
		}
		if err := put(leader, l, "on"); err != nil {
			t.Errorf("the leader: %v", err)
		}
	})
}

// TestClaimRacesSnapshot checks that a delayed claim to leadership is rejected even if the listing
// that verifies it shows no snapshot. The listing shows none because the leader is replacing the
// snapshot at that moment.
func TestClaimRacesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := objstore.NewMemory("test")
		leader, late := openRival(t, objects), openRival(t, objects)
		l := campaign(t, leader, "a")
		defer l.stop()
		check(t, late.sync(t.Context()))
		advanceLog(t, leader, l)
		late.o.Silence = time.Hour // so that the slow listing is not sent a second time
		late.objects = slowListing{objects, func() { advanceLog(t, leader, l) }}
		late.pending = &attempt{entry: late.state.nextClaim("x", nil)}
		if err := late.settle(t.Context()); !errors.Is(err, errTaken) {
			t.Errorf("the late claim: %v, want %v", err, errTaken)
		}
	})
}

// overtakenListing lists the objects of the store old, and then calls meanwhile.
type overtakenListing struct {
	objstore.Store
	old       objstore.Store
	meanwhile func()
}

// List implements objstore.Store.
func (s overtakenListing) List(ctx context.Context, prefix string) iter.Seq2[objstore.Info, error] {
	s.meanwhile()
	return s.old.List(ctx, prefix)
}

// TestClaimIsReadBack checks the worst case of that race: late writes have recreated an old snapshot
// and its entries, and the listing shows only these and the claim. The compaction that has hidden
// the true snapshots must also have deleted the claim.
func TestClaimIsReadBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects, old := objstore.NewMemory("test"), objstore.NewMemory("old")
		leader, late := openRival(t, objects), openRival(t, objects)
		leader.o.Index, late.o.Index = ha.DefaultIndex, ha.DefaultIndex // all is in one block
		l := campaign(t, leader, "a")
		defer l.stop()
		advanceLog(t, leader, l)
		check(t, late.sync(t.Context()))
		stale, shown := late.state.nextClaim("x", nil), copyOf(t, objects)
		shown[entryName(stale.Number)] = nil
		for name := range shown {
			check(t, objstore.Put(t.Context(), old, name, bytes.NewReader(nil)))
		}
		advanceLog(t, leader, l)
		late.o.Silence = time.Hour // so that the slow listing is not sent a second time
		late.objects = overtakenListing{objects, old, func() { advanceLog(t, leader, l) }}
		late.pending = &attempt{entry: stale}
		if err := late.settle(t.Context()); !errors.Is(err, errTaken) {
			t.Errorf("the late claim: %v, want %v", err, errTaken)
		}
	})
}

// TestLateBlock recreates a snapshot and the entries around it, as late writes may, so that an old
// block looks like the end of the log. Neither a reader nor a candidate that has last seen that
// block may believe it, whether or not the leaders since then have written the index.
func TestLateBlock(t *testing.T) {
	for _, later := range [][]bool{{}, {true}, {false}, {false, true}, {true, false}} {
		for _, indexed := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				objects := objstore.NewMemory("test")
				s, reader, late := openRival(t, objects), openRival(t, objects), openRival(t, objects)
				s.indexed = indexed
				l := campaign(t, s, "a")
				advanceLog(t, s, l)
				check(t, reader.sync(t.Context()), late.sync(t.Context()))
				old := copyOf(t, objects)
				for i := 0; ; i++ {
					for range 4 {
						advanceLog(t, s, l)
					}
					if i == len(later) {
						break
					}
					check(t, l.Resign(t.Context()))
					s = openRival(t, objects)
					s.indexed = later[i]
					l = campaign(t, s, "b")
				}
				check(t, put(s, l, "new"), l.Resign(t.Context()))
				for name, b := range old {
					if err := objstore.Put(t.Context(), objects, name, bytes.NewReader(b)); !errors.Is(err, objstore.ErrExists) {
						check(t, err)
					}
				}
				for _, p := range []*Store{reader, openRival(t, objects)} {
					if v, err := p.Get(t.Context(), "k"); err != nil || string(v) != "new" {
						t.Errorf("leaders %v %v: a reader finds %q, %v", indexed, later, v, err)
					}
				}
				late.pending = &attempt{entry: late.state.nextClaim("x", nil)}
				if err := late.settle(t.Context()); !errors.Is(err, errTaken) {
					t.Errorf("leaders %v %v: the late claim: %v, want %v", indexed, later, err, errTaken)
				}
			})
		}
	}
}

// TestDeposedLeaderReads checks that a leader's reads, which need no listing, see its successor's
// changes, even after the successor has deleted the entries that the leader wrote.
func TestDeposedLeaderReads(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			objects := objstore.NewMemory("test")
			old, next := openRival(t, objects), openRival(t, objects)
			old.o.Beat = time.Hour // no heartbeats, as if the process were paused
			l := campaign(t, old, "a")
			defer l.stop()
			check(t, put(old, l, "old"))
			successor := campaign(t, next, "b")
			defer successor.stop()
			if compacted {
				advanceLog(t, next, successor)
			}
			check(t, put(next, successor, "new"))
			if v, err := old.Get(t.Context(), "k"); err != nil || string(v) != "new" {
				t.Errorf("the old leader reads %q, %v", v, err)
			}
		})
	}
}

// TestHeartbeatHidesNoLoss checks that a leader's next read detects a restored backup, although the
// leader has appended an entry since.
func TestHeartbeatHidesNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := objstore.NewMemory("test")
		s, err := Open(Options{Objects: objects})
		check(t, err)
		l := campaign(t, s, "a")
		defer l.stop()
		check(t, put(s, l, "lost"))
		_, err = s.Changed(t.Context())
		check(t, err, objects.Delete(t.Context(), entryName(2)))
		<-time.After(3 * s.o.Beat)
		if _, err := s.Changed(t.Context()); !errors.Is(err, ha.ErrWentBack) {
			t.Errorf("the last change: %v, want %v", err, ha.ErrWentBack)
		}
	})
}

// TestStandbyKeepsUp checks that a standby whose last entry has been deleted still takes over one
// poll after the leader has resigned.
func TestStandbyKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := objstore.NewMemory("test")
		s, standby := openRival(t, objects), openRival(t, objects)
		standby.o.Beat, standby.o.Silence = time.Minute, time.Hour
		l := campaign(t, s, "a")
		check(t, put(s, l, "seen"))
		time.AfterFunc(time.Second/2, func() {
			advanceLog(t, s, l)
			resignAt(t, l)
		})
		began := time.Now()
		defer campaign(t, standby, "b").stop()
		if d := time.Since(began); d != standby.o.Beat {
			t.Errorf("the standby leads after %v, want %v", d, standby.o.Beat)
		}
	})
}

// TestSnapshotHidesNoLoss checks that the leader detects entries that are lost just before a
// snapshot is due.
func TestSnapshotHidesNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := objstore.NewMemory("test")
		s := openRival(t, objects)
		l := campaign(t, s, "a")
		defer l.stop()
		check(t, put(s, l, "1"), put(s, l, "2"), objects.Delete(t.Context(), entryName(2), entryName(3)))
		<-time.After(3 * s.o.Beat)
		if _, err := s.Changed(t.Context()); !errors.Is(err, ha.ErrWentBack) {
			t.Errorf("the last change: %v, want %v", err, ha.ErrWentBack)
		}
	})
}

// TestClaimsStay checks that a paused leader is fenced even after two later leaders have compacted
// the log, whether or not the result of its last write is known.
func TestClaimsStay(t *testing.T) {
	for _, unknown := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			inner := objstore.NewMemory("test")
			objects := storetest.New(inner)
			old := openRival(t, objects)
			old.o.Beat = time.Hour // no heartbeats, as if the process were paused
			l := campaign(t, old, "old")
			defer l.stop()
			if unknown {
				objects.Add(storetest.Fault{Op: storetest.Commit, Times: 1, Kind: storetest.Applied},
					storetest.Fault{Op: storetest.Open, Kind: storetest.Fail},
					storetest.Fault{Op: storetest.Create, Skip: 1, Kind: storetest.Fail})
				if err := put(old, l, "first"); !errors.Is(err, ha.ErrUnknown) {
					t.Fatalf("a put without a response: %v", err)
				}
				objects.Heal()
			}
			for _, name := range []string{"b", "c"} {
				s := openRival(t, inner)
				next := campaign(t, s, name)
				advanceLog(t, s, next)
				if err := next.Resign(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if err := put(old, l, "second"); !errors.Is(err, ha.ErrFenced) {
				t.Errorf("the old leader: %v, want %v", err, ha.ErrFenced)
			}
			if v, err := old.Get(t.Context(), "k"); err != nil || string(v) != "9" {
				t.Errorf("the value is %q, %v", v, err)
			}
		})
	}
}

// TestWentBack restores the storage from a backup. The leader and a reader that had seen the newer
// log must both detect it, even if another leader has since written more entries.
func TestWentBack(t *testing.T) {
	for _, since := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			objects := objstore.NewMemory("test")
			s, reader := openRival(t, objects), openRival(t, objects)
			l := campaign(t, s, "a")
			defer l.stop()
			backup := copyOf(t, objects)
			advanceLog(t, s, l)
			if _, err := reader.Changed(t.Context()); err != nil {
				t.Fatal(err)
			}
			if since {
				l.stop()
				<-l.lost
			}
			for name := range copyOf(t, objects) {
				if err := objects.Delete(t.Context(), name); err != nil {
					t.Fatal(err)
				}
			}
			for name, b := range backup {
				if err := objstore.Put(t.Context(), objects, name, bytes.NewReader(b)); err != nil {
					t.Fatal(err)
				}
			}
			if since {
				other := openRival(t, objects)
				next := campaign(t, other, "b")
				defer next.stop()
				advanceLog(t, other, next)
				advanceLog(t, other, next)
			}
			for _, p := range []*Store{s, reader} {
				if _, err := p.Changed(t.Context()); !errors.Is(err, ha.ErrWentBack) {
					t.Errorf("the last change: %v, want %v", err, ha.ErrWentBack)
				}
				if _, err := p.Campaign(t.Context(), &metapb.LeaderRecord{}); !errors.Is(err, ha.ErrWentBack) {
					t.Errorf("a campaign: %v, want %v", err, ha.ErrWentBack)
				}
			}
			if err := put(s, l, "on"); !errors.Is(err, ha.ErrFenced) || !since && !errors.Is(err, ha.ErrWentBack) {
				t.Errorf("a transaction: %v", err)
			}
		})
	}
}

func copyOf(t *testing.T, objects objstore.Store) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	for info, err := range objects.List(t.Context(), "") {
		b, gerr := objstore.Get(t.Context(), objects, info.Name, maxObjectBytes)
		if err = errors.Join(err, gerr); err != nil {
			t.Fatal(err)
		}
		all[info.Name] = b
	}
	return all
}
