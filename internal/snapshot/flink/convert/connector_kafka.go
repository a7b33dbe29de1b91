package convert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/handover"
)

// Offsets with which KafkaSource marks a partition from which it has not read a record yet.
const (
	latestOffset    = -1
	earliestOffset  = -2
	committedOffset = -3
	noOffset        = math.MinInt64 // as an end offset: the split is unbounded
)

type topicPartition struct {
	topic  string
	number int32
}

func (p topicPartition) String() string {
	return fmt.Sprintf("partition %d of topic %q", p.number, p.topic)
}

// kafkaSplit is a partition with its offsets.
type kafkaSplit struct {
	topicPartition
	next, end int64
	assigned  bool // in the coordinator's state: a reader has got it
}

// check fails r unless Kafka can have such a partition.
func (p topicPartition) check(r *javaio.Reader) topicPartition {
	const legal = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	if p.number < 0 || p.topic == "" || len(p.topic) > 249 || strings.Trim(p.topic, legal) != "" {
		r.Damaged("%.300v", p)
	}
	return p
}

func readKafkaSplit(v versioned) (kafkaSplit, error) {
	r := javaio.FromBytes(v.data)
	if v.version != 0 {
		r.Unsupported("a split of version %d", v.version)
	}
	s := kafkaSplit{topicPartition: topicPartition{r.UTF(), r.Int32()}.check(r), next: r.Int64(), end: r.Int64()}
	return s, r.End()
}

// readKafkaEnumerator returns the partitions that the coordinator knows.
func readKafkaEnumerator(v versioned) (all []kafkaSplit, err error) {
	r := javaio.FromBytes(v.data)
	if v.version < 1 || v.version > 3 {
		r.Unsupported("an enumerator of version %d", v.version)
	}
	n, splitVersion := r.Count(), int32(0)
	if v.version == 3 {
		splitVersion = r.Int32()
	}
	for ; n > 0 && r.Err() == nil; n-- {
		s := kafkaSplit{next: noOffset, end: noOffset}
		if v.version == 3 {
			s, err = readKafkaSplit(versioned{splitVersion, r.Blob()})
			r.Fail(err)
		} else {
			s.topicPartition = topicPartition{r.UTF(), r.Int32()}.check(r)
		}
		status := int32(0)
		if v.version > 1 {
			status = r.Int32()
		}
		if s.assigned = status == 0; status != 0 && status != 1 {
			r.Damaged("a status of %d", status)
		}
		all = append(all, s)
	}
	if v.version > 1 {
		r.Bool() // whether the initial discovery has finished; if not, there are no partitions
	}
	return all, r.End()
}

// readKafka returns the position of a KafkaSource. The coordinator holds only the initial offsets,
// so they are used only for partitions that have not been assigned to a reader.
func readKafka(enumerator versioned, readers []versioned, warn func(string, ...any)) (*handover.Kafka, string, error) {
	other := func(err error) error {
		return fmt.Errorf("it is that of neither a KafkaSource nor a FileSource (%w)", err)
	}
	known, err := readKafkaEnumerator(enumerator)
	if enumerator.version > 3 {
		return nil, "", fmt.Errorf("%w: it is either another source, or a KafkaSource of a connector after 5.0, which has version 3", err)
	} else if err != nil {
		return nil, "", other(err)
	}
	splits := map[topicPartition]kafkaSplit{}
	for _, v := range readers {
		s, err := readKafkaSplit(v)
		if err != nil {
			return nil, "", other(err)
		}
		if _, twice := splits[s.topicPartition]; twice {
			return nil, "", fmt.Errorf("%w: two readers have %v", javaio.ErrDamaged, s.topicPartition)
		}
		splits[s.topicPartition] = s
	}
	for _, s := range known {
		if _, reading := splits[s.topicPartition]; reading {
			continue
		}
		if s.assigned {
			s.next, s.end = 0, 0
			warn("Flink has finished %v, so the program won't read it either", s.topicPartition)
		}
		splits[s.topicPartition] = s
	}
	return kafkaPosition(splits, warn)
}

// kafkaPosition converts the offsets of partitions.
func kafkaPosition(splits map[topicPartition]kafkaSplit, warn func(string, ...any)) (*handover.Kafka, string, error) {
	if len(splits) == 0 {
		return nil, "", errors.New("it has no partitions of Kafka, and is not that of a FileSource")
	}
	k := &handover.Kafka{}
	for _, s := range slices.SortedFunc(maps.Values(splits), func(a, b kafkaSplit) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.number, b.number))
	}) {
		bounded := s.end != noOffset && s.end != math.MaxInt64
		if !bounded {
			s.end = -1
		}
		switch {
		case bounded && s.end < 0:
			return nil, "", fmt.Errorf("the savepoint does not have the offset at which %v ends: let the Flink job finish", s.topicPartition)
		case s.next >= 0, s.next == earliestOffset:
		case s.next == committedOffset:
			k.Committed = true
			warn("Flink has read nothing from %v: it begins at the offset of the program's kafka.Group, or else with its oldest record, "+
				"even if Flink has skipped that with committedOffsets(LATEST)", s.topicPartition)
		default:
			return nil, "", fmt.Errorf("the savepoint has no offset for %v, because Flink has read nothing from it, so records could be skipped: "+
				"take a savepoint after the partition has had a record", s.topicPartition)
		}
		k.Partitions = append(k.Partitions, handover.Partition{Topic: s.topic, Number: s.number, Next: max(-1, s.next), End: s.end})
	}
	return k, "Kafka: " + counted(len(splits), "partition"), nil
}

// counted returns a number with its noun.
func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Offsets with which FlinkKafkaConsumer marks a partition from which it has not read a record yet.
const (
	consumerEarliest  = -915623761775
	consumerCommitted = -915623761773
)

// readConsumer returns the position of a FlinkKafkaConsumer.
func readConsumer(ctx context.Context, p *pair, state *checkpoint.State) (*handover.Kafka, string, error) {
	splits := map[topicPartition]kafkaSplit{}
	err := p.from.Entries(ctx, state, func(e *checkpoint.Entry) error {
		s, err := readConsumerOffset(e.RawValue)
		if err != nil {
			return fmt.Errorf("%w: move the Flink job to KafkaSource first", err)
		}
		if _, twice := splits[s.topicPartition]; twice {
			return fmt.Errorf("two subtasks have an offset for %v", s.topicPartition)
		}
		splits[s.topicPartition] = s
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	return kafkaPosition(splits, p.warn)
}

// readConsumerOffset reads a KafkaTopicPartition in the encoding of Kryo 2, and the offset of the
// last record. Kryo's encoding is not self-describing, but the class stores its own hash code,
// which verifies that the fields were decoded correctly.
func readConsumerOffset(b []byte) (kafkaSplit, error) {
	r := javaio.FromBytes(b)
	zigzag := func() int32 { v := readVarint(r); return int32(v>>1) ^ -int32(v&1) }
	readVarint(r) // the number of the class, which depends on the class path
	fresh := r.Uint8() == 1
	hash, number := zigzag(), zigzag()
	fresh = r.Uint8() == 1 && fresh
	s := kafkaSplit{topicPartition: topicPartition{readKryoTopic(r), number}.check(r), next: r.Int64(), end: noOffset}
	var want int32
	for _, c := range s.topic {
		want = 31*want + c
	}
	if !fresh || hash != 31*want+number {
		r.Unsupported("this form of a partition")
	}
	switch {
	case s.next >= -1 && s.next < math.MaxInt64:
		s.next++
	case s.next == consumerEarliest:
		s.next = earliestOffset
	case s.next == consumerCommitted:
		s.next = committedOffset
	default:
		s.next = latestOffset
	}
	return s, r.End()
}

// readVarint reads a number of up to 32 bits with 7 bits in each byte, the low ones first.
func readVarint(r *javaio.Reader) (v uint32) {
	for shift := 0; shift < 35; shift += 7 {
		c := r.Uint8()
		if v |= uint32(c&0x7f) << shift; c < 0x80 {
			return v
		}
	}
	r.Damaged("a number of more than 5 bytes")
	return 0
}

// readKryoTopic reads an ASCII string in Kryo's encoding. Either the top bit of its last byte is
// set, or it is prefixed with its length plus 1, of which the first byte holds 6 bits.
func readKryoTopic(r *javaio.Reader) string {
	c := r.Uint8()
	if c >= 0x80 {
		n := int(c & 0x3f)
		if c&0x40 != 0 {
			n |= int(r.Uint8()) << 6
		}
		return string(r.Take(n - 1))
	}
	var b []byte
	for ; c < 0x80 && r.Err() == nil; c = r.Uint8() {
		b = append(b, c)
	}
	return string(append(b, c&0x7f))
}
