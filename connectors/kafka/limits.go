package kafka

import (
	"context"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// usualBatch is the library's default limit for a batch, in bytes. All brokers accept it by
	// default.
	usualBatch = 1000012
	// usualAhead is the default of message.timestamp.after.max.ms since Kafka 4.
	usualAhead = int64(time.Hour / time.Millisecond)
	// usualRetention is the default of retention.ms.
	usualRetention = int64(7 * 24 * time.Hour / time.Millisecond)
	// unlimited is a difference of timestamps that no record has, and that can be added to any.
	unlimited = math.MaxInt64 / 2
)

// limits holds what the brokers accept for a topic.
type limits struct {
	// batch is the largest size of a batch in bytes. The library does not split a batch that is refused.
	batch int32
	// ahead and behind are how far a timestamp may be from the present, in milliseconds.
	ahead, behind int64
	// retention is the age in milliseconds at which brokers delete a record by its timestamp.
	retention int64
	// fresh is the age up to which a record needs no attention. It is at most behind, and less than
	// retention until the writer has warned of that.
	fresh int64
	// described is set if the limits are the topic's settings. Otherwise they are Kafka's defaults.
	described bool
	// guessed is set while the brokers have not confirmed ahead; see writer.probe.
	guessed bool
}

// accepts reports whether the brokers accept the timestamp at when their time is now.
func (l *limits) accepts(at, now time.Time) bool {
	d := at.UnixMilli() - now.UnixMilli()
	return -l.behind <= d && d <= l.ahead
}

// usual reports whether the brokers accept the timestamp at, and keep the record for a while.
func (l *limits) usual(at, now time.Time) bool {
	d := at.UnixMilli() - now.UnixMilli()
	return -l.fresh <= d && d <= l.ahead
}

// retain sets the retention. A record that has less than a tenth of it left, and less than an hour,
// counts as expired, because a consumer needs some time.
func (l *limits) retain(ms int64) {
	l.retention = ms
	l.fresh = min(l.behind, ms-min(ms/10, time.Hour.Milliseconds()))
}

// topicLimits holds the limits of the topics that a writer has used.
type topicLimits struct{ byTopic sync.Map }

// batch returns the batch size of a topic. The library calls it with the first record for a partition.
func (t *topicLimits) batch(topic string) int32 {
	if l, ok := t.byTopic.Load(topic); ok {
		return l.(*limits).batch
	}
	return usualBatch
}

// of returns the limits of a topic. It asks the brokers once for each topic.
func (t *topicLimits) of(ctx context.Context, client *kgo.Client, topic string) *limits {
	if l, ok := t.byTopic.Load(topic); ok {
		return l.(*limits)
	}
	settings, _ := describeTopic(ctx, kadm.NewClient(client), topic) // without settings the defaults apply
	l := parseLimits(settings)
	t.byTopic.Store(topic, l)
	return l
}

func parseLimits(settings map[string]string) *limits {
	if len(settings) == 0 {
		l := &limits{batch: usualBatch, ahead: usualAhead, behind: unlimited, guessed: true}
		l.retain(usualRetention)
		return l
	}
	number := func(key string) int64 {
		if n, err := strconv.ParseInt(settings[key], 10, 64); err == nil {
			return min(n, unlimited)
		}
		return unlimited
	}
	l := &limits{ahead: unlimited, behind: unlimited, fresh: unlimited, described: true}
	l.batch = int32(min(max(number("max.message.bytes"), 512), usualBatch)) // 512 is the least that the library takes
	if settings["message.timestamp.type"] == "LogAppendTime" {
		return l
	}
	either := func(key string) int64 {
		if n := number(key); n < unlimited {
			return n
		}
		return number("message.timestamp.difference.max.ms") // before Kafka 3.6 it is the only limit
	}
	l.ahead, l.behind = either("message.timestamp.after.max.ms"), either("message.timestamp.before.max.ms")
	l.behind -= min(l.behind/10, time.Minute.Milliseconds()) // a record ages on its way to the broker
	l.fresh = l.behind
	if ms := number("retention.ms"); ms >= 0 && topicSettings(settings).deletes() {
		l.retain(ms)
	}
	return l
}
