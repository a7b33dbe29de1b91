package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEpochBefore(t *testing.T) {
	var batches []byte
	for i := range int32(3) {
		b := kmsg.RecordBatch{FirstOffset: int64(10 * i), Length: 49, PartitionLeaderEpoch: i, Magic: 2}
		batches = b.AppendTo(batches)
	}
	batches = batches[:len(batches)-5] // brokers cut a response anywhere
	for offset, want := range map[int64]int32{0: -1, 10: 0, 20: 1, 30: 2} {
		if got := epochBefore(batches, offset); got != want {
			t.Errorf("the epoch before offset %d is %d, want %d", offset, got, want)
		}
	}
}
