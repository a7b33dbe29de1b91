package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/operator"
)

// park keeps the offsets of partitions whose topics the program does not name, and says what is left unread.
func (r *reader[T]) park(splits []split) {
	r.parked = append(r.parked, splits...)
	unread := map[string][]string{}
	for _, s := range splits {
		if !s.deleted {
			unread[s.topic] = append(unread[s.topic], fmt.Sprintf("partition %d from offset %d", s.number, s.next))
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(unread)) {
		r.c.Warn(r.c.UID, fmt.Sprintf("the program no longer names topic %s, so it is not read: %s. A program that names it again continues there",
			topic, strings.Join(unread[topic], ", ")))
	}
}

// abandon parks a partition whose topic is deleted. It returns an error instead if the partition had unread
// records, or if that is not known and the program names the topic in Topics.
func (r *reader[T]) abandon(id int32) error {
	s, config := r.active[id], &r.source.config
	gone := fmt.Sprintf("%v is gone; the job has read up to offset %d", s.partition, s.next)
	remedy := "to continue without the topic, " + config.without(s.topic)
	switch end := max(s.high, s.end); {
	case s.deleted: // an earlier attempt has reported it
	case end > s.next:
		if config.pattern != "" && s.end < 0 {
			remedy = "to continue without the topic, " + advice.StartAgain(r.c.JobID).String()
		}
		return operator.Fatal(fmt.Errorf("%s, and the records up to offset %d are lost; %s", gone, end, remedy))
	case s.high < 0 && config.pattern == "", len(config.topics) == 1:
		return operator.Fatal(fmt.Errorf("%s, and later records, if there were any, are lost; %s", gone, remedy))
	case s.high < 0:
		r.c.Warn(r.c.UID, gone+", and continues without it. Later records, if there were any, are lost")
	default:
		r.c.Warn(r.c.UID, gone+", which was its end when the job last asked, and continues without it")
	}
	s.deleted = true
	r.parked, r.active[id] = append(r.parked, s.split), nil
	r.fetcher.remove(s.partition)
	r.measure()
	return nil
}
