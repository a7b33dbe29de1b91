package sqltable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/connectors/internal/exact"
	"github.com/weirstream/weir/connectors/internal/rowtype"
	"github.com/weirstream/weir/operator"
)

// columns are the columns of a table that have a field in a struct.
type columns struct {
	names  []string
	fields []int
}

// columnsOf returns the columns for the fields of t; see rowtype.Columns.
func columnsOf(t reflect.Type) (c columns, err error) {
	c.names, c.fields, err = rowtype.Columns(t)
	return c, err
}

// different returns an error if a name occurs twice.
func different(names []string) error { return rowtype.Different(names) }

// values appends the values of the struct row.
func (c *columns) values(dst []any, row reflect.Value) []any {
	for _, f := range c.fields {
		dst = append(dst, row.Field(f).Interface())
	}
	return dst
}

// in returns the fields of the struct row.
func (c *columns) in(row reflect.Value) (fields []reflect.Value) {
	for _, f := range c.fields {
		fields = append(fields, row.Field(f))
	}
	return fields
}

// targets appends pointers to the fields of the struct row.
func (c *columns) targets(dst []any, row reflect.Value) []any {
	for _, f := range c.fields {
		dst = append(dst, row.Field(f).Addr().Interface())
	}
	return dst
}

// scanRow reads the current row into targets.
func scanRow(d dialect.Dialect, rows *sql.Rows, targets []any) error {
	to := targets
	for i, t := range targets {
		t = withIntervals(d, t)
		if _, ok := t.(duration); ok {
			if &to[0] == &targets[0] {
				to = slices.Clone(targets)
			}
			to[i] = t
		}
	}
	return rows.Scan(to...)
}

// watch returns the argument of scanWatched for the struct row. types are those of the columns.
func (c *columns) watch(d dialect.Dialect, row reflect.Type, types []*sql.ColumnType, warn func(string)) (watched []exact.Target) {
	if _, unknown := d.(unknownDialect); unknown {
		return nil
	}
	for i, name := range c.names {
		watched = append(watched, exact.Target{Watch: exact.NewWatch(name, types[i].DatabaseTypeName(), row.Field(c.fields[i]).Type, warn)})
	}
	return watched
}

// scanWatched is like scanRow, and checks the last targets with those of watched that have a Watch.
// It leaves the targets as they were, so that scanError finds the types of the fields.
func scanWatched(d dialect.Dialect, rows *sql.Rows, targets []any, watched []exact.Target) error {
	last := targets[len(targets)-len(watched):]
	for i := range watched {
		if w := &watched[i]; w.Watch != nil {
			w.To = withIntervals(d, last[i])
			w.Field = reflect.ValueOf(last[i]).Elem()
			last[i] = w
		}
	}
	err := scanRow(d, rows, targets)
	for i := range watched {
		if w := &watched[i]; w.Watch != nil {
			last[i] = w.Field.Addr().Interface() // not w.To, which may wrap the pointer
		}
	}
	return err
}

// withIntervals returns a duration for a target that needs one, and other targets as they are.
func withIntervals(d dialect.Dialect, target any) any {
	switch target.(type) {
	case *time.Duration, **time.Duration, *sql.Null[time.Duration]:
		return duration{d, target}
	}
	return target
}

// supported returns an error if the struct t has a field that no column of the database can hold.
// own is the interface with which a type converts itself.
func (c *columns) supported(db Database, t, own reflect.Type) error {
	for i, index := range c.fields {
		f := t.Field(index)
		if !convertible(f.Type, own, dialectOf(db).Composites()) {
			return fmt.Errorf("field %s of %v has the type %v, which column %s can't have in this database; "+
				"let the type implement %v, or leave the field out with the tag sql:\"-\"", f.Name, t, f.Type, c.names[i], own)
		}
	}
	return nil
}

func convertible(t, own reflect.Type, composites bool) bool {
	if t.Implements(own) || own == scannerType && reflect.PointerTo(t).Implements(own) {
		return true
	}
	switch t.Kind() {
	case reflect.Pointer:
		return t.Name() != "" || convertible(t.Elem(), own, composites) // a named one may be recursive
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return composites && reflect.PointerTo(t).NumMethod() > 0 // it may convert itself to JSON
	case reflect.Slice, reflect.Array:
		return composites || t.Elem().Kind() == reflect.Uint8
	case reflect.Map, reflect.Struct:
		return composites || t.ConvertibleTo(timeType)
	}
	return true
}

// scanError returns the error for a row that could not be stored in its targets. It is fatal unless
// the query was cancelled, because a restart would read the same row.
func scanError(ctx context.Context, d dialect.Dialect, rows *sql.Rows, targets []any, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return operator.Fatal(fmt.Errorf("%w; %s", err, adviseMisfit(d, rows, targets)))
}

// adviseMisfit reads the current row again, to find the first target that refuses its value.
func adviseMisfit(d dialect.Dialect, rows *sql.Rows, targets []any) string {
	to := slices.Repeat([]any{new(any)}, len(targets))
	for i, target := range targets {
		if to[i] = target; scanRow(d, rows, to) == nil {
			continue
		}
		var text []byte
		if to[i] = &text; rows.Scan(to...) == nil {
			return exact.AdviseMisfit(reflect.TypeOf(target).Elem(), text)
		}
		break
	}
	return exact.Misfit
}

// size returns the approximate size of a value, or of the value that a pointer refers to, in bytes:
// the length of texts, and 8 for everything else.
func size(v any) int {
	switch v := v.(type) {
	case string:
		return len(v)
	case []byte:
		return len(v)
	case *string:
		if v != nil {
			return len(*v)
		}
	case *[]byte:
		if v != nil {
			return len(*v)
		}
	}
	return 8
}

var errNoTable = errors.New("the name of the table is empty")
