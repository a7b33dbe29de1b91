package table_test

import (
	"testing"

	"github.com/weirstream/weir/statebackend/table"
)

// TestSetAfterGet: Set writes through the pointer that Get has found only while that slot is dirty and in its
// place. Whatever happens between the two, the key has the new value, and so has the next cut.
func TestSetAfterGet(t *testing.T) {
	cut := func(w *world) *table.Cut {
		c, err := w.s.Freeze(false)
		if err != nil {
			w.t.Fatal(err)
		}
		for !w.s.CopyFrozen(1 << 20) {
		}
		w.s.Durable(c)
		return c
	}
	for name, between := range map[string]func(w *world){
		"nothing": func(*world) {},
		"clear":   func(w *world) { w.num.Clear() },
		"cut":     func(w *world) { cut(w) },
		"eviction run": func(w *world) {
			c, _ := w.s.CutBundles(0, 1000)
			w.s.Durable(c)
		},
		"rebuild": func(w *world) { table.Rebuild(w.num) },
	} {
		for _, words := range []bool{true, false} {
			w := newWorld(t, words, nil)
			w.key(7)
			w.num.Set(1)
			w.key(7)
			w.num.Get()
			between(w)
			w.num.Set(2)
			w.key(7)
			if v, ok := w.num.Get(); v != 2 || !ok || cut(w).Len() != 1 {
				t.Errorf("%s, words %v: the value is %d, %v, or the cut lacks it", name, words, v, ok)
			}
		}
	}
}
