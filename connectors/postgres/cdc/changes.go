package cdc

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/stream"
)

// translator turns the messages of one replication stream into pages of changes. After an error it
// and its page are useless.
type translator struct {
	env
	relations map[uint32]*followed
	names     map[uint32]string // of the other relations
	unread    map[uint32]unread
	merged    map[uint32]bool
	cursor    cursor
	xid       uint32 // of the open transaction
	committed uint64 // the time of that, or of the last one
	page      *page

	// While the log overlaps a load.
	loadedAt lsn             // all transactions that the load has seen have committed before it; 0 afterwards
	marks    map[uint64]bool // of the pieces, until they arrive; the slot does not move before that

	message  message
	old, new [][]byte
}

// followed is a relation whose changes are emitted. The subtask may read relation and table.
type followed struct {
	relation
	table   *table
	decoder *decoder
	filter  *filter // nil once the log has passed the end of its load

	// places has the index in the log's rows of each column of table.read. If they lack something, unfit
	// says what. That is no error until a row is needed, because the load may contain them all.
	places []int
	unfit  error
}

// unread is a relation whose changes were ignored, because the origin lacks it.
type unread struct {
	name string
	xid  uint32 // of the last change
}

// translate handles a message of pgoutput.
func (t *translator) translate(b []byte) error {
	m := &t.message
	if err := m.decode(b); err != nil {
		return err
	}
	t.page.bytes += len(b)
	switch m.kind {
	case beginMessage:
		t.xid = m.xid
		t.committed = m.time
		return t.cursor.begin(transaction{m.lsn, m.time})
	case commitMessage:
		return t.advanced(t.cursor.finish(m.lsn))
	case logicalMessage:
		delete(t.marks, m.mark)
		if m.mark != 0 && t.cursor.open.commit != 0 { // rows of a load may depend on the log before it
			return t.cursor.matter()
		}
	case relationMessage:
		if r := t.relations[m.table]; r != nil {
			r.unfit = r.place(m)
		} else {
			t.names[m.table] = m.name
		}
	case insertMessage, updateMessage, deleteMessage:
		return t.row(m)
	case truncateMessage:
		return t.truncate(m)
	}
	return nil
}

// sent handles the server's report that it has sent all transactions before end.
func (t *translator) sent(end lsn) error {
	return t.advanced(t.cursor.sent(end))
}

// advanced ends the load if the cursor has passed it. err is the cursor's.
func (t *translator) advanced(err error) error {
	switch {
	case err != nil || t.loadedAt == 0 || t.cursor.at.end < t.loadedAt:
		return err
	case len(t.marks) > 0:
		return errDiverged
	}
	err = t.dropLoaded()
	t.loadedAt = 0
	for _, r := range t.relations {
		r.filter = nil
	}
	return err
}

// take returns the page with the position after it, and begins another.
func (t *translator) take() (*page, position, error) {
	p, at := t.page, t.cursor.at
	for i := range p.entries {
		p.entries[i].relation.decoder.release()
	}
	if err := t.dropLoaded(); err != nil {
		return nil, at, err
	}
	at.steps = maps.Clone(at.steps)
	n := len(p.records)
	t.page = &page{records: make([]Record, 0, n), entries: make([]entry, 0, n), texts: make([]byte, 0, min(len(p.texts), pageBytes))}
	return p, at, nil
}

// dropLoaded removes the changes that the load contains from the page.
func (t *translator) dropLoaded() (err error) {
	if t.loadedAt == 0 {
		return nil
	}
	p, n := t.page, 0
	answers := map[*filter][]bool{}
	for i, e := range p.entries {
		if f := e.relation.filter; f != nil {
			if answers[f] == nil {
				if answers[f], err = f.answer(); err != nil {
					return err
				}
			}
			seen := answers[f][0]
			answers[f] = answers[f][1:]
			if seen {
				t.skipped(e.relation.oid, e.kind == stream.Insert)
				continue
			}
		}
		p.records[n] = p.records[i]
		p.entries[n] = e
		n++
	}
	p.records = p.records[:n]
	p.entries = p.entries[:n]
	return nil
}

// place finds the columns in the rows that follow the relation m. It ignores those without a field.
func (r *followed) place(m *message) error {
	read := r.table.read
	r.places = make([]int, len(read))
	for i, c := range read {
		at := slices.IndexFunc(m.columns, func(l loggedColumn) bool { return l.name == c.name })
		switch r.places[i] = at; {
		case at < 0:
			return fmt.Errorf("lacks column %s, because the column was dropped or renamed", c.name)
		case widest(m.columns[at].oid) != widest(c.oid):
			return fmt.Errorf("has column %s as %s, and the job reads it as %s, because the column was altered or replaced",
				c.name, r.table.types.of(m.columns[at].oid), r.table.types.of(c.oid))
		case i < len(r.table.key) && !m.columns[at].identity:
			return fmt.Errorf("lacks the old values of key column %s, because the replica identity was changed", c.name)
		}
	}
	if r.until != 0 {
		return nil
	}
	// The log has the columns in the order of the relation, so another order shows that names were exchanged.
	last := -1
	for _, number := range r.table.leaf(r.oid).order {
		i := slices.IndexFunc(read, func(c column) bool { return c.number == number })
		if i < 0 {
			continue
		}
		if last >= 0 && r.places[last] > r.places[i] {
			return fmt.Errorf("has the names of columns %s and %s exchanged", read[last].name, read[i].name)
		}
		last = i
	}
	return nil
}

// changed returns the relation that a message of the open transaction changes, or nil if the message is ignored.
func (t *translator) changed(oid uint32) (*followed, error) {
	r := t.relations[oid]
	switch {
	case t.cursor.open.commit == 0 || r != nil && r.places == nil:
		return nil, fmt.Errorf("a row at %v precedes its transaction or its table", t.cursor.at.end)
	case r == nil && !t.cursor.replays:
		t.unread[oid] = unread{t.names[oid], t.xid}
		return nil, nil
	case r == nil || t.cursor.open.commit < r.since:
		return nil, nil
	}
	return r, t.cursor.matter()
}

// loadHas reports whether the load of r contains the whole open transaction.
func (t *translator) loadHas(r *followed) bool {
	if r.filter == nil {
		return false
	}
	r.filter.begin(t.xid)
	return r.filter.seenByAll()
}

// skipped notes a change that is left to the load of its relation, which turns all into inserts.
func (t *translator) skipped(oid uint32, insert bool) {
	if !insert && !t.cursor.replays {
		t.merged[oid] = true
	}
}

// truncate refuses a TRUNCATE that a load has not seen.
func (t *translator) truncate(m *message) error {
	var tables []string
	what := "it"
	for _, oid := range m.tables {
		r, err := t.changed(oid)
		if err != nil {
			return err
		}
		if r == nil || t.cursor.replays || t.loadHas(r) {
			continue
		}
		tables = appendNew(tables, r.table.name)
		if r.table.partitioned() {
			what = "it or a partition"
		}
	}
	if tables == nil {
		return nil
	}
	cause := fmt.Errorf("%s was emptied with TRUNCATE at %v, which does not log the keys of the rows (DELETE does)", what, t.cursor.open.commit)
	return t.reloadTables(tables, t.about(some(tables), cause))
}

// row handles an insert, an update or a delete.
func (t *translator) row(m *message) error {
	r, err := t.changed(m.table)
	if err != nil {
		return err
	}
	if r == nil {
		t.skipped(m.table, m.kind == insertMessage)
		return nil
	}
	step, fresh := t.cursor.row(r.oid)
	if fresh == 0 {
		return nil
	}
	if t.loadHas(r) {
		t.skipped(r.oid, m.kind == insertMessage)
		return nil
	}
	if err := t.pick(r, m); err != nil {
		return t.reloadTable(r.table.name, "the log at %v %w", t.cursor.open.commit, err)
	}
	var old [][]byte
	if m.oldKind == oldRow {
		old = t.old
	}
	keys := len(r.table.key)
	switch {
	case m.kind == insertMessage:
		t.emit(r, step, rawChange{stream.Insert, t.new, nil})
	case m.kind == deleteMessage:
		t.emit(r, step, rawChange{stream.Delete, t.old, old})
	case m.oldKind == 0 || slices.EqualFunc(t.old[:keys], t.new[:keys], bytes.Equal):
		t.emit(r, step, rawChange{stream.Update, t.new, old})
	default:
		if fresh == stepsOfRow {
			t.emit(r, step-1, rawChange{stream.Delete, t.old, old})
		}
		t.emit(r, step, rawChange{stream.Insert, t.new, nil})
	}
	return nil
}

// pick sets old and new to the texts of the columns table.read, as far as m has these rows.
func (t *translator) pick(r *followed, m *message) error {
	if r.unfit != nil {
		return r.unfit
	}
	t.old, t.new = t.old[:0], t.new[:0]
	for i, at := range r.places {
		if m.oldKind != 0 && at >= len(m.old) || m.kind != deleteMessage && at >= len(m.new) {
			return errors.New("has a row that does not match its table")
		}
		var old, now value
		if m.oldKind != 0 {
			old = m.old[at]
		}
		if m.kind != deleteMessage {
			now = m.new[at]
		}
		if now.unchanged && old.text != nil {
			now = old
		}
		if now.unchanged || old.unchanged {
			return fmt.Errorf("omits an unchanged large value (TOAST) of column %s; prevent that with ALTER TABLE %s REPLICA IDENTITY FULL",
				r.table.read[i].name, r.quoted)
		}
		t.old, t.new = append(t.old, old.text), append(t.new, now.text)
	}
	return nil
}

// emit adds a change to the page. One that can't be decoded fails the job only when its turn comes,
// because the load may contain it, and the job may skip it.
func (t *translator) emit(r *followed, step uint64, c rawChange) {
	p := t.page
	record, err := r.decoder.record(c)
	e := entry{at: t.cursor.at, relation: r, step: step, kind: c.kind, start: len(p.texts), err: err}
	e.at.steps = nil
	p.records = append(p.records, record)
	p.entries = append(p.entries, e)
	p.texts = appendRow(p.texts, c.row)
	if r.filter != nil {
		r.filter.ask(keyOf(c.row[:len(r.table.key)]))
	}
}
