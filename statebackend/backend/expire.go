package backend

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/statebackend"
)

// expiry is the state of the search for expired entries that are only in the cold tier. The search
// goes through all keys in rounds, and each round is divided into short slices of work. The table
// writes a tombstone for each expired entry that the search finds. Rebases alone would not remove
// these entries soon enough, because only a merge that includes the oldest run drops them, and such
// merges are rare.
type expiry struct {
	last   int64  // when the last slice of work ran, in ms
	next   int64  // time at which the next round begins, in ms
	from   []byte // the encoded key at which the search continues
	active bool   // a round is in progress
}

const (
	// expiryShare sets the pace of the search. A slice of work checks expiryShare entries for each
	// millisecond since the previous slice. Checking an entry takes about 250 ns, so the search uses
	// about a thirtieth of the mailbox goroutine's time.
	expiryShare = 128
	// expiryPause is the minimum time between two slices, in ms. Beginning a slice takes about 20 µs,
	// so slices should not be tiny.
	expiryPause = 10
	// expirySlice is the maximum number of entries in a slice, which then takes about 0.5 ms.
	expirySlice = 2048
	// expiryRests sets the pause between two rounds of the search in the cold tier. The pause is a
	// multiple of table.Store.Rest, which is the pause of the table's own search in memory.
	expiryRests = 2
)

// expireCold continues the search for expired entries in the cold tier by one slice of work. It
// does nothing if the previous slice ran too recently, or if the search is pausing between two
// rounds.
func (b *Backend) expireCold() error {
	s, x := b.store, &b.expiry
	now := s.Time()
	if now < x.last { // the clock was set back
		*x = expiry{last: now}
	}
	limit := min(expirySlice, (now-x.last)*expiryShare)
	if !s.Expires() || !s.Spilled() || now-x.last < expiryPause || !x.active && now < x.next {
		return nil
	}
	groups := s.Range()
	if x.last = now; !x.active {
		x.active, x.from = true, append(x.from[:0], statebackend.GroupStart(groups.First)...)
	}
	x.active = false
	var err error
	walk := b.cold.Walk(x.from, statebackend.GroupEnd(groups.Last), func(key, value []byte) bool {
		if limit--; limit < 0 {
			x.from, x.active = append(x.from[:0], key...), true
			return false
		}
		err = s.Expire(key, value)
		return err == nil
	})
	if err = errors.Join(err, walk); err != nil {
		return fmt.Errorf("look for expired entries in the cold tier: %w", err)
	}
	if !x.active {
		x.next = now + expiryRests*s.Rest()
	}
	return nil
}
