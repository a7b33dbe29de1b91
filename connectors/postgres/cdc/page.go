package cdc

import (
	"encoding/binary"
	"fmt"
	"maps"
	"time"

	"github.com/weirstream/weir/connectors/internal/rawrecord"
	"github.com/weirstream/weir/connectors/persisted"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// page is what a reader's goroutine passes to its subtask: a piece of a load, a part of the log, or an error.
type page struct {
	records []Record
	bytes   int   // of the texts or messages that it was made of
	after   split // the state after the last record
	err     error

	// texts has the keys of a load, as appendKey writes them, or the rows of the log, as appendRow does.
	texts []byte

	// For a load.
	piece  *piece
	starts []int // by record, in texts

	// For the log.
	entries         []entry   // by record
	lacksPartitions bool      // new partitions are not loaded yet
	atCommit        bool      // it ends between transactions, and none of their rows was ignored
	until           time.Time // all commits before it are emitted after the page; zero if that is not known
}

// entry is where a record comes from in the log.
type entry struct {
	at       position // after the record, without the steps
	relation *followed
	step     uint64
	kind     stream.ChangeKind
	start    int   // in page.texts
	err      error // the record can't be decoded
}

// stateAfter returns the state after the first n > 0 records, given that before the page. A piece then ends
// at its last emitted key, because the rest will be read with another snapshot after a restore.
func (p *page) stateAfter(n int, s split) split {
	if p.piece != nil {
		return s.after(p.upTo(n))
	}
	at := p.entries[n-1].at
	if at.next == s.at.next {
		at.steps = maps.Clone(s.at.steps)
	}
	for _, e := range p.entries[:n] {
		if e.at.next == at.next {
			at.setSteps(e.relation.oid, e.step)
		}
	}
	s.at = at
	s.origin.server = p.after.origin.server // the position is on its timeline
	return s
}

// upTo returns the piece that consists of the first n records of a page of a load.
func (p *page) upTo(n int) piece {
	r := splitReader{persisted.Reader{Rest: p.texts[p.starts[n-1]:]}}
	part := *p.piece
	part.last = false
	part.until = r.key()
	return part
}

// appendRow appends the length of each text plus one, or 0 for NULL, and the text.
func appendRow(b []byte, row [][]byte) []byte {
	for _, text := range row {
		if text == nil {
			b = append(b, 0)
		} else {
			b = append(binary.AppendUvarint(b, uint64(len(text)+1)), text...)
		}
	}
	return b
}

// split returns the part of the change's operator.Position that names its relation and its transaction.
// NB: persisted with a skip, like content.
func (e *entry) split() string {
	name := "table " + e.relation.table.name
	if e.relation.table.partitioned() {
		name += fmt.Sprint(", partition with OID ", e.relation.oid)
	}
	return name + ", commit " + e.at.next.commit.String()
}

// position returns the position of the change, given the result of split.
func (e *entry) position(split string) operator.Position {
	return operator.Position{Split: split, Unit: "step", Offset: int64(e.step)}
}

// content describes a change for operator.Screen: {"kind":"update","key":{"id":"1"},"row":{"n":null}}.
func (p *page) content(e *entry) []byte {
	t := e.relation.table
	r := persisted.Reader{Rest: p.texts[e.start:]}
	object := func(b []byte, name string, columns []column) []byte {
		b = append(rawrecord.Name(b, name), '{')
		for _, c := range columns {
			var text []byte
			if n := r.Uvarint(); n > 0 {
				text = r.Take(int(n - 1))
			}
			b = rawrecord.Bytes(rawrecord.Name(b, c.name), text)
		}
		return append(b, '}')
	}
	b := fmt.Appendf(nil, `{"kind":"%v"`, e.kind)
	b = object(b, "key", t.key)
	if e.kind != stream.Delete {
		b = object(b, "row", t.read[len(t.key):])
	}
	return append(b, '}')
}
