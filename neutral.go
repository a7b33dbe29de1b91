package weir

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/codec"
)

// This file refuses an initial accumulator that a merge would count twice. Each partial result, slice
// and session begins with it, so it must be neutral for the merge function.

// checkNeutral merges two copies of the initial value, and returns an error if that has certainly
// counted it twice.
func checkNeutral[A any](e *Env, init func() A, merge func(a, b A) A) error {
	if _, err := codec.In[A](&e.types); err != nil {
		return nil // the value can't be copied; declaring the state for A reports err
	}
	defer ignorePanic()
	fresh := copier(e, init())
	before, a, b := fresh(), fresh(), fresh()
	if repeated(&before, &a) != nil {
		return nil // the copies differ by themselves, as with a random seed
	}
	a = merge(a, b)
	return repeated(&before, &a)
}

// ignorePanic ends a trial without a finding. A job never merges accumulators without records, so its
// function need not be able to, as that of a mean is not.
func ignorePanic() { _ = recover() }

// repeated returns an error if *merged has changed a number of *init that is not 0, or has lengthened
// one of its slices that is not empty.
func repeated(init, merged any) error {
	before := reflect.ValueOf(init).Elem()
	found := comparison{}.compare("init", before, reflect.ValueOf(merged).Elem())
	if found == "" {
		return nil
	}
	return fmt.Errorf("its initial value would count several times in a window, because each partial result begins with it: "+
		"merging it with itself %s", found)
}

// comparison compares an initial value with the result of merging it. It has the pointers that it has
// followed.
type comparison map[followed]bool

type followed struct {
	address uintptr
	typ     reflect.Type
}

// compare returns the first finding below path, with its remedy, or "". Both values are addressable.
func (c comparison) compare(path string, before, after reflect.Value) string {
	if before.Type().ConvertibleTo(reflect.TypeFor[time.Time]()) {
		return ""
	}
	if changed, ok := numberChanged(before, after); ok {
		if !changed {
			return ""
		}
		return fmt.Sprintf("changes %s from %s to %s; start with a value that merging leaves unchanged, such as 0 for a sum, "+
			"and apply the %[2]s in the function that makes the result", path, numberText(before), numberText(after))
	}
	switch before.Kind() {
	case reflect.Struct:
		for i := range before.NumField() {
			if found := c.compare(path+"."+before.Type().Field(i).Name, fieldOf(before, i), fieldOf(after, i)); found != "" {
				return found
			}
		}
	case reflect.Pointer:
		if v := (followed{before.Pointer(), before.Type()}); !before.IsNil() && !after.IsNil() && !c[v] {
			c[v] = true
			return c.compare(path, before.Elem(), after.Elem())
		}
	case reflect.Interface:
		if !before.IsNil() && !after.IsNil() && before.Elem().Type() == after.Elem().Type() {
			return c.compare(path, addressable(before.Elem()), addressable(after.Elem()))
		}
	case reflect.Slice, reflect.Array:
		return c.compareElements(path, before, after)
	case reflect.Map:
		return c.compareEntries(path, before, after)
	}
	return ""
}

// compareElements lets an empty slice grow: it has nothing to repeat, and a histogram may make its
// buckets in its first merge.
func (c comparison) compareElements(path string, before, after reflect.Value) string {
	n := before.Len()
	if n > 0 && after.Len() > n {
		return fmt.Sprintf("lengthens %s from %d to %d elements; start with an empty slice, "+
			"and add those elements in the function that makes the result", path, n, after.Len())
	}
	for i := 0; i < n && n == after.Len(); i++ {
		if before.Index(i).IsZero() {
			continue
		}
		if found := c.compare(fmt.Sprintf("%s[%d]", path, i), before.Index(i), after.Index(i)); found != "" {
			return found
		}
	}
	return ""
}

// compareEntries returns the same finding each time, whatever the order of the map.
func (c comparison) compareEntries(path string, before, after reflect.Value) string {
	var all []string
	for key, value := range before.Seq2() {
		if merged := after.MapIndex(key); merged.IsValid() {
			if found := c.compare(fmt.Sprintf("%s[%#v]", path, key), addressable(value), addressable(merged)); found != "" {
				all = append(all, found)
			}
		}
	}
	if all == nil {
		return ""
	}
	return slices.MinFunc(all, strings.Compare)
}

// numberChanged reports whether before is not 0, and after is another number. A NaN is none. ok is
// false if their type is no number.
//
// A struct with a method Cmp for its own type is a number, such as a big.Int or a decimal. Its fields
// would not tell, because 1.0 times 1.0 is 1.00.
func numberChanged(before, after reflect.Value) (changed, ok bool) {
	switch {
	case before.CanInt(), before.CanUint():
		return !before.IsZero() && !before.Equal(after), true
	case before.CanFloat(), before.CanComplex():
		return !before.IsZero() && !before.Equal(after) && before.Equal(before) && after.Equal(after), true
	case before.Kind() != reflect.Struct:
		return false, false
	}
	cmp := before.Addr().MethodByName("Cmp")
	if !cmp.IsValid() || cmp.Type().NumIn() != 1 || cmp.Type().NumOut() != 1 || cmp.Type().Out(0).Kind() != reflect.Int {
		return false, false
	}
	zero := reflect.New(before.Type()).Elem()
	if cmp.Type().In(0) == before.Addr().Type() {
		zero, after = zero.Addr(), after.Addr()
	} else if cmp.Type().In(0) != before.Type() {
		return false, false
	}
	differs := func(v reflect.Value) bool { return cmp.Call([]reflect.Value{v})[0].Int() != 0 }
	return differs(after) && differs(zero), true
}

func numberText(v reflect.Value) string {
	if s, ok := reflect.TypeAssert[fmt.Stringer](v.Addr()); ok {
		return s.String()
	}
	return fmt.Sprint(v)
}

// fieldOf returns a field of an addressable struct. Its methods can be called even if it is not exported.
func fieldOf(v reflect.Value, i int) reflect.Value {
	f := v.Field(i)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

// addressable returns a copy of v that has an address.
func addressable(v reflect.Value) reflect.Value {
	own := reflect.New(v.Type()).Elem()
	own.Set(v)
	return own
}
