package tables

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// kind is a random layout, with a function that appends a random value of it.
type kind struct {
	text  string
	value func(dst []byte) []byte
	empty bool // its values have no bytes
}

type dice struct{ *rand.Rand }

func (d dice) of[T any](all ...T) T { return all[d.IntN(len(all))] }

// choices returns a kind that uses only the first few of these values, so that different columns
// need different types.
func (d dice) choices[T any](all ...T) kind {
	c := must(codec.For[T]())
	all = all[:1+d.IntN(len(all))]
	return kind{text: must(c.Schema().Parse()).Description, value: func(b []byte) []byte { return c.Append(b, d.of(all...)) }}
}

var (
	someStrings = []string{"ann", "", "a\x00\"\\x41\n", "日本\u2028", "1", "\xff\xfe"}
	someMillis  = []int64{1.7e12, 1.7e12 + 1, -1, math.MaxInt64, math.MinInt64 + 1}
)

// scalar returns a scalar kind. comparable ones can be the keys of a map.
func (d dice) scalar(comparable bool) kind {
	all := []kind{
		d.choices(true, false), d.choices[int8](-128, 127), d.choices[int16](-1, 300), d.choices[int32](math.MinInt32, 7),
		d.choices[int64](1<<53+1, math.MinInt64, math.MaxInt64), d.choices[uint8](255, 0), d.choices[uint16](65535, 1),
		d.choices[uint32](math.MaxUint32, 2), d.choices[uint64](math.MaxUint64, 1<<63, 3), d.choices(someStrings...),
		d.choices([2]byte{0, '\\'}, [2]byte{'a', 'b'}), d.choices(time.UnixMicro(1.7e15+1), time.Time{}),
		d.choices(time.Unix(1.7e9, 1), time.Unix(-1, 999_999_999), time.Time{}, time.Unix(1<<60, 5), time.Unix(-1<<40, 5)),
	}
	if !comparable {
		custom, message := d.choices([]byte("abcd"), nil, []byte{0, 0xff}), d.choices(nil, &[]byte{}, &[]byte{8, 1})
		all = append(all, custom, kind{text: "@money/2(custom)", value: custom.value}, kind{text: "proto(p.M){1 int64}", value: message.value},
			d.choices(0.1, math.Copysign(0, -1), 1e21, 5e-324, math.MaxFloat64, math.NaN(), math.Inf(-1)),
			d.choices[float32](0.1, 16777216, 1e-45, math.MaxFloat32, float32(math.Inf(1))),
			kind{text: "struct{}", value: func(b []byte) []byte { return b }, empty: true})
	}
	return d.of(all...)
}

func (d dice) list(e kind, least int) kind {
	return kind{text: "[]" + e.text, value: func(b []byte) []byte {
		n := least + d.IntN(3)
		b = binary.AppendUvarint(b, uint64(n))
		for range n {
			b = e.value(b)
		}
		return b
	}}
}

func (d dice) structure(part func() kind) kind {
	var texts []string
	var parts []kind
	names := []string{"ID", "Id", "ID_2", "I_D", "Key", "value", "Written_at", "Größe", "list", "element"}
	for _, i := range d.Perm(len(names))[:1+d.IntN(4)] {
		parts = append(parts, part())
		texts = append(texts, names[i]+" "+parts[len(parts)-1].text)
	}
	return kind{"struct{" + strings.Join(texts, ";") + "}", func(b []byte) []byte {
		for _, p := range parts {
			b = p.value(b)
		}
		return b
	}, !slices.ContainsFunc(parts, func(p kind) bool { return !p.empty })}
}

func (d dice) kind(depth int) kind {
	if depth == 0 {
		return d.scalar(false)
	}
	e := d.kind(depth - 1)
	switch d.IntN(8) {
	case 0:
		return d.list(e, 0)
	case 1:
		return kind{"[2]" + e.text, func(b []byte) []byte { return e.value(e.value(b)) }, e.empty}
	case 2, 3:
		return kind{text: "*" + e.text, value: func(b []byte) []byte {
			if d.IntN(3) == 0 {
				return append(b, 0)
			}
			return e.value(append(b, 1))
		}}
	case 4:
		return kind{"@named/1(" + e.text + ")", e.value, e.empty}
	case 5:
		k := d.of(d.scalar(true), d.structure(func() kind { return d.scalar(true) }))
		return kind{text: "map[" + k.text + "]" + e.text, value: func(b []byte) []byte {
			pairs := map[string][]byte{}
			for range d.IntN(4) {
				pairs[string(k.value(nil))] = e.value(nil)
			}
			b = append(b, byte(len(pairs)))
			for _, key := range slices.Sorted(maps.Keys(pairs)) {
				b = append(append(b, key...), pairs[key]...)
			}
			return b
		}}
	}
	return d.structure(func() kind { return d.kind(d.IntN(depth)) })
}

type compositeKey struct {
	Name  string
	N     int16
	Ratio float32
	At    time.Time
	Parts [2]struct{ On bool }
}

func keysOf[K any](next func() K) (codec.Schema, func() []byte) {
	c := must(codec.ForKey[K]())
	return c.Schema(), func() []byte { return c.Append(nil, next()) }
}

func (d dice) keys() (codec.Schema, func() []byte) {
	switch d.IntN(5) {
	case 0:
		return keysOf(func() string { return d.of(someStrings...) })
	case 1:
		return keysOf(func() [3]byte { return [3]byte{byte(d.Uint32())} })
	case 2:
		return keysOf(func() int8 { return int8(d.Uint32()) })
	case 3:
		return keysOf(d.Uint64)
	}
	return keysOf(func() compositeKey {
		return compositeKey{d.of(someStrings[:5]...), int16(d.Uint32()), d.Float32() - 0.5, time.Unix(1.7e9, d.Int64N(1e9)), [2]struct{ On bool }{{true}}}
	})
}

// randomSavepoint writes a savepoint with all kinds of state, of random types.
func randomSavepoint(t testing.TB, seed uint64) string {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	op := &metapb.Operator{Uid: d.of("../a b", "é", ".", strings.Repeat("u", 300))}
	var key func() []byte
	op.KeySchema, key = d.keys()
	var fill []func(o *savepoint.OperatorWriter)
	for i, k := range []metapb.StateKind{1, 1, 2, 2, 3, 3, 4, 5, 6, 7, 8, 9} {
		// The names differ, but those of their files do not.
		s, v := &metapb.State{Name: fmt.Sprintf("%s%d", []string{"s/", "S?"}[i%2], i/2), Kind: k}, d.kind(d.IntN(4))
		mapKey, times := func() []byte { return nil }, someMillis[:1+d.IntN(len(someMillis))]
		if k < metapb.StateKind_STATE_KIND_TIMER && d.IntN(2) == 0 {
			s.TtlMs, times = 1000, append(slices.Clone(times), d.of[int64](0, math.MinInt64))
		}
		switch e := v; k {
		case metapb.StateKind_STATE_KIND_MAP:
			s.NamespaceSchema, mapKey = d.keys()
		case metapb.StateKind_STATE_KIND_LIST:
			if s.TtlMs > 0 {
				v = kind{text: "dated(" + e.text + ")", value: func(b []byte) []byte { return e.value(appendInt64(b, times[0])) }}
			}
			v.value = d.list(v, 1).value
		case metapb.StateKind_STATE_KIND_BROADCAST:
			n := byte(0)
			v = kind{text: "struct{Key uint8;Value " + e.text + "}", value: func(b []byte) []byte { n++; return e.value(append(b, n)) }}
		}
		if s.ValueSchema = codec.NewSchema("T", 0, v.text); k == metapb.StateKind_STATE_KIND_TIMER {
			s.ValueSchema, v.value = nil, bytes.Clone
		}
		op.States, fill = append(op.States, s), append(fill, func(o *savepoint.OperatorWriter) {
			var entries [][]byte
			for range d.IntN(12) {
				if entries = append(entries, v.value(nil)); k <= metapb.StateKind_STATE_KIND_TIMER {
					check(t, o.PutEncoded(s.Name, key(), mapKey(), v.value(nil), d.of(times...)))
				}
			}
			if k > metapb.StateKind_STATE_KIND_TIMER {
				check(t, o.Entries(d.IntN(3), s.Name, k, entries...))
			}
		})
	}
	w := must(savepoint.Create(t.Context(), fresh(t), "random"))
	o := w.Planned(op, 3)
	o.SetWatermark(d.Int64())
	for _, f := range fill {
		f(o)
	}
	return must(w.Finish()).Location
}

// TestRoundTrips checks that export and import give the same bytes, for random states and types.
func TestRoundTrips(t *testing.T) {
	for seed := range testsize.Seeds(uint64(seeds)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			from := randomSavepoint(t, seed)
			for _, format := range formats {
				assertSame(t, from, imported(t, export(t, from, format, Selection{}), Options{}))
			}
		})
	}
}

const seeds = 20
