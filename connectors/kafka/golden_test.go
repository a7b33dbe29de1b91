package kafka

import (
	"testing"
	"time"

	"github.com/weirstream/weir/internal/codectest"
)

// TestSinkStateGolden reads the elements of the states "transactions" and "partitions".
func TestSinkStateGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\bprepared\x00\\struct{Name string;ProducerID int64;Epoch int16;Checkpoint uint64;Records uint64;Begun time}",
		"\x06weir/1\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x06\xf7\x91w\x0e\x00\x00\x00\x00\x00\x00\x00",
		prepared{Name: "weir/1", ProducerID: 258, Epoch: 3, Checkpoint: 4, Records: 5, Begun: time.Unix(6, 0).UTC()})
	codectest.Golden(t,
		"\x01\x01\x06layout\x00/struct{Topic string;ID string;Partitions int32}",
		"\x06orders\x02id\x03\x00\x00\x00",
		layout{Topic: "orders", ID: "id", Partitions: 3})
}
