package tables

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Format is the format of a table, and the extension of its file.
type Format string

// The formats.
const (
	Parquet   Format = "parquet"
	JSONLines Format = "jsonl"
)

// rowWriter writes a table in one format.
type rowWriter interface {
	// write writes one row. size is the approximate size of its entry in bytes.
	write(cells []any, size int) error
	close() error
}

// exporter is the state of a call of Export.
type exporter struct {
	ctx      context.Context
	s        *snapshot.Snapshot
	store    objstore.Store
	format   Format
	manifest *Manifest
	stems    []string // of the tables so far
	// written lists the tables that this export may have committed. Other files in the folder may
	// belong to a concurrent export.
	written []string
	hasRest bool // this export has written restFolder
}

// ExportOptions are the options of Export.
type ExportOptions struct {
	Selection
	Format Format
	// SkipDamaged leaves out damaged key groups. Without it they are a *snapshot.Salvageable error.
	SkipDamaged bool
}

// Export writes the chosen states of the snapshot at src as tables to the folder dst, which must be
// new or empty. After an error it deletes the files that it has written.
func Export(ctx context.Context, src, dst string, o ExportOptions) (_ *Manifest, err error) {
	s, err := snapshot.Open(ctx, src)
	if err != nil {
		return nil, err
	}
	defer s.Close() // it was only read
	states, err := o.statesOf(s)
	if err = errors.Join(err, checkOutside(s.Folder, dst)); err != nil {
		return nil, err
	}
	chosen := func(uid string) bool {
		return o.all() || slices.ContainsFunc(states, func(s *state) bool { return s.Op.Uid == uid && s.Keyed() })
	}
	m := &Manifest{
		Version: manifestVersion, Snapshot: s.Folder, JobID: s.Meta.JobId, Checkpoint: s.Meta.CheckpointId, Whole: o.all(), Tables: []Table{},
	}
	if o.SkipDamaged {
		if m.Lost, err = s.Salvage(ctx, chosen); err == nil {
			states, err = o.statesOf(s)
		}
		if err != nil {
			return nil, fmt.Errorf("export %s: %w", s.Folder, err)
		}
	}
	_, absent := os.Stat(dst)
	store, err := objstore.Parse(dst)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", snapshot.ErrTarget, err)
	}
	defer objstore.Close(store) // each file is durable once it is committed
	for o, err := range objstore.Browse(store).List(ctx, "") {
		if err == nil && o.Name != "" {
			err = fmt.Errorf("%w: %s contains %q; name a new or empty folder", snapshot.ErrTarget, dst, o.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	x := &exporter{ctx: ctx, s: s, store: store, format: o.Format, manifest: m}
	switch err := x.export(states, dst); {
	case errors.Is(err, objstore.ErrExists), errors.Is(err, snapshot.ErrTarget):
		return nil, errors.Join(fmt.Errorf("%w: another process may be writing to %s; name a new or empty folder: %w",
			snapshot.ErrTarget, dst, err), x.undo(false))
	case err != nil:
		err = errors.Join(fmt.Errorf("export %s: %w", s.Folder, err), x.undo(absent != nil))
		return nil, s.NoteSalvageable(ctx, err, chosen)
	}
	return x.manifest, nil
}

// statesOf returns the chosen states of s.
func (c Selection) statesOf(s *snapshot.Snapshot) ([]*state, error) {
	all, err := statesOf(s)
	if err != nil {
		return nil, err
	}
	return c.filter(all)
}

func (x *exporter) export(states []*state, to string) error {
	for _, s := range states {
		if err := x.writeState(s); err != nil {
			return fmt.Errorf("%v: %w", s, err)
		}
	}
	if x.manifest.Whole {
		if err := x.writeRest(states, objstore.Join(to, restFolder)); err != nil {
			return err
		}
		x.hasRest = true
	}
	b, err := json.MarshalIndent(x.manifest, "", "  ")
	if err != nil {
		return err
	}
	return objstore.Put(x.ctx, x.store, manifestFile, bytes.NewReader(append(b, '\n')))
}

// undo deletes the files that this export has written, and also the folder if removeFolder is set.
func (x *exporter) undo(removeFolder bool) error {
	ctx := context.WithoutCancel(x.ctx)
	names := x.written
	if x.hasRest {
		for o, err := range x.store.List(ctx, restFolder+"/") {
			if err == nil {
				names = append(names, o.Name)
			}
		}
	}
	err := x.store.Delete(ctx, names...)
	if err == nil && removeFolder {
		_ = objstore.RemoveFolder(x.store) // fails if another process writes there
	}
	return err
}

// writeRest writes a copy of the snapshot without the entries of its keyed states.
func (x *exporter) writeRest(states []*state, to string) error {
	w, err := x.s.Derive(x.ctx, to)
	if err != nil {
		return err
	}
	// Finish returns the errors of both calls.
	_ = w.Operator(snapshot.RestMarker, 1).Entries(0, "tables", metapb.StateKind_STATE_KIND_SPLIT_LIST, []byte{1})
	for _, s := range states {
		if s.Keyed() {
			_, _ = w.Replace(s.Op.Uid, s.Name, s.Ordinal)
		}
	}
	_, err = w.Finish()
	return err
}

// writeState writes the table of s, and a further table for each older schema whose values can't be
// converted.
func (x *exporter) writeState(s *state) error {
	movers, older, err := s.movers(time.Now().UnixMilli())
	if err != nil {
		return err
	}
	if err := x.writeTable(&scan{state: s, movers: movers, older: older}, Table{}); err != nil {
		return err
	}
	for _, ordinal := range older {
		if err := x.writeTable(&scan{state: s.withSchema(ordinal), movers: movers, older: older, isOlder: true}, Table{Schema: &ordinal}); err != nil {
			return err
		}
	}
	return nil
}

// Errors after which writeTable starts over.
var (
	errForms = errors.New("a column needs another type")
	errTimes = errors.New("the column of times needs another type")
)

// restartRows limits the cost of starting over. Within this many rows, a value that does not fit
// its column restarts the table immediately. Beyond that, the remaining rows are scanned first to
// find all such values, so that the total time stays linear.
const restartRows = 4096

// writeTable writes a table. It starts with the default type for each column, and starts over if a
// value needs a different type.
func (x *exporter) writeTable(sc *scan, meta Table) error {
	name := stem(sc.state)
	if meta.Schema != nil {
		name += fmt.Sprintf(".schema%d", *meta.Schema)
	}
	name = uniqueName(name, x.stems)
	x.stems = append(x.stems, name)
	meta.Operator, meta.State, meta.File = sc.Op.Uid, sc.Name, name+"."+string(x.format)
	if sc.TTL {
		sc.times = allTimes
	}
	t, err := newTable(sc.state, sc.times, nil)
	for err == nil {
		switch meta.Rows, err = x.write(t, sc, meta.File); {
		case errors.Is(err, errForms) && len(sc.nulls) == len(t.nulls):
			err = nil
		case errors.Is(err, errTimes):
			sc.times = someTimes
			fallthrough
		case errors.Is(err, errForms):
			t, err = newTable(sc.state, sc.times, sc.nulls)
		case err == nil:
			if meta.Times, meta.Windows = sc.times, sc.windows; meta.Rows > 0 || !sc.isOlder {
				x.manifest.Tables = append(x.manifest.Tables, t.addColumns(meta))
			}
			return nil
		}
	}
	return err
}

// addColumns adds the columns to a table's manifest entry, together with the details of their
// encoding that an import needs.
func (t *table) addColumns(meta Table) Table {
	meta.Columns, meta.Nulls, meta.Digits, meta.Zones = t.names(), t.nulls, map[string]int{}, map[string]string{}
	for l, f := range t.leaves {
		if f.form(l) == asNumber {
			meta.Numbers = append(meta.Numbers, f.path)
		}
		if f.binary {
			meta.Binary = append(meta.Binary, f.path)
		}
		if f.zone != nil && *f.zone != "" && !f.mixed {
			meta.Zones[f.path] = *f.zone
		}
		if f.digits > 0 {
			meta.Digits[f.path] = f.digits
		}
	}
	slices.Sort(meta.Binary)
	slices.Sort(meta.Numbers)
	return meta
}

// rowLayout returns the columns as a struct.
func (t *table) rowLayout() *layout.Type {
	var fields []layout.Field
	for _, c := range t.columns {
		fields = append(fields, layout.Field{Name: c.name, Type: c.l})
	}
	return layout.StructOf(fields)
}

// write makes one attempt to write a table. The table of an older schema is omitted if it has no
// rows.
func (x *exporter) write(t *table, sc *scan, file string) (rows int64, _ error) {
	out, err := x.store.Create(x.ctx, file)
	if err != nil {
		return 0, err
	}
	defer out.Abort()
	w := map[Format]func(*table, io.Writer) rowWriter{Parquet: newParquetWriter, JSONLines: newJSONWriter}[x.format](t, out)
	d, cells := &decoder{leaves: t.leaves, lists: t.lists, nulls: t.nulls}, make([]any, len(t.columns))
	sc.windows = 0
	err = sc.entries(x.ctx, func(e entry) error {
		size := len(e[keyPart]) + len(e[valuePart])
		if err := t.decode(d, e, cells); err != nil {
			return fmt.Errorf("the entry with the key %.64x: %w: %w", e[keyPart], snapshot.ErrDamaged, err)
		}
		sc.windows += t.identity(&e)
		if rows++; !d.changed {
			return w.write(cells, size)
		} else if rows < restartRows {
			return errForms
		}
		return nil
	})
	if sc.nulls = d.nulls; err == nil && d.changed {
		err = errForms
	}
	if err != nil || rows == 0 && sc.isOlder {
		return 0, err
	}
	if err := w.close(); err != nil {
		return 0, err
	}
	if err = out.Commit(x.ctx); !errors.Is(err, objstore.ErrExists) {
		x.written = append(x.written, file)
	}
	return rows, err
}

// decode decodes e into cells. For keyed state, e[keyPart] holds the key followed by the map key.
// For a broadcast state, e[valuePart] holds the key followed by the value.
func (t *table) decode(d *decoder, e entry, cells []any) error {
	for i, c := range t.columns {
		p := c.part
		switch {
		case p == derivedPart:
			continue
		case p == valuePart && len(t.Value) == 0:
			cells[i], e[p] = e[p], nil
			continue
		case p == mapKeyPart:
			p = keyPart
		case p == keyPart && !t.Keyed():
			p = valuePart
		}
		d.rest, d.key = e[p], p == keyPart
		cells[i] = d.decode(c.l)
		e[p] = d.rest
	}
	if d.err == nil && len(e[keyPart])+len(e[valuePart]) > 0 {
		d.err = fmt.Errorf("%w: it has bytes that its schema does not describe", codec.ErrMalformed)
	}
	for i, c := range t.columns {
		if c.derive != nil && d.err == nil {
			cells[i] = c.derive(cells[c.source])
			if f := t.leaves[c.l]; f != nil && f.note(c.l, cells[i]) {
				d.changed = true
			}
		}
	}
	return d.err
}

// scan reads the entries of one table.
type scan struct {
	*state
	movers  []map[uint64]codec.Mover
	older   []uint32
	isOlder bool     // the table holds the values of one older schema
	times   string   // as Table.Times
	nulls   []string // as Table.Nulls
	windows uint64   // as Table.Windows

	value, time []byte
}

// entries calls f for each entry of the table, including expired ones.
func (sc *scan) entries(ctx context.Context, f func(entry) error) error {
	if sc.Keyed() {
		s := sc.Op.Scan(ctx, snapshot.Query{States: []*snapshot.State{&sc.State}})
		err := s.Each(func(e *snapshot.Entry) error { return sc.visit(e, f) })
		if s.Err() != nil {
			err = fmt.Errorf("subtask %d: %w", s.Entry.Subtask, snapshot.MarkDamage(err))
		}
		return err
	}
	last, index := -1, 0
	for subtask, value := range sc.Op.Entries(sc.Name) {
		if subtask != last && last >= 0 && sc.Kind == metapb.StateKind_STATE_KIND_BROADCAST {
			break // a restore takes the entries of the first subtask
		} else if subtask != last {
			last, index = subtask, 0
		}
		if err := f(entry{valuePart: value, subtaskPart: appendInt64(nil, int64(subtask)), indexPart: appendInt64(nil, int64(index))}); err != nil {
			return err
		}
		index++
	}
	return nil
}

// appendInt64 appends i in the encoding of values.
func appendInt64(dst []byte, i int64) []byte { return binary.LittleEndian.AppendUint64(dst, uint64(i)) }

// visit converts an entry and passes it to f, unless it belongs to another table of the
// same state.
func (sc *scan) visit(e *snapshot.Entry, f func(entry) error) (err error) {
	head, payload, inTable := e.Head, e.Payload, true
	if head.Kind != uint8(sc.Kind) || head.Compressed {
		err = codec.ErrMalformed
	} else if !e.Key.Timer {
		payload, inTable, err = sc.convert(e)
	}
	if errors.Is(err, ErrRefused) || err == nil && !inTable {
		return err
	} else if err != nil {
		return fmt.Errorf("the entry with the key %.64x: %w: %w", e.Key.User, snapshot.ErrDamaged, err)
	}
	switch sc.time = sc.time[:0]; {
	case e.Key.Timer:
		sc.time = appendInt64(sc.time, e.Key.Time)
	case sc.times == someTimes && head.HasTime:
		sc.time = appendInt64(append(sc.time, 1), head.Time)
	case sc.times == someTimes:
		sc.time = append(sc.time, 0)
	case head.HasTime != (sc.times == allTimes):
		return errTimes
	default:
		sc.time = appendInt64(sc.time, head.Time)
	}
	return f(entry{keyPart: e.Key.User, valuePart: payload, timePart: sc.time})
}

// convert converts a payload to the schema of the table. inTable is false if the entry belongs to
// another table of the same state.
func (sc *scan) convert(e *snapshot.Entry) (_ []byte, inTable bool, err error) {
	if sc.value = sc.value[:0]; sc.Kind == metapb.StateKind_STATE_KIND_LIST {
		sc.value = binary.AppendUvarint(sc.value, uint64(e.Count))
	}
	for _, p := range e.Pieces {
		move, convertible := sc.movers[e.Subtask][p.Schema]
		switch {
		case !convertible && !slices.Contains(sc.older, uint32(p.Schema)):
			return nil, false, fmt.Errorf("it names schema %d, which is not listed", p.Schema)
		case !convertible && e.Head.Pieces:
			return nil, false, refuse("a list has new elements after some of an older version, which only the program can convert: " +
				"let the job read its lists and set them again, or choose other states with --operator and --state")
		case !convertible || sc.isOlder:
			return e.Payload, sc.isOlder && !convertible && p.Schema == uint64(sc.Ordinal), nil
		case move == nil:
			sc.value = append(sc.value, p.Elements...)
			continue
		case p.Count > uint64(max(len(p.Elements), maxNothings)):
			return nil, false, codec.ErrMalformed
		}
		for n := 0; p.Count > 0; p.Count, p.Elements = p.Count-1, p.Elements[n:] {
			if sc.value, n, err = move(sc.value, p.Elements); err != nil {
				return nil, false, err
			}
		}
		if len(p.Elements) > 0 {
			return nil, false, codec.ErrMalformed
		}
	}
	return sc.value, true, nil
}
