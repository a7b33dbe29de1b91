package codec

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/layout"
)

// History returns the schema of values that were written with writer and have not been rewritten
// by the programs with the later schemas, oldest first. Codec.From, Compatible, Dropped and Show
// accept it as the schema of stored values, and replay each program's changes of fields. The
// result is that of a value which each program has read and written. The exception is a new
// version of a registered type: the functions of earlier programs are not available, so the
// reader's own Up or Old converts the stored version directly.
//
// writer may be a history itself. A history is not stored, and Parse does not decode it.
func History(writer Schema, later ...Schema) Schema {
	if len(later) == 0 {
		return writer
	}
	h := []byte{FormatVersion, historySchema}
	for _, s := range slices.Concat(writer.history(), later) {
		h = append(binary.AppendUvarint(h, uint64(len(s))), s...)
	}
	return h
}

// From is Codec.From for a reader of which only the schema s is known. It fails if the conversion
// needs an Up or Old. If s is that of Dated, values without a time get now, in ms since 1970.
func (s Schema) From(writer Schema, now int64) (Mover, error) {
	move, err := moverOf(writer, s, nil)
	if err != nil || move == nil {
		return nil, err
	}
	undated := func(s Schema) bool {
		info, _ := s.Parse() // moverOf has parsed it
		return !strings.HasPrefix(info.Description, layout.DatedPrefix)
	}
	if undated(s) || !slices.ContainsFunc(writer.history(), undated) {
		return move, nil
	}
	return func(dst, src []byte) ([]byte, int, error) {
		return move(binary.LittleEndian.AppendUint64(dst, uint64(now)), src)
	}, nil
}

// history returns the arguments of History. Any other schema is a history of one.
func (s Schema) history() []Schema {
	if len(s) <= 2 || s[0] != FormatVersion || s[1] != historySchema {
		return []Schema{s}
	}
	var all []Schema
	for d := (decoder{src: s, pos: 2}); d.pos < len(s); {
		n, err := d.length(1)
		if err != nil {
			return []Schema{s} // Parse reports the error
		}
		all = append(all, s[d.pos:d.pos+n])
		d.pos += n
	}
	return all
}

// replay returns the movers that apply the changes of a history, and the layout of their result.
// That is the last layout of the history, except for parts that wait for an Up or Old.
func replay(history []Schema) (l *layout.Type, steps []mover, _ error) {
	for _, s := range history {
		info, err := s.Parse()
		if err != nil {
			return nil, nil, fmt.Errorf("the stored %w", err)
		}
		next, err := parseLayout(info.Description)
		if err != nil {
			return nil, nil, fmt.Errorf("the stored schema of %s: %w", info.TypeName, err)
		}
		if l == nil {
			l = next
			eachField(l, "", func(path string, f *layout.Field) { f.Origin = path })
			continue
		}
		e := evolution{replaying: true}
		m, to, err := e.from(l, next, "")
		if err != nil {
			return nil, nil, fmt.Errorf("an earlier program's %s: %w", info.TypeName, err)
		}
		if to.Text != l.Text {
			steps = append(steps, m)
		}
		l = to
	}
	return l, steps, nil
}

// chain applies movers one after the other.
type chain struct {
	steps   []mover
	scratch [2][]byte // results of the steps before the last, in turn
	between decoder   // reads them; a local variable would be allocated for each value
}

func (m *chain) move(d *decoder, dst []byte) (_ []byte, err error) {
	last := len(m.steps) - 1
	for i, step := range m.steps[:last] {
		if m.scratch[i%2], err = step.move(d, m.scratch[i%2][:0]); err != nil {
			return dst, err
		}
		m.between = decoder{src: m.scratch[i%2]}
		d = &m.between
	}
	return m.steps[last].move(d, dst)
}

// Diverges compares two conversions of values with a History to reader: the replay, and the direct
// one that ignores the later schemas. It returns the paths of the stored fields that the two treat
// differently. lost are those of them that only the direct conversion keeps. The error is the
// reason why one of the conversions is not possible. Neither conversion reverses a rename.
func Diverges(history, reader Schema) (fields, lost []string, err error) {
	all := history.history()
	if len(all) == 1 {
		return nil, nil, nil
	}
	writer := all[0]
	replayed, _, err := convert(history, reader, nil, false)
	if err != nil {
		return nil, nil, err
	}
	direct, _, err := convert(History(writer, writer), reader, nil, false) // a history always has a result
	if err != nil {
		return nil, nil, err
	}
	a, b := destinations(replayed.result), destinations(direct.result)
	stored, _, err := replay([]Schema{writer})
	if err != nil {
		return nil, nil, err
	}
	eachField(stored, "", func(path string, _ *layout.Field) {
		if a[path] != b[path] {
			fields = append(fields, path)
		}
		if a[path] == "" && b[path] != "" {
			lost = append(lost, path)
		}
	})
	return fields, lost, nil
}

// destinations maps the paths of stored fields to their paths in l, the result of a conversion.
func destinations(l *layout.Type) map[string]string {
	to := map[string]string{}
	eachField(l, "", func(path string, f *layout.Field) { to[f.Origin] = path })
	return to
}

// eachField calls visit for the fields of all structs in l. path is the place of l.
func eachField(l *layout.Type, path string, visit func(path string, f *layout.Field)) {
	if l.Elem != nil {
		eachField(l.Elem, path, visit)
	}
	if l.Kind != layout.Struct {
		return
	}
	for i := range l.Fields {
		f := &l.Fields[i]
		visit(dot(path, f.Name), f)
		eachField(f.Type, dot(path, f.Name), visit)
	}
}
