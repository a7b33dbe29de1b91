package weirtest

import (
	"bytes"
	"fmt"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
)

// selectorCalls is the number of additional calls of the key selector for each record. A
// selector that chooses one of two keys at random is detected with the first record in 255
// of 256 cases.
const selectorCalls = 8

// selector checks a key selector: it must return the same key for a record each time it is
// called, and also for the decoded record after it was sent.
type selector[K comparable, V any] struct {
	keys      codec.Key[K]
	of        func(V) K
	canonical func(K) K      // see codec.Canonical; may be nil
	records   codec.Codec[V] // nil: the codec is not known
}

// hash returns the hash of v's key, after checking the selector.
func (s *selector[K, V]) hash(v V) (uint64, error) {
	k := s.of(v)
	encoded := s.keys.Append(nil, k)
	for range selectorCalls {
		if again := s.of(v); !bytes.Equal(s.keys.Append(nil, again), encoded) {
			return 0, fmt.Errorf("%w: the record %s was given the key %s, and asked again the key %s", operator.ErrKey, short(v), short(k), short(again))
		}
	}
	if s.records != nil {
		arrived, _, err := s.records.Decode(s.records.Append(nil, v))
		if err != nil {
			return 0, fmt.Errorf("decode the record %s: %w", short(v), err)
		}
		if there := s.of(arrived); !bytes.Equal(s.keys.Append(nil, there), encoded) {
			return 0, fmt.Errorf("%w: the record %s has the key %s where it is sent, and the key %s where it arrives: the selector uses a field that is not encoded",
				operator.ErrKey, short(v), short(k), short(there))
		}
	}
	return s.keys.Hash(k), nil
}

// same returns an error if hash is not the hash of k.
func (s *selector[K, V]) same(hash uint64, k K) error {
	if s.keys.Hash(k) != hash {
		return fmt.Errorf("%w: a record was sent by another key than %s, which the selector returns where it arrives", operator.ErrKey, short(k))
	}
	return nil
}

// short returns v as text of limited length.
func short(v any) string {
	const limit = 200
	text := fmt.Sprintf("%+v", v)
	if len(text) > limit {
		text = fmt.Sprintf("%s… (%d bytes)", text[:limit], len(text))
	}
	return text
}
