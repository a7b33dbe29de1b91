package cdc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/weirstream/weir/connectors/persisted"
)

// The kinds of messages in version 1 of pgoutput's protocol, which sends a transaction when it has
// committed. So the server, not Weir, holds one that is larger than memory.
const (
	beginMessage    = 'B'
	commitMessage   = 'C'
	originMessage   = 'O'
	typeMessage     = 'Y'
	relationMessage = 'R'
	insertMessage   = 'I'
	updateMessage   = 'U'
	deleteMessage   = 'D'
	truncateMessage = 'T'
	logicalMessage  = 'M'
)

// The kinds of rows in a message.
const (
	newRow = 'N'
	oldKey = 'K' // the columns outside of the replica identity are NULL
	oldRow = 'O'
)

// message is a decoded message. Its values share the memory of the encoded one.
type message struct {
	kind  byte
	lsn   lsn    // begin: the start of the commit record; commit: its end
	time  uint64 // begin: of the commit
	xid   uint32 // begin
	mark  uint64 // logical; 0 if it is none of the source's
	table uint32 // relation, insert, update, delete

	name    string         // relation: with its schema
	columns []loggedColumn // relation
	tables  []uint32       // truncate

	oldKind  byte // oldKey, oldRow, or 0 if old is empty
	old, new []value
}

// loggedColumn is a column as it was when the following rows were logged.
type loggedColumn struct {
	name     string
	oid      uint32 // of its type
	identity bool   // old rows have it
}

// value is the value of a column.
type value struct {
	text      []byte // nil for NULL
	unchanged bool   // it is stored out of line (TOAST), and the log omits it
}

// wire reads the big-endian values of a message.
type wire struct{ persisted.Reader }

func (w *wire) number(size int) uint64 {
	var b [8]byte
	copy(b[8-size:], w.Take(size))
	return binary.BigEndian.Uint64(b[:])
}

func (w *wire) name() string {
	name := w.Take(bytes.IndexByte(w.Rest, 0))
	w.Byte()
	return string(name)
}

func (w *wire) row(dst []value) []value {
	for n := w.number(2); n > 0 && !w.Bad; n-- {
		switch w.Byte() {
		case 'n':
			dst = append(dst, value{})
		case 'u':
			dst = append(dst, value{unchanged: true})
		case 't':
			dst = append(dst, value{text: w.Take(int(w.number(4)))})
		default:
			w.Bad = true
		}
	}
	return dst
}

// decode replaces m by the message b, and reuses its slices.
func (m *message) decode(b []byte) error {
	w := wire{persisted.Reader{Rest: b}}
	*m = message{kind: w.Byte(), columns: m.columns[:0], old: m.old[:0], new: m.new[:0]}
	switch m.kind {
	case beginMessage:
		m.lsn = lsn(w.number(8))
		m.time = w.number(8)
		m.xid = uint32(w.number(4))
	case commitMessage:
		w.Take(1 + 8) // flags, start
		m.lsn = lsn(w.number(8))
		w.Take(8) // time
	case relationMessage:
		m.table = uint32(w.number(4))
		m.name = w.name() + "." + w.name()
		w.Byte() // kind of the replica identity
		for n := w.number(2); n > 0 && !w.Bad; n-- {
			m.columns = append(m.columns, loggedColumn{identity: w.Byte()&1 != 0, name: w.name(), oid: uint32(w.number(4))})
			w.Take(4) // modifier
		}
	case insertMessage, updateMessage, deleteMessage:
		m.decodeRows(&w)
	case logicalMessage:
		w.Take(1 + 8) // flags, position
		if prefix, content := w.name(), w.Take(int(w.number(4))); prefix == markPrefix && len(content) == 8 {
			m.mark = binary.BigEndian.Uint64(content)
		}
	case truncateMessage:
		n := w.number(4)
		w.Byte() // options
		for ; n > 0 && !w.Bad; n-- {
			m.tables = append(m.tables, uint32(w.number(4)))
		}
	case originMessage, typeMessage:
		w.Rest = nil
	default:
		w.Bad = true
	}
	if w.Bad || len(w.Rest) > 0 {
		return fmt.Errorf("a message of the kind %q with %d bytes is malformed", m.kind, len(b))
	}
	return nil
}

func (m *message) decodeRows(w *wire) {
	m.table = uint32(w.number(4))
	kind := w.Byte()
	if m.kind != insertMessage && (kind == oldKey || kind == oldRow) {
		if m.oldKind, m.old = kind, w.row(m.old); m.kind == deleteMessage {
			return
		}
		kind = w.Byte()
	}
	w.Bad = w.Bad || kind != newRow || m.kind == deleteMessage
	m.new = w.row(m.new)
}
