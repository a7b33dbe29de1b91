package kryo

import (
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// decoder holds the state for decoding one value. Kryo resets its tables of class names and objects
// between values.
type decoder struct {
	input
	s       *Snapshot
	names   []string // the classes that the value has named
	objects []object // the targets of references
	start   int64    // the offset of the value
	extra   int64    // the bytes added by expanding references and runs of nulls

	trial *trial       // nil unless a Twin decodes the value
	want  *layout.Type // of the object that is being read, within a class of the job; else nil
	in    string       // the id of that object's form
}

// object is a value that references can point to.
type object struct {
	class string
	value any
	size  int64 // in bytes with all references expanded, or -1 until its end was read
}

// Decode reads a value in the form of package dynamic. Parts of it may share memory with each other
// and with r. Several goroutines may use the same Snapshot.
func Decode(r *javaio.Reader, s *Snapshot) any {
	d := decoder{input: input{r, s.release == flink2}, s: s, start: r.Offset()}
	d.trial, _ = r.Context.(*trial)
	if v := d.tagged(); r.Err() == nil {
		return v
	}
	return nil
}

// tagged reads a class and an object of it, or null.
func (d *decoder) tagged() any {
	if class := d.class(); class != "" {
		return d.object(class, false)
	}
	return nil
}

// class reads a class. It returns "" for null and after an error.
func (d *decoder) class() string {
	const null, named, firstNumber = 0, 1, 2
	switch tag := d.length(); tag {
	case null:
		return ""
	case named:
		i := d.length()
		if i == len(d.names) {
			d.names = append(d.names, d.text())
		}
		if i >= len(d.names) || d.names[i] == "" {
			d.Damaged("a class in Kryo has no name")
			return ""
		}
		return d.names[i]
	default:
		return d.numbered(tag - firstNumber)
	}
}

// numbered returns the class that is registered with the number n.
func (d *decoder) numbered(n int) string {
	switch {
	case n < len(builtIn):
		return builtIn[n]
	case n >= firstChill && n < firstChill+len(chill):
		return chill[n-firstChill]
	case n >= firstRegistered && n < firstRegistered+len(d.s.registered):
		return d.s.registered[n-firstRegistered]
	}
	d.Unsupported("the class with the number %d in Kryo, declared as %.200q,", n, d.s.Class)
	return ""
}

// object reads an object whose class is known, or a reference to an earlier one.
func (d *decoder) object(name string, nullable bool) any {
	f := known(name)
	if !d.s.decodes(name) {
		if f = d.own(name); f.class == nil {
			d.Fail(d.s.check(name))
			return nil
		}
	}
	return d.instance(f, nullable)
}

// instance reads an object of the form f, or a reference to an earlier one.
func (d *decoder) instance(f form, nullable bool) any {
	const null, fresh, firstReference = 0, 1, 2
	name, c, marker := f.id, f.class, fresh
	if nullable || !c.boxed {
		marker = d.length()
	}
	switch {
	case marker == null:
		if !nullable {
			d.Damaged("a %s in Kryo is null", name)
		}
		return nil
	case marker != fresh:
		return d.reference(name, marker-firstReference)
	case c.boxed:
		return c.read(d)
	case !d.Enter():
		return nil
	}
	defer d.Leave()
	i, before := len(d.objects), d.Offset()+d.extra
	d.objects = append(d.objects, object{class: name, size: -1})
	outer := d.in
	d.in = name
	v := c.read(d)
	d.in = outer
	d.objects[i].value, d.objects[i].size = v, d.Offset()+d.extra-before
	return v
}

// reference returns the object with the number i.
func (d *decoder) reference(class string, i int) any {
	switch {
	case i >= len(d.objects) || d.objects[i].class != class:
		d.Damaged("a reference in Kryo does not point to a %s", class)
	case d.objects[i].size < 0:
		d.Unsupported("a %s that contains itself", class)
	case d.expand(d.objects[i].size):
		return d.objects[i].value
	}
	return nil
}

// expand adds n bytes to the expanded size of the value, and reports whether it is still within the
// limit. Without a limit, a few nested references could expand to terabytes.
func (d *decoder) expand(n int64) bool {
	const free, factor = 4 << 20, 256
	size := d.Offset() - d.start
	if d.extra += n; d.extra > min(free+factor*size, javaio.MaxLength) {
		d.Unsupported("a value in Kryo whose %d bytes stand for more than %d", size, d.extra)
	}
	return d.Err() == nil
}

// field reads a field of a final class, which is never null. It returns zero after an error.
func field[T any](d *decoder, class string) T {
	v, _ := d.object(class, false).(T)
	return v
}

// repeat reads n elements. Each call of read must consume at least one byte.
func repeat[T any](d *decoder, n int, read func() T) []T {
	all := make([]T, 0, min(n, 64))
	for ; n > 0 && d.Err() == nil; n-- {
		all = append(all, read())
	}
	return all
}
