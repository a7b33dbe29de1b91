package backend_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
)

// Brief is the model of the states with a TTL, by key.
type Brief struct {
	Num  map[string]Dated[int64]
	Lax  map[string]Dated[int64] // may be seen until it is cleaned up
	List map[string][]Dated[string]
	Dict map[string]map[string]Dated[int64] // reading counts as writing
}

// Dated is a value and the time at which it was written.
type Dated[V any] struct {
	V  V
	At int64
}

// How long entries last, in ms of the world's clock, which moves by up to 20 at a time.
var (
	numTTL  = statebackend.TTL{Millis: 60}
	laxTTL  = statebackend.TTL{Millis: 40, UntilCleaned: true}
	listTTL = statebackend.TTL{Millis: 80}
	dictTTL = statebackend.TTL{Millis: 50, OnRead: true}
)

func newBrief() Brief {
	return Brief{map[string]Dated[int64]{}, map[string]Dated[int64]{}, map[string][]Dated[string]{}, map[string]map[string]Dated[int64]{}}
}

func (b Brief) clone() Brief {
	c := Brief{maps.Clone(b.Num), maps.Clone(b.Lax), maps.Clone(b.List), map[string]map[string]Dated[int64]{}}
	for k, v := range b.Dict { // lists are replaced, never changed
		c.Dict[k] = maps.Clone(v)
	}
	return c
}

// lives reports whether an entry written at time at is visible at time now.
func lives(at, now int64, ttl statebackend.TTL) bool { return at > now-ttl.Millis }

// brief has the handles of a subtask's states with a TTL.
type brief struct {
	wrong func(format string, args ...any) // subtask.wrong
	num   *table.Value[int64]
	lax   *table.Value[int64]
	list  *table.List[string]
	dict  *table.Map[string, int64]
}

func newBriefStates(wrong func(string, ...any), st *table.Store, as layouts) *brief {
	b := &brief{wrong: wrong}
	errs := make([]error, 4)
	declare := func(id statebackend.StateID, name string, k metapb.StateKind, schema []byte, ttl statebackend.TTL) statebackend.Descriptor {
		d := desc(id, name, k, schema)
		d.TTL = ttl
		return d
	}
	b.num, errs[0] = table.NewValue(st, declare(11, "brief-num", metapb.StateKind_STATE_KIND_VALUE, as.num.Schema(), numTTL), as.num)
	b.lax, errs[1] = table.NewValue(st, declare(12, "brief-lax", metapb.StateKind_STATE_KIND_REDUCING, as.num.Schema(), laxTTL), as.num)
	elements := codec.Dated(as.text, st.Time)
	b.list, errs[2] = table.NewList(st, declare(13, "brief-list", metapb.StateKind_STATE_KIND_LIST, elements.Schema(), listTTL), elements)
	dict := declare(14, "brief-dict", metapb.StateKind_STATE_KIND_MAP, as.num.Schema(), dictTTL)
	dict.NamespaceSchema = keyCodec.Schema()
	b.dict, errs[3] = table.NewMap(st, dict, keyCodec, as.num)
	for _, err := range errs {
		if err != nil {
			wrong("%v", err)
		}
	}
	return b
}

// op does one random operation on the current key k, to the state and to the model.
func (b *brief) op(r *rand.Rand, k string, now int64, m *Brief) {
	v, text, sub := r.Int64(), fmt.Sprint("t", r.IntN(1000)), fmt.Sprint(r.IntN(5))
	switch r.IntN(12) {
	case 0, 1:
		b.num.Set(v)
		m.Num[k] = Dated[int64]{v, now}
	case 2:
		b.num.Clear()
		delete(m.Num, k)
	case 3, 4:
		b.lax.Set(v)
		m.Lax[k] = Dated[int64]{v, now}
	case 5, 6, 7:
		b.list.Append(text)
		m.List[k] = append(slices.Clone(m.List[k]), Dated[string]{text, now})
	case 8:
		b.list.Replace([]string{text, sub})
		m.List[k] = []Dated[string]{{text, now}, {sub, now}}
	case 9, 10:
		b.dict.Set(sub, v)
		inner(m.Dict, k)[sub] = Dated[int64]{v, now}
	case 11:
		if r.IntN(3) == 0 {
			b.dict.Clear()
			delete(m.Dict, k)
			return
		}
		got, ok := b.dict.Get(sub)
		want := inner(m.Dict, k)[sub]
		if lives(want.At, now, dictTTL) != ok || ok && got != want.V {
			b.wrong("brief dict of %q has %q = %d, %v at %d; want %+v", k, sub, got, ok, now, want)
		}
		if ok {
			m.Dict[k][sub] = Dated[int64]{want.V, now}
		}
	}
}

// check compares the states of the current key k with the model: exactly the entries that have not
// expired are visible.
func (b *brief) check(k string, now int64, m *Brief) {
	got, ok := b.num.Get()
	if want := m.Num[k]; lives(want.At, now, numTTL) != ok || ok && got != want.V {
		b.wrong("brief num of %q = %d, %v at %d; want %+v", k, got, ok, now, want)
	}
	got, ok = b.lax.Get()
	if want, had := m.Lax[k]; ok && (!had || got != want.V) || !ok && lives(want.At, now, laxTTL) {
		b.wrong("brief lax of %q = %d, %v at %d; want %+v", k, got, ok, now, want)
	}
	var want []string
	for _, e := range m.List[k] {
		if lives(e.At, now, listTTL) {
			want = append(want, e.V)
		}
	}
	if got := slices.Collect(b.list.All()); !slices.Equal(got, want) || b.list.Len() != len(want) {
		b.wrong("brief list of %q = %q at %d; want %q of %+v", k, got, now, want, m.List[k])
	}
	dict := map[string]int64{}
	for sub, v := range m.Dict[k] {
		if lives(v.At, now, dictTTL) {
			dict[sub] = v.V
			m.Dict[k][sub] = Dated[int64]{v.V, now}
		}
	}
	if got := maps.Collect(b.dict.All()); !maps.Equal(got, dict) || b.dict.Len() != len(dict) {
		b.wrong("brief dict of %q = %v (Len %d) at %d; want %v", k, got, b.dict.Len(), now, dict)
	}
}
