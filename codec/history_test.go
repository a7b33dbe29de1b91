package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/layout"
)

// modelType is a type of the model: an integer, a string, a slice, a pointer or a struct. Its values
// are int64, string, []any (also for a pointer, with at most one element) and map[string]any.
type modelType struct {
	kind   layout.Kind
	size   int
	elem   *modelType
	fields []modelField
}

type modelField struct {
	name, was string
	typ       *modelType
}

func (m *modelType) String() string {
	switch m.kind {
	case layout.Int:
		return fmt.Sprint("int", 8*m.size)
	case layout.String:
		return "string"
	case layout.Slice:
		return "[]" + m.elem.String()
	case layout.Pointer:
		return "*" + m.elem.String()
	}
	var fields []string
	for _, f := range m.fields {
		if f.was != "" {
			f.name += "<" + f.was + ">"
		}
		fields = append(fields, f.name+" "+f.typ.String())
	}
	return "struct{" + strings.Join(fields, ";") + "}"
}

func (m *modelType) field(name string) int {
	return slices.IndexFunc(m.fields, func(f modelField) bool { return f.name == name })
}

// randomName returns one of few names, so that they come back with other meanings.
func randomName(r *rand.Rand) string { return string(rune('A' + r.IntN(4))) }

func randomType(r *rand.Rand, depth int) *modelType {
	switch n := r.IntN(6); {
	case n == 0:
		return &modelType{kind: layout.String}
	case n < 4 || depth == 0:
		return &modelType{kind: layout.Int, size: 1 << r.IntN(2)}
	case n == 4:
		return &modelType{kind: layout.Slice, elem: randomStruct(r, depth-1)}
	}
	return randomStruct(r, depth-1)
}

func randomStruct(r *rand.Rand, depth int) *modelType {
	m := &modelType{kind: layout.Struct, fields: []modelField{{name: "ID", typ: &modelType{kind: layout.Int, size: 1}}}}
	for range 3 {
		if name := randomName(r); m.field(name) < 0 {
			m.fields = append(m.fields, modelField{name: name, typ: randomType(r, depth)})
		}
	}
	return m
}

// changed returns m as the next program may have it.
func (m *modelType) changed(r *rand.Rand) *modelType {
	c := *m
	switch m.kind {
	case layout.Int:
		if c.size < 8 && r.IntN(8) == 0 {
			c.size *= 2
		}
	case layout.Slice, layout.Pointer:
		c.elem = m.elem.changed(r)
	case layout.Struct:
		c.fields = nil
		for _, f := range m.fields {
			switch name, n := randomName(r), r.IntN(12); {
			case f.name == "ID":
			case n < 2:
				continue
			case n < 5 && m.field(name) < 0 && c.field(name) < 0:
				f.name, f.was = name, f.name
			case n == 5 && f.typ.kind != layout.Pointer:
				f.typ = &modelType{kind: layout.Pointer, elem: f.typ}
			case n == 6:
				f.was = ""
			default:
				f.typ = f.typ.changed(r)
			}
			c.fields = append(c.fields, f)
		}
		if name := randomName(r); c.field(name) < 0 {
			c.fields = slices.Insert(c.fields, r.IntN(len(c.fields)+1), modelField{name: name, typ: randomType(r, 1)})
		}
	}
	return &c
}

// value returns a random value; the zero value if r is nil.
func (m *modelType) value(r *rand.Rand) any {
	n := 0
	if r != nil {
		n = 1 + r.IntN(100)
	}
	switch m.kind {
	case layout.Int:
		return int64(n * (1 - n%2*2))
	case layout.String:
		return strings.Repeat("x", n%7)
	case layout.Slice, layout.Pointer:
		all := []any{}
		for len(all) < n%3 && (m.kind == layout.Slice || len(all) == 0) {
			all = append(all, m.elem.value(r))
		}
		return all
	}
	v := map[string]any{}
	for _, f := range m.fields {
		v[f.name] = f.typ.value(r)
	}
	return v
}

func (m *modelType) encode(dst []byte, v any) []byte {
	switch m.kind {
	case layout.Int:
		return append(dst, binary.LittleEndian.AppendUint64(nil, uint64(v.(int64)))[:m.size]...)
	case layout.String:
		return append(append(dst, byte(len(v.(string)))), v.(string)...)
	case layout.Slice, layout.Pointer:
		dst = append(dst, byte(len(v.([]any))))
		for _, e := range v.([]any) {
			dst = m.elem.encode(dst, e)
		}
		return dst
	}
	for _, f := range m.fields {
		dst = f.typ.encode(dst, v.(map[string]any)[f.name])
	}
	return dst
}

// read is the oracle: it returns v, which is of type old, as a program with the type m reads it.
func (m *modelType) read(old *modelType, v any) any {
	switch {
	case m.kind == layout.Pointer && old.kind != layout.Pointer:
		return []any{m.elem.read(old, v)}
	case m.kind == layout.Slice || m.kind == layout.Pointer:
		all := []any{}
		for _, e := range v.([]any) {
			all = append(all, m.elem.read(old.elem, e))
		}
		return all
	case m.kind != layout.Struct:
		return v
	}
	now := m.value(nil).(map[string]any)
	for _, f := range m.fields {
		i := old.field(f.name)
		if i < 0 && m.field(f.was) < 0 {
			i = old.field(f.was)
		}
		if i >= 0 {
			now[f.name] = f.typ.read(old.fields[i].typ, v.(map[string]any)[old.fields[i].name])
		}
	}
	return now
}

// related reports whether two types differ at most in pointers, sizes and fields.
func (m *modelType) related(o *modelType) bool {
	switch {
	case m.kind == layout.Pointer:
		return m.elem.related(o)
	case o.kind == layout.Pointer:
		return m.related(o.elem)
	}
	return m.kind == o.kind && (m.kind != layout.Slice || m.elem.related(o.elem))
}

// reversing returns m with tags for the renames of old that it reverses. It counts them in n.
func (m *modelType) reversing(old *modelType, n *int) *modelType {
	c := *m
	if m.elem != nil {
		if m.kind == old.kind {
			old = old.elem
		}
		c.elem = m.elem.reversing(old, n)
	}
	source := func(f modelField) int {
		if i := old.field(f.name); i >= 0 || m.field(f.was) >= 0 {
			return i
		}
		return old.field(f.was)
	}
	c.fields = slices.Clone(m.fields)
	for i, f := range m.fields {
		for at, o := range old.fields {
			read := slices.ContainsFunc(m.fields, func(f modelField) bool { return source(f) == at })
			if source(f) < 0 && !read && o.was == f.name && o.typ.related(f.typ) {
				f.was = o.name
				*n++
			}
		}
		if at := source(f); at >= 0 {
			f.typ = f.typ.reversing(old.fields[at].typ, n)
		}
		c.fields[i] = f
	}
	return &c
}

// TestHistoryModel: in random chains of programs, with rollbacks, a value that none of them has
// rewritten reads like one that each has.
func TestHistoryModel(t *testing.T) {
	diverged, reversed := 0, 0
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 0))
		types := []*modelType{randomStruct(r, 2)}
		schemas := []Schema{NewSchema("T", 0, types[0].String())}
		want := types[0].value(r)
		stored := types[0].encode(nil, want)
		for range 8 {
			last := types[len(types)-1]
			next := last.changed(r)
			if r.IntN(3) == 0 {
				next = types[r.IntN(len(types))]
			}
			reader, history := NewSchema("T", 0, next.String()), History(schemas[0], schemas[1:]...)
			step, _ := Compatible(schemas[len(schemas)-1], reader)
			move, err := moverOf(history, reader, nil)
			if (err != nil) != (step == Incompatible) {
				t.Fatalf("seed %d: %v to %v: error %v, but the last step is %v", seed, types, next, err, step)
			}
			if err != nil {
				continue
			}
			if got, want := Dropped(history, reader), Dropped(schemas[len(schemas)-1], reader); !slices.Equal(got, want) {
				t.Fatalf("seed %d: %v to %v: dropped %v, want %v", seed, types, next, got, want)
			}
			next = next.reversing(last, &reversed)
			want = next.read(last, want)
			got := moved(t, move, stored)
			if want := next.encode(nil, want); !bytes.Equal(got, want) {
				t.Fatalf("seed %d: %v to %v: got %x, want %x", seed, types, next, got, want)
			}
			if fields, _, err := Diverges(history, reader); err == nil && len(fields) > 0 {
				diverged++
			}
			types, schemas = append(types, next), append(schemas, NewSchema("T", 0, next.String()))
			shown, n, err := History(schemas[0], schemas[1:]...).Show(stored)
			if want, _, _ := reader.Show(got); err != nil || n != len(stored) || !reflect.DeepEqual(shown, want) {
				t.Fatalf("seed %d: %v: shown %v of %d bytes, %v; want %v", seed, types, shown, n, err, want)
			}
		}
	}
	if reversed < 30 {
		t.Errorf("only %d renames were reversed", reversed)
	}
	if diverged < 100 {
		t.Errorf("only %d conversions differed from the direct one", diverged)
	}
}

// moved converts the whole of b. It does so twice, because a mover reuses its buffers.
func moved(t *testing.T, move Mover, b []byte) []byte {
	t.Helper()
	if move == nil {
		return b
	}
	first, _, _ := move(nil, b)
	out, n, err := move([]byte{7}, append(slices.Clone(b), 9))
	if err != nil || n != len(b) || !bytes.Equal(out, append([]byte{7}, first...)) {
		t.Fatalf("moved %d of %d bytes to %x, before to %x: %v", n, len(b), out, first, err)
	}
	return out[1:]
}

func historyOf(descriptions ...string) Schema {
	var all []Schema
	for _, d := range descriptions {
		all = append(all, NewSchema("T", 0, d))
	}
	return History(all[0], all[1:]...)
}

// TestHistoryWithUpgrades: fields are replayed inside and around a registered type, and the reader's
// own function converts its stored version.
func TestHistoryWithUpgrades(t *testing.T) {
	type (
		v1    struct{ Cents, Limit int8 }
		v2    struct{ Text string }
		v3    struct{ From string }
		outer struct{ Now, Old *v3 }
	)
	types := &Types{}
	err := types.Add(Struct("t", 3,
		Up(1, func(v v1) v3 { return v3{fmt.Sprintf("v1 %+v", v)} }), Up(2, func(v2) v3 { return v3{"v2"} })))
	if err != nil {
		t.Fatal(err)
	}
	c, err := In[outer](types)
	if err != nil {
		t.Fatal(err)
	}
	move, err := c.From(historyOf(
		"struct{Old @t/1(struct{Limit int8})}",
		"struct{Old @t/1(struct{Cents<Limit> int8})}",
		"struct{Now<Old> @t/2(struct{Text string}<1(struct{Cents int8})>)}"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Whole(c, moved(t, move, []byte{5})); err != nil || got.Old != nil || got.Now == nil || got.Now.From != "v1 {Cents:5 Limit:0}" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestHistoryRefuses(t *testing.T) {
	const plain, up0 = "struct{N int8}", "@t/1(struct{N int8}<0(struct{N int8})>)"
	for _, c := range []struct {
		want    string
		schemas []string // the last is the reader's
	}{
		{"codec.Up(0", []string{plain, up0, "@t/1(struct{N int8})"}},
		{"codec.Up(0", []string{plain, up0, plain}},
		{"codec.Up(1", []string{"@t/1(int8)", "@t/2(int8<1(int8)>)", "@t/3(int8<2(int8)>)"}},
		{"codec.Up(1", []string{"@t/1(int8)", "@t/2(int8<1(int8)>)", "int8"}},
		{"codec.Up(1", []string{"@t/1(int8)", "*@t/2(int8)"}},
		{"is stored as int32", []string{"proto(m){1 int32;2 bool}", "proto(m){2 bool}", "proto(m){1 string;2 bool}"}},
		{"", []string{"struct{A int8;B @t/1(int8)}", "struct{A int8;B @t/2(int8<1(int8)>)}", "struct{A int8}"}},
		{"", []string{plain, "@t/1(struct{N int8})", "@t/2(int8<1(struct{N int8})>)"}},
	} {
		last := len(c.schemas) - 1
		v, why := Compatible(historyOf(c.schemas[:last]...), historyOf(c.schemas[last]))
		if (v == Incompatible) != (c.want != "") || !strings.Contains(why, c.want) {
			t.Errorf("%q: %v: %s; want %q", c.schemas, v, why, c.want)
		}
	}
}

// TestHistoryOfDates: an element keeps its time only if every program has kept it.
func TestHistoryOfDates(t *testing.T) {
	c := Dated(mustFor[int32](t), func() int64 { return 99 })
	stored := append(binary.LittleEndian.AppendUint64(nil, 42), 5)
	for between, want := range map[string]int64{"dated(int16)": 42, "int16": 99} {
		history := historyOf("dated(int8)", between)
		move, err := c.From(history)
		if err != nil {
			t.Fatal(err)
		}
		b := moved(t, move, stored)
		if v, err := Whole(c, b); v != 5 || err != nil || DateOf(b) != want {
			t.Errorf("after %s: %d of time %d, %v", between, v, DateOf(b), err)
		}
		if move, err = mustFor[int16](t).From(history); err != nil || !bytes.Equal(moved(t, move, stored), []byte{5, 0}) {
			t.Errorf("after %s, without a time: %v", between, err)
		}
	}
}

// TestSchemaFrom converts without types. Elements that had no time get the given one.
func TestSchemaFrom(t *testing.T) {
	old, dated, now := NewSchema("T", 0, "int8"), NewSchema("T", 0, "dated(int8)"), NewSchema("T", 0, "dated(int16)")
	for _, c := range []struct {
		writer       Schema
		stored, want string
	}{
		{History(old, now), "\x05", "\x07\x00\x00\x00\x00\x00\x00\x00\x05\x00"},
		{History(dated, now), "12345678\x05", "12345678\x05\x00"},
		{History(dated, old, now), "12345678\x05", "\x07\x00\x00\x00\x00\x00\x00\x00\x05\x00"},
	} {
		move, err := now.From(c.writer, 7)
		if err != nil {
			t.Fatal(err)
		}
		if got, n, err := move(nil, []byte(c.stored)); string(got) != c.want || n != len(c.stored) || err != nil {
			t.Errorf("%q becomes %q after %d bytes, want %q: %v", c.stored, got, n, c.want, err)
		}
	}
}
