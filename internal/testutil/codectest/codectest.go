// Package codectest checks the golden bytes of state that is stored by package codec, such as that
// of sinks. It has no state and starts no goroutine. Only tests import it.
package codectest

import (
	"reflect"
	"testing"

	"github.com/weirstream/weir/codec"
)

// Golden checks that value, which was stored with schema, is restored as want. It also checks that
// T still has the layout of schema in that one's format, so that a new layout needs new golden bytes.
func Golden[T any](t *testing.T, schema, value string, want T) {
	t.Helper()
	Older(t, schema, value, want)
	c, _ := codec.For[T]() // Older has checked the type
	if schema[0] == 1 {
		c, _ = codec.Format1[T](nil)
	}
	if move, _ := c.From(codec.Schema(schema)); move != nil {
		t.Errorf("the layout of %T has changed: pass these bytes to Older, and add those of the new layout", want)
	}
}

// Older is like Golden, but for a layout that is no longer written.
func Older[T any](t *testing.T, schema, value string, want T) {
	t.Helper()
	c, err := codec.For[T]()
	if err != nil {
		t.Fatal(err)
	}
	move, err := c.From(codec.Schema(schema))
	if err != nil {
		t.Fatal(err)
	}
	b := []byte(value)
	if move != nil {
		if b, _, err = move(nil, b); err != nil {
			t.Fatal(err)
		}
	}
	got, err := codec.Whole(c, b)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q is read as %+v, %v; want %+v", value, got, err, want)
	}
}
