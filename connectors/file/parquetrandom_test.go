//go:build servers

package file

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/servers"
)

// randomType is a Go type, and its description for testdata/structs.py.
type randomType struct {
	typ     reflect.Type
	options string // for the tag of a field
	spec    []any
}

// randomLeaves has the types with options last, because only fields get them.
var randomLeaves = []randomType{
	{reflect.TypeFor[string](), "", []any{"string"}}, {reflect.TypeFor[int32](), "", []any{"int32"}},
	{reflect.TypeFor[int](), "", []any{"int64"}}, {reflect.TypeFor[uint16](), "", []any{"uint16"}},
	{reflect.TypeFor[bool](), "", []any{"bool"}}, {reflect.TypeFor[int8](), "", []any{"int8"}},
	{reflect.TypeFor[uint32](), "", []any{"uint32"}}, {reflect.TypeFor[uint64](), "", []any{"uint64"}},
	{reflect.TypeFor[float32](), "", []any{"float32"}}, {reflect.TypeFor[float64](), "", []any{"float64"}},
	{reflect.TypeFor[[]byte](), "", []any{"binary"}}, {reflect.TypeFor[[3]byte](), "", []any{"fixed"}},
	{timeType, "", []any{"timestamp", "ns"}}, {durationType, "", []any{"duration"}},
	{timeType, ",timestamp(millisecond)", []any{"timestamp", "ms"}}, {timeType, ",timestamp(microsecond)", []any{"timestamp", "us"}},
	{timeType, ",date", []any{"date32"}}, {reflect.TypeFor[int64](), ",decimal(2:18)", []any{"decimal"}},
	{reflect.TypeFor[string](), ",dict", []any{"string"}},
}

func newRandomType(rnd *rand.Rand, depth int, isField bool) (r randomType) {
	switch kind := rnd.IntN(6); {
	case depth == 0 || kind > 2:
		for r = randomLeaves[rnd.IntN(len(randomLeaves))]; r.options != "" && !isField; {
			r = randomLeaves[rnd.IntN(len(randomLeaves))]
		}
	case kind == 0:
		r = randomStruct(rnd, depth-1, 1+rnd.IntN(3))
	case kind == 1:
		item := newRandomType(rnd, depth-1, false)
		r = randomType{typ: reflect.SliceOf(item.typ), spec: []any{"list", item.spec}}
		// DuckDB takes a repeated group with one field for a list of that field.
		single := item.typ.Kind() == reflect.Struct && item.typ.NumField() == 1
		if isField && (item.typ.Kind() == reflect.Pointer || single || rnd.IntN(2) == 0) {
			r.options = ",list"
		}
	default:
		key, item := randomLeaves[rnd.IntN(4)], newRandomType(rnd, depth-1, false)
		r = randomType{typ: reflect.MapOf(key.typ, item.typ), spec: []any{"map", key.spec, item.spec}}
	}
	if rnd.IntN(3) == 0 {
		r.typ = reflect.PointerTo(r.typ)
	}
	return r
}

func randomStruct(rnd *rand.Rand, depth, n int) randomType {
	fields, spec := []reflect.StructField{}, []any{"struct"}
	for i := range n {
		f, name := newRandomType(rnd, depth, true), fmt.Sprint("f", n-i)
		fields = append(fields, reflect.StructField{Name: strings.ToUpper(name), Type: f.typ, Tag: parquetTag(name + f.options)})
		spec = append(spec, []any{name, f.spec})
	}
	return randomType{typ: reflect.StructOf(fields), spec: spec}
}

// withLists returns t with the tag list for all slices, because other programs write only LISTs.
func withLists(t reflect.Type) reflect.Type {
	switch t.Kind() {
	case reflect.Pointer:
		return reflect.PointerTo(withLists(t.Elem()))
	case reflect.Slice:
		return reflect.SliceOf(withLists(t.Elem()))
	case reflect.Map:
		return reflect.MapOf(t.Key(), withLists(t.Elem()))
	}
	if t.Kind() != reflect.Struct || t == timeType {
		return t
	}
	fields := slices.Collect(t.Fields())
	for i, f := range fields {
		if fields[i].Type = withLists(f.Type); f.Type.Kind() == reflect.Slice && !isBytesKind(f.Type) {
			fields[i].Tag = parquetTag(strings.ToLower(f.Name) + ",list")
		}
	}
	return reflect.StructOf(fields)
}

// setRandom sets v, which has a tag, to a random value.
func setRandom(rnd *rand.Rand, v reflect.Value, tag string) {
	switch t := v.Type(); {
	case t == timeType && strings.Contains(tag, "date"):
		v.Set(reflect.ValueOf(time.Unix((rnd.Int64N(80_000)-40_000)*24*60*60, 0)))
	case t == timeType:
		v.Set(reflect.ValueOf(time.UnixMilli(rnd.Int64N(1<<43) - 1<<42)))
	case t == durationType:
		v.SetInt((rnd.Int64N(1<<30) - 1<<29) * int64(time.Second))
	case strings.Contains(tag, "decimal") && v.CanInt():
		v.SetInt(rnd.Int64N(2e18-1) - (1e18 - 1))
	case v.CanInt():
		v.SetInt(int64(rnd.Uint64()) >> (rnd.IntN(2) * 60))
	case v.CanUint():
		v.SetUint(rnd.Uint64() >> (rnd.IntN(2) * 60))
	case v.CanFloat():
		v.SetFloat(rnd.NormFloat64() * 1e6)
	case t.Kind() == reflect.Bool:
		v.SetBool(rnd.IntN(2) == 0)
	case t.Kind() == reflect.String:
		v.SetString(strings.Repeat([]string{"a", "São Paulo", "\x00", "😀\n"}[rnd.IntN(4)], rnd.IntN(4)))
	case t.Kind() == reflect.Pointer && rnd.IntN(3) > 0:
		v.Set(reflect.New(t.Elem()))
		setRandom(rnd, v.Elem(), tag)
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			setRandom(rnd, v.Field(i), t.Field(i).Tag.Get("parquet"))
		}
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		if n := rnd.IntN(4); t.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(t, n, n))
		}
		for i := range v.Len() {
			setRandom(rnd, v.Index(i), "")
		}
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range rnd.IntN(4) {
			key, item := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
			setRandom(rnd, key, "")
			setRandom(rnd, item, "")
			v.SetMapIndex(key, item)
		}
	}
}

// described returns v as testdata/structs.py expects it in JSON.
func described(v reflect.Value) any {
	all := []any{}
	switch t := v.Type(); {
	case t == timeType:
		return v.Interface().(time.Time).UnixMilli()
	case t == durationType:
		return time.Duration(v.Int()).Seconds()
	case v.CanFloat():
		return v.Float()
	case t.Kind() == reflect.Pointer && v.IsNil():
		return nil
	case t.Kind() == reflect.Pointer:
		return described(v.Elem())
	case t.Kind() == reflect.Array, t == reflect.TypeFor[[]byte]():
		b := make([]byte, v.Len())
		reflect.Copy(reflect.ValueOf(b), v)
		return hex.EncodeToString(b)
	case t.Kind() == reflect.Struct:
		for i := range v.NumField() {
			all = append(all, described(v.Field(i)))
		}
	case t.Kind() == reflect.Slice:
		for i := range v.Len() {
			all = append(all, described(v.Index(i)))
		}
	case t.Kind() == reflect.Map:
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int {
			if a.Kind() == reflect.String {
				return strings.Compare(a.String(), b.String())
			}
			return cmp.Compare(a.Convert(reflect.TypeFor[int64]()).Int(), b.Convert(reflect.TypeFor[int64]()).Int())
		})
		for _, key := range keys {
			all = append(all, []any{key.Interface(), described(v.MapIndex(key))})
		}
	default:
		return v.Interface()
	}
	return all
}

// writeValues writes a slice of rows to a file at path, as ParquetSink does.
func writeValues(t *testing.T, path string, rows reflect.Value) {
	t.Helper()
	template, err := newRowWriter(rows.Type().Elem(), valueConfig{})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	sink := oneWriter(t, ParquetSink[sale](dir)).(*parquetWriter[sale])
	w := template.to(sink.files)
	for i := range rows.Len() {
		if err := w.writeRow(rows.Index(i).Addr().UnsafePointer()); err != nil {
			t.Fatal(err)
		}
	}
	finish(t, sink)
	if err := os.Rename(filepath.Join(dir, visibleNames(t, dir)[0]), path); err != nil {
		t.Fatal(err)
	}
}

// TestRandomStructs: pyarrow and DuckDB read the values that the sink has written, and the source
// reads those that they have written.
func TestRandomStructs(t *testing.T) {
	t.Parallel()
	const seeds, rows = 40, 100
	dir, all := t.TempDir(), []reflect.Value{}
	var sql strings.Builder
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(uint64(seed), 0))
		row := randomStruct(rnd, 3, 5)
		values := reflect.MakeSlice(reflect.SliceOf(row.typ), rows, rows)
		for i := range rows {
			setRandom(rnd, values.Index(i), "")
		}
		text, err := json.Marshal([]any{row.spec, described(values)})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, values)
		write(t, filepath.Join(dir, fmt.Sprint(seed, ".json")), text)
		writeValues(t, filepath.Join(dir, fmt.Sprint(seed, ".weir.parquet")), values)
		fmt.Fprintf(&sql, "select 'seed %d', * from (from '%[1]d.arrow.parquet' except all from '%[1]d.weir.parquet') limit 1;\n", seed)
		fmt.Fprintf(&sql, "copy (from '%d.weir.parquet') to '%[1]d.duck.parquet';\n", seed)
	}
	if out, err := servers.Pyarrow(t, "testdata/structs.py", dir).CombinedOutput(); err != nil {
		t.Fatalf("pyarrow: %v: %s", err, out)
	}
	duck := exec.Command(servers.DuckDB(t), "-bail", "-csv", "-noheader", "-cmd", "set autoinstall_known_extensions = false; set threads = 1")
	duck.Dir, duck.Stdin = dir, strings.NewReader(sql.String())
	if out, err := duck.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("DuckDB has failed, or reads other rows than from pyarrow's file: %v: %s", err, out)
	}
	for seed, values := range all {
		for _, writer := range []string{"weir", "arrow", "units", "duck"} {
			file, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(seed, ".", writer, ".parquet")))
			if err != nil {
				t.Fatal(err)
			}
			got, err := readValues(withLists(values.Type().Elem()), file, true)
			if err != nil || got.Len() != rows {
				t.Fatalf("seed %d, %s: %d rows of %v: %v", seed, writer, got.Len(), values.Type().Elem(), err)
			}
			for i := range rows {
				if got, want := described(got.Index(i)), described(values.Index(i)); !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d, %s, row %d of %v:\n%v, want\n%v", seed, writer, i, values.Type().Elem(), got, want)
				}
			}
		}
	}
}
