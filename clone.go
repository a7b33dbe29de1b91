package weir

import (
	"fmt"
	"reflect"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/host"
)

// copier returns a function that returns a copy of the accumulator v. Maps, slices and
// pointers are copied through the codec of A, so changing one copy in place does not change
// the others.
func copier[A any](e *Env, v A) func() A {
	c, err := codec.In[A](&e.types)
	if err != nil || !host.Mutable(reflect.TypeFor[A]()) {
		return func() A { return v } // declaring the state for A reports err
	}
	encoded := c.Append(nil, v)
	if _, err := codec.Whole(c, encoded); err != nil {
		e.fail(fmt.Errorf("the codec of %T does not read what it wrote: %w", v, err))
	}
	return func() A {
		v, _ := codec.Whole(c, encoded) // the same bytes were decoded above
		return v
	}
}
