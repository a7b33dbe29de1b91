package table_test

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// shortLived are lists that come and go, as those of auctions or sessions do.
type shortLived struct {
	s     *table.Store
	lists table.Lists
	r     *rand.Rand
	steps uint64
}

const (
	liveLists    = 1000
	stepsForList = 16
	elementBytes = 100
)

func newShortLived(tb testing.TB) *shortLived {
	s := table.New(table.Options{Range: stream.AllKeyGroups, KeyWidth: 8})
	lists, err := table.NewLists(s, desc(1, "l", metapb.StateKind_STATE_KIND_LIST), nil, nil)
	if err != nil {
		tb.Fatal(err)
	}
	return &shortLived{s: s, lists: lists, r: rand.New(rand.NewPCG(1, 2))}
}

// step appends an element to a list, half of the time to a hot one, and now and then passes the oldest list to ended and clears it.
func (l *shortLived) step(element []byte, ended func(key uint64, enc []byte, n int)) {
	oldest := l.steps / stepsForList
	key := oldest + l.r.Uint64N(liveLists)
	if l.r.IntN(2) == 0 {
		key = (oldest + liveLists) / 100 * 100
	}
	element[0], element[elementBytes-1] = byte(key), byte(key)
	l.s.SetWord(wordKey(key))
	l.lists.Append(element, 1)
	if l.steps++; l.steps%stepsForList == 0 {
		l.s.SetWord(wordKey(oldest))
		enc, n := l.lists.View()
		ended(oldest, enc, n)
		l.lists.Clear()
	}
}

// TestShortLivedLists: lists keep their elements while the slab around them grows and is compacted, and that allocates a
// small multiple of their bytes.
func TestShortLivedLists(t *testing.T) {
	const steps = 400_000
	l, element := newShortLived(t), make([]byte, elementBytes)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	seen := 0
	for range steps {
		l.step(element, func(key uint64, enc []byte, n int) {
			seen += n
			for ; n > 0 && len(enc) >= elementBytes; n, enc = n-1, enc[elementBytes:] {
				if enc[0] != byte(key) || enc[elementBytes-1] != byte(key) || bytes.Count(enc[1:elementBytes-1], []byte{0}) != elementBytes-2 {
					t.Fatalf("list %d has the element %x", key, enc[:elementBytes])
				}
			}
			if n != 0 || len(enc) != 0 {
				t.Fatalf("list %d ends with %d elements in %d bytes", key, n, len(enc))
			}
		})
	}
	runtime.ReadMemStats(&after)
	for key := l.steps / stepsForList; key <= l.steps/stepsForList+liveLists; key++ {
		l.s.SetWord(wordKey(key))
		_, n := l.lists.View()
		seen += n
	}
	if seen != steps {
		t.Errorf("the lists had %d elements, want %d", seen, steps)
	}
	if times := (after.TotalAlloc - before.TotalAlloc) / (steps * elementBytes); times > 2 {
		t.Errorf("%d times the bytes of the elements were allocated", times)
	}
}

// TestReplacedSlabsStayReadable: the bytes that a callback has viewed do not change while it appends,
// nor do those of a loop while other keys take the spare slabs.
func TestReplacedSlabsStayReadable(t *testing.T) {
	l, element := newShortLived(t), make([]byte, elementBytes)
	other, err := table.NewLists(l.s, desc(2, "other", metapb.StateKind_STATE_KIND_LIST), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for key := range uint64(200) {
		want := bytes.Repeat([]byte{1}, 2000+l.r.IntN(20_000))
		l.s.SetWord(wordKey(1<<40 + key))
		l.lists.Append(want, 1)
		viewed, _ := l.lists.View()
		for range 500 {
			l.lists.Append(element, 1)
			other.Append(element, 1)
		}
		if !bytes.Equal(viewed, want) {
			t.Fatalf("key %d: a view has changed", key)
		}
		_, looped, _ := l.lists.BeginLoop()
		want = bytes.Clone(looped)
		l.lists.Clear()
		other.Clear()
		for range 2000 {
			l.step(element, func(uint64, []byte, int) {})
		}
		if !bytes.Equal(looped, want) {
			t.Fatalf("key %d: the bytes of a loop have changed", key)
		}
		l.lists.EndLoop()
	}
}

func BenchmarkShortLivedLists(b *testing.B) {
	l, element := newShortLived(b), make([]byte, elementBytes)
	b.ReportAllocs()
	for b.Loop() {
		l.step(element, func(uint64, []byte, int) {})
	}
	b.ReportMetric(float64(l.s.Memory())/(1<<20), "MiB")
}
