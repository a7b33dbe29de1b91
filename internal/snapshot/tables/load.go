package tables

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/proto/metapb"
)

// load puts the rows of a table into the savepoint.
func (im *importer) load(in input, o *snapshot.OperatorWriter) error {
	report := Imported{Operator: in.Op.Uid, State: in.Name, Files: in.files}
	if in.meta != nil {
		report.Exported = &in.meta.Rows
	}
	list := operatorList{state: in.state, rows: map[string]place{}}
	var windows uint64
	err := im.read(in, func(r *rows) error {
		e := &r.entry
		switch report.Rows++; {
		case !in.Keyed():
			return list.add(r)
		case in.Kind == metapb.StateKind_STATE_KIND_LIST && e[valuePart][0] == 0:
			return nil // an empty list is no entry
		}
		windows += r.identity(e)
		return o.PutEncoded(in.Name, e[keyPart], e[mapKeyPart], e[valuePart], r.time())
	})
	if err != nil {
		return err
	}
	if in.meta != nil && windows != in.meta.Windows {
		return refuse("file %q: rows were added or removed, or their keys, windows or times changed, but %v is only a part of "+
			"its windows or join: change only values here, and delete a key by an edit of the snapshot", in.files[0], in.state)
	}
	im.result.Tables = append(im.result.Tables, report)
	return list.put(o)
}

// findDuplicate rereads the tables of a state, and returns an error that names the two rows with
// the duplicate key.
func (im *importer) findDuplicate(inputs []input, d duplicate) error {
	var first *place
	var key []byte
	for _, in := range inputs {
		if in.Op.Uid != d.uid || in.Name != d.state {
			continue
		}
		err := im.read(in, func(r *rows) error {
			key = append(append(key[:0], r.entry[keyPart]...), r.entry[mapKeyPart]...)
			if string(key) != d.key || in.Kind == metapb.StateKind_STATE_KIND_TIMER && r.time() != d.time {
				return nil
			} else if first != nil {
				return r.duplicateError(*first)
			}
			first = new(r.place)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// place is the location of a row. Rows are counted from 1; in JSON lines, the row is the line
// number.
type place struct {
	file string
	row  int64
}

// rows encodes the rows of a file.
type rows struct {
	*table
	in   input
	now  int64
	seed bool // there is no base
	place

	encoders []*dynamic.Encoder
	names    *dynamic.Names // of the row
	from     []int          // for each column its index in names, or -1
	cells    []any          // of the row, in the order of names
	entry    entry
}

// read calls f for each row of a table.
func (im *importer) read(in input, f func(*rows) error) error {
	for _, file := range in.files {
		if err := im.readFile(&rows{in: in, now: im.now, seed: im.base == nil, place: place{file: file}}, f); err != nil {
			return fmt.Errorf("file %q: %w", file, err)
		}
	}
	return nil
}

func (im *importer) readFile(r *rows, f func(*rows) error) error {
	file, err := im.f.open(im.ctx, r.file)
	if err != nil {
		return err
	}
	defer file.Close() // it was only read
	each := func(row int64, cells dynamic.Struct) error {
		if r.row, r.cells = row, cells.Values; row%1024 == 0 && im.ctx.Err() != nil {
			return context.Cause(im.ctx)
		}
		if cells.Names != r.names {
			if err := r.match(cells.Names); err != nil {
				return fmt.Errorf("row %d, %w", row, err)
			}
		}
		if err := r.encode(); err != nil {
			return err
		}
		return f(r)
	}
	switch {
	case isParquet(file):
		err = readParquet(file, file.Size(), r.match, each)
	case strings.HasSuffix(r.file, "."+string(Parquet)) || strings.HasSuffix(r.file, ".pq"):
		err = refuse("it is not a Parquet file") // an empty one must not be taken for a table without rows
	default:
		err = readJSON(io.NewSectionReader(file, 0, file.Size()), each)
	}
	if err != nil || r.table == nil {
		return err
	}
	return r.checkDigits()
}

// prepare sets up the table and its encoders. A table that is not from an export may omit the write
// times of a state with a TTL.
func (r *rows) prepare(names []string) (err error) {
	meta, times := cmp.Or(r.in.meta, &Table{}), ""
	if meta.Times != "" || r.in.meta == nil && r.in.TTL && dynamic.IndexOf(writtenColumn, names) >= 0 {
		times = someTimes // any row may have null
	}
	if r.table, err = newTable(r.in.state, times, meta.Nulls); err != nil {
		return err
	}
	r.unlisted, r.zoneless = r.in.meta == nil, r.in.meta != nil || !r.seed
	for _, f := range r.leaves {
		f.binary, f.noDate = slices.Contains(meta.Binary, f.path), slices.Contains(meta.Numbers, f.path)
		if in, ok := meta.Zones[f.path]; ok {
			f.zone = &in
		}
	}
	for _, c := range r.columns {
		e := dynamic.EncoderOf(c.l, r.Keyed() && c.part <= mapKeyPart)
		e.Complete, e.Adapt, e.KeepsEmpty, e.Now = true, r.adapt, r.nullable, r.now
		r.encoders = append(r.encoders, e)
	}
	return nil
}

// match finds the table's columns among those of the file.
func (r *rows) match(names *dynamic.Names) error {
	if r.table == nil {
		if err := r.prepare(names.Fields); err != nil {
			return err
		}
	}
	r.names, r.from = names, r.from[:0]
	for _, c := range r.columns {
		r.from = append(r.from, slices.Index(names.Fields, c.name))
	}
	for i, c := range r.columns {
		if at := dynamic.IndexOf(c.name, names.Fields); r.from[i] < 0 && !slices.Contains(r.from, at) {
			r.from[i] = at
		}
		if r.from[i] < 0 && c.part != derivedPart {
			return refuse("column %q: it is missing; %v has the columns %q, and the file %.64q", c.name, r.state, r.table.names(), names.Fields)
		}
	}
	for i, name := range names.Fields {
		if !slices.Contains(r.from, i) && !strings.HasPrefix(name, "__index_level_") { // pandas adds these
			return refuse("column %.64q: %v has no such column, only %q", name, r.state, r.table.names())
		}
	}
	return nil
}

// encode sets r.entry from r.cells.
func (r *rows) encode() (err error) {
	e := &r.entry
	for p := range e {
		e[p] = e[p][:0]
	}
	for i, c := range r.columns {
		if c.part == derivedPart {
			continue
		}
		if e[c.part], err = r.encoders[i].Append(e[c.part], r.cells[r.from[i]]); err != nil {
			return refuse("row %d, column %q: %w", r.row, c.name, err)
		}
	}
	for i, c := range r.columns {
		if c.part != derivedPart || r.from[i] < 0 {
			continue
		}
		source := r.columns[c.source] // it is the only column of its part
		d := decoder{rest: e[source.part], key: source.part == mapKeyPart}
		want := c.derive(d.decode(source.l))
		e[derivedPart], err = r.encoders[i].Append(e[derivedPart][:0], r.cells[r.from[i]])
		if d = (decoder{rest: e[derivedPart]}); err != nil || d.decode(c.l) != want {
			hint := "change both, or leave it out"
			if r.position != nil {
				hint = "a source is moved by an edit of the snapshot"
			}
			return refuse("row %d, column %q: it is computed from the column %q, and no longer matches it: %s", r.row, c.name, source.name, hint)
		}
	}
	return nil
}

// time returns the timestamp to pass to snapshot.OperatorWriter.PutEncoded.
func (r *rows) time() int64 {
	switch b := r.entry[timePart]; {
	case len(b) >= 8:
		return int64(binary.LittleEndian.Uint64(b[len(b)-8:]))
	case len(b) == 0 && r.TTL:
		return r.now
	}
	return math.MinInt64
}

// duplicateError returns the error for the current row, which repeats the key of an earlier one.
func (r *rows) duplicateError(first place) error {
	var names, values []string
	for i, c := range r.columns {
		if c.part <= mapKeyPart || c.part == subtaskPart || c.part == indexPart || r.Kind == metapb.StateKind_STATE_KIND_TIMER {
			names, values = append(names, fmt.Sprintf("%q", c.name)), append(values, dynamic.Quote(r.cells[r.from[i]]))
		}
	}
	return refuse("row %d, column %s: the key %s is a duplicate of row %d of %q; keep one of them",
		r.row, strings.Join(names, ", "), strings.Join(values, ", "), first.row, first.file)
}

// checkDigits refuses times that have fewer fractional digits than in the export. DuckDB truncates
// a whole column to microseconds as soon as an expression mixes it with a TIMESTAMP.
func (r *rows) checkDigits() error {
	for _, f := range slices.SortedFunc(maps.Values(r.leaves), func(a, b *leaf) int { return cmp.Compare(a.path, b.path) }) {
		if r.in.meta != nil && f.seen && f.digits < r.in.meta.Digits[f.path] {
			return refuse("column %q: its times had %d digits after the second and now have %d, so they may have been cut: "+
				"keep the type TIMESTAMP_NS, or text with all digits", f.path, r.in.meta.Digits[f.path], f.digits)
		}
	}
	return nil
}

// operatorList collects the entries of an operator state.
type operatorList struct {
	*state
	rows    map[string]place // by the key of a broadcast state, or by subtask and index
	entries []listEntry
}

type listEntry struct {
	subtask, index int64
	bytes          []byte
}

func (l *operatorList) add(r *rows) error {
	e := &r.entry
	id := string(slices.Concat(e[keyPart], e[subtaskPart], e[indexPart]))
	if first, ok := l.rows[id]; ok {
		return r.duplicateError(first)
	}
	l.rows[id] = r.place
	added := listEntry{bytes: slices.Concat(e[keyPart], e[valuePart])}
	if len(l.Value) == 0 { // the entry is the bytes themselves
		_, n := binary.Uvarint(e[valuePart])
		added.bytes = bytes.Clone(e[valuePart][n:])
	}
	has := func(sub *metapb.SubtaskSnapshot) bool {
		return slices.ContainsFunc(sub.OperatorStates, func(s *metapb.OperatorState) bool { return s.Name == l.Name })
	}
	subtasks := l.Op.Subtasks
	if l.Kind == metapb.StateKind_STATE_KIND_BROADCAST {
		added.subtask = int64(max(0, slices.IndexFunc(subtasks, has)))
	} else {
		added.subtask, added.index = int64(binary.LittleEndian.Uint64(e[subtaskPart])), int64(binary.LittleEndian.Uint64(e[indexPart]))
	}
	if n := added.subtask; n < 0 || n >= int64(max(1, len(subtasks))) || len(subtasks) > 0 && !has(subtasks[n]) {
		return refuse("row %d, column %q: the operator has no subtask %d with this state", r.row, r.columns[0].name, n)
	}
	l.entries = append(l.entries, added)
	return nil
}

func (l *operatorList) put(o *snapshot.OperatorWriter) (err error) {
	slices.SortStableFunc(l.entries, func(a, b listEntry) int { return cmp.Compare(a.index, b.index) })
	bySubtask := map[int64][][]byte{}
	for _, e := range l.entries {
		bySubtask[e.subtask] = append(bySubtask[e.subtask], e.bytes)
	}
	for subtask, entries := range bySubtask {
		err = errors.Join(err, o.Entries(int(subtask), l.Name, l.Kind, entries...))
	}
	return err
}
