package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// watchEvery is how often the brokers are asked.
	watchEvery = time.Second
	// brokerTimeout limits a request. A response is valid for as long; after that the broker counts
	// as unreachable.
	brokerTimeout = 3 * watchEvery
	// watchBytes limits the records in a response, which may contain some after all.
	watchBytes = 1 << 20
)

// watcher asks the brokers about partitions without new records. The library does not report that a
// partition has no more records, nor that its remaining ones are of aborted transactions, which it
// skips.
//
// Its methods are called by the reader's goroutine. Each request has its own goroutine.
type watcher struct {
	client *kgo.Client
	level  kgo.IsolationLevel
	start  func(func(context.Context)) // starts a goroutine that ends before the client is closed
	busy   map[int32]bool              // ids of brokers with an open request

	mu        sync.Mutex
	responses []response // not returned by takeResponses yet
}

// response is a broker's response; without partitions if the broker could not be reached.
type response struct {
	broker int32
	stands []quietPartition
}

// quietPartition is a partition without new records, with its offsets.
type quietPartition struct {
	partition
	epoch int32 // in a response, the leader epoch of the offset before next
	id    kadm.TopicID
	asked time.Time
	from  int64 // the reader's next offset when the request was sent
	next  int64 // from, or the offset after the aborted records that follow it
	high  int64 // offset after the last record of the partition
}

// ask sends requests for partitions, except to brokers with an open request.
func (w *watcher) ask(quiet []quietPartition) {
	all := map[int32][]quietPartition{}
	for _, s := range quiet {
		if leader, _, err := w.client.PartitionLeader(s.topic, s.number); err == nil && leader >= 0 && !w.busy[leader] {
			all[leader] = append(all[leader], s)
		}
	}
	for broker, stands := range all {
		w.busy[broker] = true
		w.start(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
			defer cancel()
			a := response{broker, w.request(ctx, broker, stands)}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.responses = append(w.responses, a)
		})
	}
}

// takeResponses returns the responses since the last call.
func (w *watcher) takeResponses() (stands []quietPartition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.responses {
		delete(w.busy, a.broker)
		stands = append(stands, a.stands...)
	}
	w.responses = nil
	return stands
}

// request asks a broker for the offsets of partitions. The result omits partitions that have
// records for the reader, or that the broker does not lead.
func (w *watcher) request(ctx context.Context, broker int32, asked []quietPartition) (stands []quietPartition) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.SessionEpoch = watchBytes, -1 // no session
	if w.level == kgo.ReadCommitted() {
		req.IsolationLevel = 1
	}
	slices.SortFunc(asked, func(a, b quietPartition) int { return comparePartitions(a.partition, b.partition) })
	names, all := map[kadm.TopicID]string{}, map[partition]quietPartition{}
	for _, s := range asked {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != s.topic {
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.TopicID = s.topic, s.id // depending on their version, brokers use the name or the id
			req.Topics = append(req.Topics, t)
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = s.number, s.from, watchBytes
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
		names[s.id], all[s.partition] = s.topic, s
	}
	resp, err := req.RequestWith(ctx, w.client.Broker(int(broker)))
	if err != nil {
		return nil
	}
	for _, t := range resp.Topics {
		name := cmp.Or(t.Topic, names[t.TopicID])
		for _, p := range t.Partitions {
			s := all[partition{name, p.Partition}]
			o := kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: s.from, IsolationLevel: w.level, Topic: name, Partition: p.Partition}
			got, next := kgo.ProcessFetchPartition(o, &p, kgo.DefaultDecompressor(), nil)
			if got.Err == nil && len(got.Records) == 0 && s.topic != "" {
				s.next, s.high = next, got.HighWatermark
				s.epoch = epochBefore(p.RecordBatches, next)
				stands = append(stands, s)
			}
		}
	}
	return stands
}

// epochBefore returns the leader epoch of the last batch that begins before an offset, or -1.
func epochBefore(batches []byte, offset int64) int32 {
	const lengthAt, epochAt, layoutAt = 8, 12, 16 // a batch begins with its first offset
	epoch := int32(-1)
	for len(batches) > layoutAt && batches[layoutAt] == 2 && int64(binary.BigEndian.Uint64(batches)) < offset {
		epoch = int32(binary.BigEndian.Uint32(batches[epochAt:]))
		size := epochAt + int64(binary.BigEndian.Uint32(batches[lengthAt:]))
		batches = batches[min(size, int64(len(batches))):]
	}
	return epoch
}
