package tables

import (
	"errors"
	"fmt"
	"io"
	"math/big"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weirstream/weir/internal/base/parquetcheck"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// parquetMagic is the beginning of a Parquet file.
const parquetMagic = "PAR1"

// assembler rebuilds the nested values of one node of a Parquet schema from its leaf columns. It
// depends only on the file's schema, not on the state that is imported.
type assembler struct {
	*parquet.Column
	parts []*assembler
	names *dynamic.Names // nil for a leaf, and for a group that only wraps a list or its element

	// For a leaf:
	convert func(parquet.Value) any
	cursor  parquetcheck.Cursor
	err     error // io.EOF after the last page

	leaves []*assembler // the leaves below this node, or the node itself if it is a leaf
}

func newAssembler(c *parquet.Column, inList bool) *assembler {
	a := &assembler{Column: c}
	if c.Leaf() {
		a.convert, a.leaves = converter(c.Type()), []*assembler{a}
		a.cursor.Column = c.Index()
		return a
	}
	// Legacy writers have no group around a list's element: they repeat the element itself, under
	// one of these names.
	wrapsElement := inList && len(c.Columns()) == 1 && c.Name() != "array" && !strings.HasSuffix(c.Name(), "_tuple")
	wrapsList := c.Depth() > 0 && !wrapsElement && len(c.Columns()) == 1 && c.Columns()[0].Repeated()
	names := &dynamic.Names{Type: "a struct"}
	for _, child := range c.Columns() {
		p := newAssembler(child, wrapsList)
		a.parts, a.leaves, names.Fields = append(a.parts, p), append(a.leaves, p.leaves...), append(names.Fields, child.Name())
	}
	if !wrapsElement && !wrapsList {
		a.names = names
	}
	return a
}

// peek returns the next value of a leaf, or nil at the end of the row group and after an error.
func (a *assembler) peek() *parquet.Value {
	if a.err != nil {
		return nil
	}
	v, err := a.cursor.Peek()
	if err != nil {
		a.err = err
	}
	return v
}

// next returns the next value of a leaf. After an error it is null.
func (a *assembler) next() parquet.Value {
	if v := a.peek(); v != nil {
		a.cursor.Skip()
		return *v
	}
	if a.err == io.EOF {
		a.err = errors.New("it has fewer rows than its row group")
	}
	return parquet.Value{}
}

// failure returns the first error of a leaf.
func (a *assembler) failure() error {
	for _, l := range a.leaves {
		if l.err != nil && l.err != io.EOF {
			return fmt.Errorf("column %q: %w", strings.Join(l.Path(), "."), l.err)
		}
	}
	return nil
}

// field returns the next value, which may be null or repeated. A map is a list of pairs.
func (a *assembler) field() any {
	first := a.leaves[0]
	if v := first.peek(); !a.Required() && v != nil && v.DefinitionLevel() < a.MaxDefinitionLevel() {
		for _, l := range a.leaves {
			l.next()
		}
		if a.Repeated() {
			return []any{}
		}
		return nil
	}
	if !a.Repeated() {
		return a.present()
	}
	all := []any{a.present()}
	for v := first.peek(); v != nil && v.RepetitionLevel() >= a.MaxRepetitionLevel(); v = first.peek() {
		all = append(all, a.present())
	}
	return all
}

func (a *assembler) present() any {
	if a.convert != nil {
		v := a.next()
		if !v.IsNull() {
			return a.convert(v)
		} else if a.err == nil || a.err == io.EOF {
			a.err = errors.New("it has a null that the columns beside it lack")
		}
		return nil
	} else if a.names == nil {
		return a.parts[0].field()
	}
	s := dynamic.Struct{Names: a.names, Values: make([]any, len(a.parts))}
	for i, p := range a.parts {
		s.Values[i] = p.field()
	}
	return s
}

// converter returns the function that copies a value of type t out of its page.
func converter(t parquet.Type) func(parquet.Value) any {
	var logical format.LogicalTypeValue
	if l := t.LogicalType(); l != nil {
		logical = l.Value
	}
	switch l := logical.(type) {
	case nil:
		return physical
	case *format.StringType, *format.EnumType, *format.JsonType:
		return func(v parquet.Value) any { return string(v.ByteArray()) }
	case *format.UUIDType:
		return func(v parquet.Value) any { return dynamic.UUID(v.ByteArray()) }
	case *format.IntType:
		if l.IsSigned {
			return physical
		} else if t.Kind() == parquet.Int32 {
			return func(v parquet.Value) any { return uint64(v.Uint32()) }
		}
		return func(v parquet.Value) any { return v.Uint64() }
	case *format.DecimalType:
		return func(v parquet.Value) any { return dynamic.Decimal{Unscaled: unscaled(v), Scale: l.Scale} }
	case *format.DateType:
		return func(v parquet.Value) any { return stamp{time.Unix(int64(v.Int32())*86400, 0).UTC(), 0} }
	case *format.TimestampType:
		zone := time.UTC
		if l.IsAdjustedToUTC {
			zone = zonedColumn
		}
		switch l.Unit.Value.(type) {
		case *format.MilliSeconds:
			return func(v parquet.Value) any { return finite(v, stamp{time.UnixMilli(v.Int64()).In(zone), 3}) }
		case *format.MicroSeconds:
			return func(v parquet.Value) any { return finite(v, stamp{time.UnixMicro(v.Int64()).In(zone), 6}) }
		case *format.NanoSeconds:
			return func(v parquet.Value) any { return finite(v, stamp{time.Unix(0, v.Int64()).In(zone), 9}) }
		}
	}
	unknown := dynamic.Raw{Reason: fmt.Errorf("the type %v can't be imported: cast it to a number or to text", t)}
	return func(parquet.Value) any { return unknown }
}

// finite returns s, or a dynamic.Raw with an error if v is one of DuckDB's infinite timestamps.
func finite(v parquet.Value, s stamp) any {
	if i := v.Int64(); i == 1<<63-1 || i <= -(1<<63-1) {
		return dynamic.Raw{Reason: errors.New("the time is infinite")}
	}
	return s
}

// julian1970 is the Julian day of 1 January 1970. The times of the type INT96 count such days.
const julian1970 = 2440588

func physical(v parquet.Value) any {
	switch v.Kind() {
	case parquet.Boolean:
		return v.Boolean()
	case parquet.Int32:
		return int64(v.Int32())
	case parquet.Int64:
		return v.Int64()
	case parquet.Int96:
		i := v.Int96()
		return stamp{time.Unix((int64(i[2])-julian1970)*86400, int64(i[1])<<32|int64(i[0])).UTC(), 9}
	case parquet.Float:
		return v.Float()
	case parquet.Double:
		return v.Double()
	}
	return append([]byte{}, v.ByteArray()...)
}

// unscaled returns the digits of a decimal: an integer, or bytes in two's complement.
func unscaled(v parquet.Value) *big.Int {
	if i, ok := physical(v).(int64); ok {
		return big.NewInt(i)
	}
	b := v.ByteArray()
	i := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		i.Sub(i, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return i
}

// guarded calls f, and converts an error or a panic to ErrRefused. The Parquet library panics on
// some damaged files.
func guarded(f func() error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%v", reason)
		}
		if err != nil {
			err = refuse("it can't be read as Parquet: %.300v", err)
		}
	}()
	return f()
}

// readParquet calls onColumns once with the column names, and then f for each row.
func readParquet(r io.ReaderAt, size int64, onColumns func(*dynamic.Names) error, f func(row int64, cells dynamic.Struct) error) error {
	var root *assembler
	var groups []parquet.RowGroup
	if err := guarded(func() error {
		file, err := parquet.OpenFile(r, size, parquet.SkipBloomFilters(true), parquet.SkipPageIndex(true), parquet.ReadBufferSize(64<<10))
		if err != nil {
			return err
		}
		if root, groups = newAssembler(file.Root(), false), file.RowGroups(); root.names == nil {
			return errors.New("it has no columns")
		}
		return parquetcheck.Columns(file, file.Schema())
	}); err != nil {
		return err
	}
	if err := onColumns(root.names); err != nil {
		return err
	}
	row := int64(0)
	for _, g := range groups {
		if err := root.readGroup(g, func(cells dynamic.Struct) error { row++; return f(row, cells) }); err != nil {
			return err
		}
	}
	return nil
}

func (a *assembler) readGroup(g parquet.RowGroup, f func(dynamic.Struct) error) error {
	defer func() {
		for _, l := range a.leaves {
			l.cursor.Close()
		}
	}()
	err := guarded(func() error {
		for _, l := range a.leaves {
			l.err = l.cursor.Open(g, 0)
		}
		return a.failure()
	})
	if err != nil {
		return err
	}
	for n := g.NumRows(); n > 0; n-- {
		var cells dynamic.Struct
		if err := guarded(func() error { cells = a.present().(dynamic.Struct); return a.failure() }); err != nil {
			return err
		}
		if err := f(cells); err != nil {
			return err
		}
	}
	return guarded(func() error {
		for i, l := range a.leaves {
			if g.ColumnChunks()[i].NumValues() != 0 && l.peek() != nil {
				l.err = errors.New("it has more rows than its row group")
			}
		}
		return a.failure()
	})
}
