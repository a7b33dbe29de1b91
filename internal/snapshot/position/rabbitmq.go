package position

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/connectors/persisted"
)

// queueFormat is the format of a queue in the state of the enumerator and the readers:
//
//	1 byte    format: 4
//	uvarint   length of the queue's name, then the name
//	varint    next offset of a stream; 0: the first one, -1: the next one that is written
//	varint    from format 3 on: the time that it was moved to, in seconds; 0: it was moved to the offset
//	1 byte    from format 4 on, as the next two: the flags below
//	uvarint   Origin.Digest
//	3 texts   the address, cluster and virtual host of the broker, each like the name
//	rest      the ids and messages of a queue that is not a stream; see package rabbitmq
//
// Format 3 was written only after a move. Format 1 has no offset, and another rest.
//
// NB: persisted; a new layout takes a new format number.
const queueFormat = 4

// The flags of format 4.
const (
	queueMoved = 1 << iota
	queueStopped
	queueUnverified
)

// Broker identifies a virtual host of RabbitMQ.
type Broker struct{ Address, Cluster, VirtualHost string }

// QueueOrigin is what tells a queue from its copies.
type QueueOrigin struct {
	Broker     Broker // in a drill, that of the original job
	Digest     uint32 // of a stream's message before Offset; 0: unknown
	Stopped    bool   // the snapshot is that of a stop, so no later message was acknowledged
	Unverified bool   // the job continues on a copy, which it has not checked yet
}

// Queue is a split of RabbitMQ.
type Queue struct {
	Name   string
	Offset int64
	Moved  bool  // the reader must check Offset, or begin at Since
	Since  int64 // seconds since 1970, or 0
	Origin QueueOrigin
	Rest   []byte
	Old    bool // Rest is in format 1
}

// Encode returns q as a split. Rest must not be in format 1.
func (q Queue) Encode() []byte {
	b := binary.AppendVarint(appendText([]byte{queueFormat}, q.Name), q.Offset)
	b = append(binary.AppendVarint(b, q.Since), q.flags())
	o := q.Origin
	b = binary.AppendUvarint(b, uint64(o.Digest))
	for _, text := range []string{o.Broker.Address, o.Broker.Cluster, o.Broker.VirtualHost} {
		b = appendText(b, text)
	}
	return append(b, q.Rest...)
}

func (q Queue) flags() (flags byte) {
	if q.Moved {
		flags |= queueMoved
	}
	if q.Origin.Stopped {
		flags |= queueStopped
	}
	if q.Origin.Unverified {
		flags |= queueUnverified
	}
	return flags
}

// ErrQueue means that bytes are not those of a queue.
var ErrQueue = errors.New("damaged queue of RabbitMQ in the state")

// DecodeQueue is the inverse of Queue.Encode.
func DecodeQueue(b []byte) (Queue, error) {
	if len(b) == 0 || b[0] < 1 || b[0] > queueFormat {
		return Queue{}, fmt.Errorf("decode queue of %d bytes: unknown format, this program reads formats 1 to %d", len(b), queueFormat)
	}
	r := persisted.Reader{Rest: b[1:]}
	q := Queue{Name: string(r.Text()), Offset: -1, Old: b[0] == 1, Moved: b[0] == 3}
	if !q.Old {
		q.Offset = r.Varint()
	}
	if b[0] >= 3 {
		q.Since = r.Varint()
	}
	if b[0] >= 4 {
		flags := r.Byte()
		q.Moved = flags&queueMoved != 0
		q.Origin = QueueOrigin{Stopped: flags&queueStopped != 0, Unverified: flags&queueUnverified != 0, Digest: uint32(r.Uvarint())}
		q.Origin.Broker = Broker{string(r.Text()), string(r.Text()), string(r.Text())}
		r.Bad = r.Bad || flags != q.flags() || !q.Moved && q.Since != 0
	}
	if q.Rest = r.Rest; r.Bad || q.Name == "" || q.Offset < -1 || q.Since < 0 {
		return Queue{}, ErrQueue
	}
	return q, nil
}

// bare reports whether q has neither ids nor messages.
func (q Queue) bare() bool {
	return q.Old && bytes.Equal(q.Rest, []byte{0}) || !q.Old && bytes.Equal(q.Rest, []byte{0, 0})
}

// isStream reports whether q is known to be a stream.
func (q Queue) isStream() bool { return q.bare() && (q.Offset > 0 || q.Moved) }

func showQueue(b []byte, inEnumerator bool) any {
	q, _ := DecodeQueue(b)
	shown := struct {
		Split    string    `json:"split"`
		Assigned bool      `json:"assigned,omitempty"`
		Offset   *int64    `json:"offset,omitempty"`
		From     time.Time `json:"from-time,omitzero"`
		Held     int       `json:"bytes-of-ids-and-messages,omitempty"`
	}{Split: q.Name, Assigned: inEnumerator}
	switch {
	case q.Since > 0:
		shown.From = shownTime(q.Since * 1000)
	case q.isStream():
		shown.Offset = &q.Offset
	case !q.bare():
		shown.Held = len(q.Rest)
	}
	return shown
}

func moveQueues(s *source, target Target) error {
	chosen, err := selectSplits(s.splits, target, func(e *entry) []string {
		q, _ := DecodeQueue(e.b) // source.connector has checked that all splits decode
		return []string{q.Name, "stream " + q.Name}
	})
	for _, e := range chosen {
		q, _ := DecodeQueue(e.b)
		if !q.isStream() {
			return fmt.Errorf("queue %q is not a stream, or the job has read nothing from it; only streams have positions", q.Name)
		}
		if target.byTime() {
			s.rewound, q.Offset, q.Since = true, 0, max(1, target.Time.Unix())
			s.changed("%q: to the messages that the server has received since %s, or to its end if there are none when the job starts",
				q.Name, shownTime(q.Since*1000).Format(time.RFC3339))
		} else {
			s.changed("%q: from offset %d to offset %d", q.Name, q.Offset, target.Offset)
			s.rewound, q.Offset, q.Since = target.Offset < q.Offset || q.Since > 0, target.Offset, 0
		}
		q.Moved = true
		q.Origin.Digest = 0
		e.b = q.Encode()
	}
	return err
}
