package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestOutcome covers the responses of all versions of brokers about a transaction of producer 7,
// epoch 3. If an aborted transaction counted as committed, its records would be lost silently.
func TestOutcome(t *testing.T) {
	const committed, aborted, open = "committed", "aborted", "open"
	for _, x := range []struct {
		what  string
		state string
		id    int64
		epoch int16
		want  string
	}{
		{"nobody has ended it", "Ongoing", 7, 3, open},
		{"its commit is in progress", "PrepareCommit", 7, 4, committed},
		{"committed", "CompleteCommit", 7, 4, committed},
		{"committed, first protocol", "CompleteCommit", 7, 3, committed},
		{"too old", "CompleteAbort", 7, 4, aborted},
		{"too old, Kafka 4.0", "PrepareAbort", 7, 5, aborted},
		{"its client has begun the next one", "Ongoing", 7, 4, committed},
		{"its name is used again", "Empty", 7, 5, committed},
		{"and is open again", "Ongoing", 7, 5, committed},
		{"the next one was aborted", "CompleteAbort", 7, 6, committed},
		{"committed with the last epoch", "CompleteCommit", 8, 0, committed},
		{"too old, with the last epoch", "CompleteAbort", 8, 0, aborted},
		{"another producer has the name", "Empty", 8, 1, committed},
	} {
		why, over := outcome(prepared{ProducerID: 7, Epoch: 3}, &kadm.DescribedTransaction{State: x.state, ProducerID: x.id, ProducerEpoch: x.epoch}, true)
		got := committed
		if !over {
			got = open
		} else if why != "" {
			got = aborted
		}
		if got != x.want {
			t.Errorf("%s: %s, epoch %d, is classified as %s (%s), want %s", x.what, x.state, x.epoch, got, why, x.want)
		}
	}
}
