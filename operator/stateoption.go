package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/option"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// StateOption configures a keyed state: TTL, Queryable.
type StateOption interface {
	option.Option
	apply(st *metapb.State) error
}

type stateOption struct {
	option.Sealed
	set func(st *metapb.State) error
}

func newStateOption(name string, set func(st *metapb.State) error) StateOption {
	return stateOption{option.Sealed{Name: name}, set}
}

func (o stateOption) apply(st *metapb.State) error { return o.set(st) }

// Expiry is a rule of a TTL.
type Expiry uint8

// Rules of a TTL. Without them the time of an entry starts when it is written, and expired
// entries are not visible.
const (
	// OnRead makes reading an entry extend its life as writing does.
	OnRead Expiry = iota + 1
	// UntilCleaned makes expired entries visible until they have been cleaned up, which
	// happens soon but not immediately.
	UntilCleaned
)

// TTL makes the entries of a keyed state expire after d of processing time. An entry is a
// value, an element of a list or an entry of a map. Expired entries are removed from
// memory, disk and snapshots. d must be at least 1 ms.
func TTL(d time.Duration, rules ...Expiry) StateOption {
	return newStateOption("TTL", func(st *metapb.State) error {
		if d < time.Millisecond {
			return fmt.Errorf("a TTL of %v is not possible, the least is 1ms; without a TTL entries last until they are cleared", d)
		}
		st.TtlMs = d.Milliseconds()
		for _, r := range rules {
			switch r {
			case OnRead:
				st.TtlOnRead = true
			case UntilCleaned:
				st.TtlUntilCleaned = true
			default:
				return fmt.Errorf("TTL has no rule %d; use OnRead or UntilCleaned", r)
			}
		}
		return nil
	})
}

// Queryable lets clients read a keyed state by key while the job runs, with `weir query` or
// over REST. In a cluster with tokens, a query needs the right "operate".
var Queryable StateOption = newStateOption("Queryable", func(st *metapb.State) error {
	st.Queryable = true
	return nil
})

// OfRecords marks a state in which the runtime keeps records or rows, so that their nil maps stay nil.
// It is used by joins and tables.
var OfRecords StateOption = ofRecords{option.Sealed{Name: "OfRecords"}}

type ofRecords struct{ option.Sealed }

func (ofRecords) apply(*metapb.State) error { return nil }

// codecOf returns the codec for the values of a state with these options.
func codecOf[V any](s *Setup, opts []StateOption) (codec.Codec[V], error) {
	if slices.Contains(opts, OfRecords) {
		return codec.ForRecords[V](s.o.Types)
	}
	return codec.In[V](s.o.Types)
}

// expires reports whether opts contain a TTL.
func expires(opts []StateOption) bool {
	var st metapb.State
	for _, o := range opts {
		if o.apply(&st) != nil {
			return false // bind reports the error
		}
	}
	return st.TtlMs > 0
}

func ttlOf(st *metapb.State) statebackend.TTL {
	return statebackend.TTL{Millis: st.TtlMs, OnRead: st.TtlOnRead, UntilCleaned: st.TtlUntilCleaned}
}
