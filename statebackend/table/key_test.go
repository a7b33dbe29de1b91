package table_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// everyKind is a store with one state of each kind, which keeps its error.
type everyKind struct {
	s      *table.Store
	dict   *table.Map[string, int64]
	writes map[string]func() // these give the current key an entry
	others map[string]func()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newEveryKind(width int, cold table.Cold) everyKind {
	const value, list, dictionary = metapb.StateKind_STATE_KIND_VALUE, metapb.StateKind_STATE_KIND_LIST, metapb.StateKind_STATE_KIND_MAP
	s := table.New(table.Options{Range: stream.AllKeyGroups, KeyWidth: width, KeyLen: codec.Length(stringKey{}), Cold: cold})
	num := must(table.NewValue(s, desc(1, "num", value), int64Codec{}))
	text := must(table.NewValue(s, desc(2, "text", value), stringCodec{}))
	log := must(table.NewList(s, desc(3, "log", list), stringCodec{}))
	dict := must(table.NewMap(s, desc(4, "dict", dictionary), stringKey{}, int64Codec{}))
	large := must(table.NewMap(s, desc(5, "large", dictionary), stringKey{}, stringCodec{}))
	panes := must(table.NewPanes(s, desc(6, "panes", dictionary), int64Codec{}))
	coded := must(table.NewPanes(s, desc(7, "coded", dictionary), stringCodec{}))
	records := must(table.NewPaneList(s, desc(8, "records", dictionary), must(codec.For[string]()), must(codec.For[[]string]())))
	timers := must(table.NewTimers(s, desc(9, "timers", metapb.StateKind_STATE_KIND_TIMER)))
	return everyKind{s, dict, map[string]func(){
		"set value": func() { num.Set(1) }, "set encoded": func() { text.Set("a") }, "append": func() { log.Append("a") },
		"set in small map": func() { dict.Set("a", 1) }, "set in large map": func() { large.Set("a", strings.Repeat("a", 1000)) },
		"set pane": func() { panes.Set(1, 1) }, "set encoded pane": func() { coded.Set(1, "a") },
		"append to pane": func() { records.Append(1, "a") }, "register": func() { timers.Register(1) },
	}, map[string]func(){
		"get value": func() { num.Get() }, "clear value": num.Clear, "get encoded": func() { text.Get() },
		"list length": func() { log.Len() }, "clear list": log.Clear,
		"get in map": func() { dict.Get("a") }, "delete in map": func() { large.Delete("a") }, "map length": func() { dict.Len() },
		"clear map": large.Clear, "get pane": func() { panes.Get(1) }, "clear pane": func() { coded.Clear(1) },
		"delete timer": func() { timers.Delete(1) },
	}}
}

// evict moves all entries to d, which is the cold tier.
func (k everyKind) evict(t *testing.T, d *disk) {
	(&world{t: t, s: k.s}).evictAll(d)
}

// TestWrongHash uses each state with a hash that is not the key's: in an empty store, beside the key's
// entries, and after the key was announced to a cold tier that has them.
func TestWrongHash(t *testing.T) {
	names := newEveryKind(0, nil)
	for _, uses := range []map[string]func(){names.writes, names.others} {
		for name := range uses {
			for _, width := range []int{0, 8} {
				for _, before := range []string{"empty", "stored", "cold"} {
					// The second difference leads to the slot of the right hash.
					for _, difference := range []uint64{1 << 63, 1 << 48} {
						if err := useWrongHash(t, name, width, before, difference); !errors.Is(err, statebackend.ErrKey) || !table.IsOfCurrentKey(err) {
							t.Errorf("%s, width %d, %s, difference %x: %v", name, width, before, difference, err)
						}
					}
				}
			}
		}
	}
}

func useWrongHash(t *testing.T, use string, width int, before string, difference uint64) error {
	d := &disk{m: map[string][]byte{}}
	k := newEveryKind(width, d)
	hash, word := wordKey(7)
	var enc []byte
	set := func(hash uint64) { k.s.SetWord(hash, word) }
	if width == 0 {
		enc, hash, word = stringKey{}.Append(nil, "key"), stringKey{}.Hash("key"), 0
		set = func(hash uint64) { k.s.SetKey(hash, enc) }
	}
	if set(hash); before != "empty" {
		for _, write := range k.writes {
			write()
		}
	}
	if before == "cold" {
		k.evict(t, d)
		k.s.DropFilters()
		*k.s.Credit(0) = 32
		k.s.Ahead(hash^difference, word, enc)
		k.s.FetchAhead()
	}
	if err := k.s.Err(); err != nil {
		t.Fatal(err)
	}
	set(hash ^ difference)
	if f := k.writes[use]; f != nil {
		f()
	} else {
		k.others[use]()
	}
	return k.s.Err()
}

// TestLongKey: a key above the limit is admitted if it has an entry of any kind, in memory or on disk.
func TestLongKey(t *testing.T) {
	long := strings.Repeat("k", statebackend.MaxKeyBytes)
	for name := range newEveryKind(0, nil).writes {
		for _, cold := range []bool{false, true} {
			d := &disk{m: map[string][]byte{}}
			k := newEveryKind(0, d)
			set := func(key string) { k.s.SetKey(stringKey{}.Hash(key), stringKey{}.Append(nil, key)) }
			set(long)
			if k.writes[name](); cold {
				k.evict(t, d)
			}
			if set(long); !k.s.AllowLongKey() {
				t.Errorf("%s, cold %t: the stored key is refused: %v", name, cold, k.s.Err())
			}
			set(long + "2")
			if k.s.AllowLongKey() || !errors.Is(k.s.Err(), statebackend.ErrKeyTooLong) {
				t.Errorf("%s, cold %t: a new key: %v", name, cold, k.s.Err())
			}
		}
	}
}

// TestLongMapKey: a map takes no new key above the limit, but a restored one can be changed.
func TestLongMapKey(t *testing.T) {
	long, enc := strings.Repeat("k", statebackend.MaxKeyBytes), stringKey{}.Append(nil, "key")
	hash := codec.HashBytes(enc)
	key := statebackend.AppendKey(nil, statebackend.Key{Group: stream.GroupOf(hash), State: 4, User: stringKey{}.Append(enc, long)})
	value := int64Codec{}.Append(statebackend.AppendEnvelope(nil, statebackend.Envelope{Kind: uint8(metapb.StateKind_STATE_KIND_MAP)}), 1)
	for _, cold := range []bool{false, true} {
		k := newEveryKind(0, &disk{m: map[string][]byte{string(key): value}})
		if cold {
			k.s.MarkSpilled()
		} else if err := k.s.Load(key, value); err != nil {
			t.Fatal(err)
		}
		k.s.SetKey(hash, enc)
		k.dict.Set(long, 2)
		k.dict.Set(long[2:], 3) // its encoding is as long as the limit
		if n, _ := k.dict.Get(long); n != 2 || k.s.Err() != nil {
			t.Errorf("cold %t: the restored entry is %d, %v", cold, n, k.s.Err())
		}
		k.dict.Set(long[1:], 4)
		want := fmt.Sprintf(`a key of map "dict" is too long: it has %d bytes, the limit is %d`, len(long)+1, len(long))
		if err := k.s.Err(); !errors.Is(err, statebackend.ErrKeyTooLong) || !strings.Contains(err.Error(), want) || k.dict.Len() != 2 {
			t.Errorf("cold %t: %d entries after a new key, %v", cold, k.dict.Len(), err)
		}
	}
}
