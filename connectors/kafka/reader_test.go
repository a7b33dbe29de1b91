package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Kafka writes −1 for a missing timestamp. Other times before 1970 are valid.
func TestTimeOfRecord(t *testing.T) {
	for ms, want := range map[int64]int64{-1: operator.NoTime, -5000: -5000, 0: 0, 7: 7} {
		if got := timeOf(&kgo.Record{Timestamp: time.UnixMilli(ms)}); got != want {
			t.Errorf("a timestamp of %d is the event time %d, want %d", ms, got, want)
		}
	}
}

// wantsOne is a skip filter that skips one offset.
type wantsOne int64

func (w wantsOne) Wants(_ string, first, last int64) bool {
	return first <= int64(w) && int64(w) <= last
}
func (w wantsOne) Skip(at operator.Position, _ []byte) bool { return at.Offset == int64(w) }

// BenchmarkRead moves fetched records into batches, with the cheapest decoder.
func BenchmarkRead(b *testing.B) {
	records := make([]*kgo.Record, stream.MaxBatch)
	for i := range records {
		records[i] = &kgo.Record{Offset: int64(i), Key: []byte("ann"), Value: []byte(`{"id":19076358352,"customer":"ann","cents":15569}`)}
	}
	for _, skipFilter := range []operator.Screen{nil, wantsOne(7)} {
		b.Run(fmt.Sprint("filter=", skipFilter != nil), func(b *testing.B) {
			source := &SourceOf[int]{read: func(r *kgo.Record) (int, error) { return len(r.Value), nil }}
			r := newReader(&operator.SourceContext{Runtime: &operator.Runtime{}, Screen: skipFilter}, source)
			batch, s := stream.Batch[int]{Values: make([]int, 0, len(records))}, &reading{split: split{end: -1}}
			for n := 0; n < b.N; n += len(records) {
				batch.Reset()
				if err := r.read(&batch, s, &fetched{records: records}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
