package kryo

import (
	"fmt"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// Hook is a user's function that reads the objects of a class.
type Hook struct {
	Result *layout.Type
	// Read returns the encoding of a value with the layout Result.
	Read func(*Object) ([]byte, error)
}

// Object is an object that a Hook reads. Its methods don't return if the bytes do not fit, so that
// a hook never sees a value that was not read.
type Object struct {
	d     *decoder
	class string
	enum  bool // the object is a constant of an enum, and has not been read yet
	calls map[*layout.Type]int
}

// abandoned is the panic with which an Object ends its hook.
type abandoned struct{}

// hooked returns the form of a class that has a hook.
func (d *decoder) hooked(name string) form {
	t, h := d.trial, d.trial.Hooks[name]
	enum := d.choose(question{about: h}, 2) == 1
	read := func(d *decoder) any {
		defer func() {
			if p := recover(); p != nil && p != (abandoned{}) {
				panic(p)
			}
		}()
		t.class = name
		o := &Object{d: d, class: name, enum: enum}
		o.check(true)
		b, err := h.Read(o)
		if o.check(!o.enum); err != nil {
			o.Fail(err)
		}
		return dynamic.Encoded{Layout: h.Result.Text, Bytes: b}
	}
	return form{name, &class{read: read, boxed: enum && d.v5}} // Kryo 5 has no references to constants
}

// check ends the hook if ok is false or reading has failed.
func (o *Object) check(ok bool) {
	if !ok {
		o.d.Damaged("the hook reads another kind of object")
	}
	if o.d.Err() != nil {
		panic(abandoned{})
	}
}

// Field reads a field that is to become a value of the layout l.
func (o *Object) Field(l *layout.Type) any {
	o.check(!o.enum)
	d := o.d
	// Fields of the same Go type may differ in Java, such as a long and a Long.
	q := question{about: l, in: o.class, n: o.next(l)}
	var v any
	switch text := underlying(l).Text; {
	case text == "string" && !d.s.writesFields(o.class) && d.choose(question{about: q}, 2) == 1:
		v = d.text() // Output.writeString of a serializer
	case text == "string" && d.v5:
		v = d.member(q, l, known("java.util.UUID"))
	case text == "int64":
		v = d.member(q, l, known("java.time.Duration"))
	default:
		v = d.member(q, l)
	}
	o.check(true)
	return v
}

// next counts the fields of the layout l that were read.
func (o *Object) next(l *layout.Type) int {
	if o.calls == nil {
		o.calls = map[*layout.Type]int{}
	}
	o.calls[l]++
	return min(o.calls[l], maxCalls)
}

// maxCalls is the number of fields of one type after which a hook is taken to be in a loop.
const maxCalls = 64

// Enum reads the object itself if it is a constant of an enum, and else a field that is. It returns
// the name with the constant's ordinal, or "" for null.
func (o *Object) Enum(names []string) string {
	d := o.d
	constant := form{"enum", &class{read: func(d *decoder) any { return d.count(d.length()) }, boxed: d.v5}}
	var v any
	if o.enum {
		v, o.enum = constant.read(d), false
	} else {
		v = d.instance(constant, true)
	}
	ordinal, ok := v.(int)
	if o.check(ordinal < len(names)); !ok {
		return ""
	}
	return names[ordinal]
}

// Bytes reads n bytes, which must not be changed.
func (o *Object) Bytes(n int) []byte {
	b := o.d.Take(n)
	o.check(!o.enum)
	return b
}

// Fail ends the hook with an error, which is reported unless another reading fits.
func (o *Object) Fail(err error) {
	o.d.trial.hookErr = fmt.Errorf("the function of ConvertKryo for %.200q: %w", o.class, err)
	o.check(false)
}
