package sqltable

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/weirstream/weir/stream"
)

// keyMapping maps the key of a change to columns.
type keyMapping struct {
	names []string
	paths [][]int // the indexes of the nested fields that lead to each column's value
	types []reflect.Type
}

// values appends the values of the key's columns.
func (k *keyMapping) values(dst []any, key reflect.Value) []any {
	for _, path := range k.paths {
		dst = append(dst, fieldAt(key, path).Interface())
	}
	return dst
}

// in returns the fields of key that have a column.
func (k *keyMapping) in(key reflect.Value) (fields []reflect.Value) {
	for _, path := range k.paths {
		fields = append(fields, fieldAt(key, path))
	}
	return fields
}

func fieldAt(v reflect.Value, path []int) reflect.Value {
	for _, i := range path {
		v = v.Field(i)
	}
	return v
}

// keyColumns maps the key t to the columns that the program has named with the function namer.
func keyColumns(db Database, t reflect.Type, namer string, named []string) (k keyMapping, err error) {
	if len(named) == 0 {
		return k, errors.New(`changes need the columns of their key: add the option sqltable.Upsert("id"), with the table's primary key`)
	}
	if err := k.add(t, nil); err != nil {
		return keyMapping{}, err
	}
	switch {
	case isPair(t):
		err = k.namePair(t, namer, named)
	case isSingleValue(t) && len(named) > 1:
		err = fmt.Errorf("%s names %d columns, and the key is one %v: make the key a struct with a field for each", namer, len(named), t)
	case isSingleValue(t):
		k.names = named
	case len(k.names) != t.NumField() || !sameNames(k.names, named):
		err = fmt.Errorf("the key %v has %d fields and the columns %s, and %s names %s: each field must be one of the named columns, "+
			"or different keys would share a row", t, t.NumField(), strings.Join(k.names, ", "), namer, strings.Join(named, ", "))
	}
	if err != nil {
		return keyMapping{}, err
	}
	for i, t := range k.types {
		inexact := []reflect.Kind{reflect.Float32, reflect.Float64, reflect.Pointer, reflect.Interface}
		if slices.Contains(inexact, t.Kind()) || !convertible(t, valuerType, dialectOf(db).Composites()) {
			return k, fmt.Errorf("a delete can't find its row by a %v in column %s: use an integer, a string, a time or a driver.Valuer in the key", t, k.names[i])
		}
	}
	return k, nil
}

// add adds the columns of t, which is the part of the key at path. A single value has no name yet.
func (k *keyMapping) add(t reflect.Type, path []int) error {
	field := func(i int) []int { return append(slices.Clip(path), i) }
	switch {
	case isPair(t):
		return errors.Join(k.add(t.Field(0).Type, field(0)), k.add(t.Field(1).Type, field(1)))
	case isSingleValue(t):
		k.names, k.paths, k.types = append(k.names, ""), append(k.paths, path), append(k.types, t)
		return nil
	}
	c, err := columnsOf(t)
	if err == nil && len(path) > 0 && len(c.fields) != t.NumField() {
		err = fmt.Errorf("each field of %v in the key needs a column, or different keys would share a row", t)
	}
	k.names = append(k.names, c.names...)
	for _, i := range c.fields {
		k.paths, k.types = append(k.paths, field(i)), append(k.types, t.Field(i).Type)
	}
	return err
}

// namePair gives the values of a Pair the named columns, in their order. Both keys may have a field of the
// same name, so those names only serve to detect a wrong order.
func (k *keyMapping) namePair(t reflect.Type, namer string, named []string) error {
	own := make([]string, len(k.names))
	misplaced := ""
	for i, name := range k.names {
		own[i] = cmp.Or(name, "one "+k.types[i].String())
		if at := slices.Index(named, name); at >= 0 && at < len(k.names) && k.names[at] != name {
			misplaced = fmt.Sprintf("; column %s is not at the place of the field with that name, so move it, or rename the column if that is meant", name)
		}
	}
	if len(named) != len(own) || misplaced != "" {
		return fmt.Errorf("%s names %s, and the key %v has %s: name a column for each of these, in this order%s",
			namer, strings.Join(named, ", "), t, strings.Join(own, ", "), misplaced)
	}
	if err := different(named); err != nil {
		return fmt.Errorf("%w in %s: each value of the key %v needs a column of its own, even if two are always equal", err, namer, t)
	}
	k.names = named
	return nil
}

func isPair(t reflect.Type) bool {
	return t.PkgPath() == reflect.TypeFor[stream.Pair[int, int]]().PkgPath() && strings.HasPrefix(t.Name(), "Pair[")
}

func isSingleValue(t reflect.Type) bool {
	return t.Kind() != reflect.Struct || t.ConvertibleTo(timeType) || t.Implements(valuerType)
}

func sameNames(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
