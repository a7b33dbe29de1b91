package exchange

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/stream"
)

// TestSkipFilterOfRestored checks that records which a SkipFilter drops are neither delivered nor
// copied to the next checkpoint, and that the others keep their times and traces. Each record is
// its own number, and a subtask owns every other one.
func TestSkipFilterOfRestored(t *testing.T) {
	p := alone(1, 2)
	bubble(t, graphOf(1, 2, hashed), p, 0, func(t *testing.T, s map[string]*site) {
		e := &Edge[int]{Codec: codecOf[int](t), Hash: func(v int) uint64 { return uint64(v) << 63 }, HasTimes: true}
		const size = 4
		var pieces []byte
		for first := 0; first < 6*size; first += size {
			b := newBatch(e, size)
			for v := first; v < first+size; v++ {
				b.Values, b.Hashes, b.Times = append(b.Values, v), append(b.Hashes, e.Hash(v)), append(b.Times, int64(v))
			}
			pieces = append(pieces, piecesOf(t, e, b)...)
		}
		dropped := []int{1, 4, 5, 6, 7, 13, 16, 17, 18, 19}
		channel := stored(pieces, nil, stream.RangeOf(1, 2))
		channel.SkipFilter = func(p Piece, first int64) (_ Piece, traces []string, _ error) {
			records, err := p.Split(func(src []byte) (int, error) { _, n, err := e.Codec.Decode(src); return n, err })
			for i := range records {
				if number := int(first) + i; slices.Contains(dropped, number) {
					records[i] = nil
				} else {
					traces = append(traces, strconv.Itoa(number))
				}
			}
			return p.Join(records), traces, err
		}
		c := newConsumer(t, s[p.to[1]].Fabric, 1, e, func(int) {})
		if err := c.Restore(t.Context(), []StoredChannel{channel}); err != nil {
			t.Fatal(err)
		}
		delivers := func(want ...int) {
			t.Helper()
			synctest.Wait()
			it, _ := c.Poll()
			b := it.Batch.(*stream.Batch[int])
			if !slices.Equal(b.Values, want) {
				t.Fatalf("got %v, want %v", b.Values, want)
			}
			for i, v := range want {
				if b.Times[i] != int64(v) || b.Traces[i] != strconv.Itoa(v) {
					t.Errorf("record %d has time %d and trace %s", v, b.Times[i], b.Traces[i])
				}
			}
			c.Release(it)
		}
		delivers(3)
		delivers(9, 11)
		c.BeginCapture(1, Item{}, 0)
		if got, want := recordsOf(t, e, written(t, c.EndCapture()[0]).Pieces), []int{15, 21, 23}; !slices.Equal(got, want) {
			t.Errorf("the checkpoint has %v, want %v", got, want)
		}
		delivers(15)
		delivers(21, 23)
	})
}
