package serializer

import "github.com/weirstream/weir/internal/snapshot/flink/javaio"

// Tags of Java's object serialization.
const (
	tagNull = 0x70 + iota
	tagReference
	tagClassDescription
	tagObject
	tagString
	tagArray
	tagClass
	tagBlock
	tagEndOfBlocks
	_ // reset
	tagLongBlock
	_ // exception
	tagLongString
	_ // proxy class
	tagEnum
)

const (
	streamMagic = 0xACED0005
	firstHandle = 0x7E0000
	// Flags of a class.
	hasWriteMethod = 1
	externalizable = 4
	hasBlocks      = 8
)

// object is an instance of a Java class, as data. No code of the class is needed to read it.
type object struct {
	class string
	// fields maps the name of a field to an int, to a string for strings and enums, or to an
	// *object. Fields of other primitive types are omitted.
	fields map[string]any
	// items has the elements of an array, or the objects that the class wrote itself, such as the
	// elements of an ArrayList.
	items []any
}

// The accessors return zero values for a nil object and for a field of another type.

func (o *object) field(name string) any {
	if o == nil {
		return nil
	}
	return o.fields[name]
}

func (o *object) number(name string) int    { n, _ := o.field(name).(int); return n }
func (o *object) text(name string) string   { s, _ := o.field(name).(string); return s }
func (o *object) child(name string) *object { c, _ := o.field(name).(*object); return c }

// javaClass is the description of a class in a stream.
type javaClass struct {
	name   string
	flags  byte
	fields []javaField
	// lineage lists the classes that write data for an instance, from the topmost superclass down
	// to this class. It is nil until the description is complete.
	lineage []*javaClass
}

type javaField struct {
	code byte // of the type
	name string
}

// primitiveSizes has the sizes of Java's primitive types by their codes.
var primitiveSizes = map[byte]int{'Z': 1, 'B': 1, 'C': 2, 'S': 2, 'I': 4, 'F': 4, 'J': 8, 'D': 8}

// objectStream reads what an ObjectOutputStream has written.
type objectStream struct {
	*javaio.Reader
	handles []any
}

// readObject reads a stream with one object. It returns nil for null.
func readObject(r *javaio.Reader) *object {
	if magic := uint32(r.Int32()); magic != streamMagic {
		r.Damaged("a Java object begins with %#x", magic)
	}
	s := objectStream{Reader: r}
	o, _ := s.value(r.Uint8()).(*object)
	return o
}

// remember assigns the next handle to v.
func (s *objectStream) remember(v any) any {
	s.handles = append(s.handles, v)
	return v
}

// value reads what follows a tag.
func (s *objectStream) value(tag byte) any {
	if !s.Enter() {
		return nil
	}
	defer s.Leave()
	switch tag {
	case tagNull:
	case tagReference:
		i := int(s.Int32()) - firstHandle
		if i >= 0 && i < len(s.handles) {
			return s.handles[i]
		}
		s.Damaged("a Java object refers to the unknown handle %d", i)
	case tagClassDescription:
		return s.describe()
	case tagString:
		return s.remember(s.UTF())
	case tagLongString:
		s.Take(int(s.Int64()))
		return s.remember(nil)
	case tagClass:
		s.class()
		return s.remember(nil)
	case tagEnum:
		s.class()
		i := len(s.handles)
		s.remember(nil)
		name := s.value(s.Uint8())
		s.handles[i] = name
		return name
	case tagArray:
		return s.array()
	case tagObject:
		return s.object()
	default:
		s.Unsupported("the tag %#x in a Java object", tag)
	}
	return nil
}

// class reads the description of a class or a reference to one. It never returns nil.
func (s *objectStream) class() *javaClass {
	c, _ := s.value(s.Uint8()).(*javaClass)
	if c == nil || c.lineage == nil {
		s.Damaged("a Java object has no class")
		return &javaClass{}
	}
	return c
}

func (s *objectStream) describe() *javaClass {
	c := &javaClass{name: s.UTF()}
	s.Int64() // serialVersionUID
	s.remember(c)
	c.flags = s.Uint8()
	for n := s.Uint16(); n > 0 && s.Err() == nil; n-- {
		f := javaField{s.Uint8(), s.UTF()}
		if primitiveSizes[f.code] == 0 {
			s.value(s.Uint8()) // the name of its class
		}
		c.fields = append(c.fields, f)
	}
	s.blocks(nil)
	lineage := []*javaClass{}
	if parent, ok := s.value(s.Uint8()).(*javaClass); ok {
		lineage = append(lineage, parent.lineage...)
	}
	if len(lineage) > javaio.MaxDepth {
		s.Damaged("the Java class %.300q has more than %d ancestors", c.name, javaio.MaxDepth)
	}
	if len(c.fields) > 0 || c.flags&hasWriteMethod != 0 {
		lineage = append(lineage, c)
	}
	c.lineage = lineage
	return c
}

// blocks reads the data that a class has written with its own methods, and appends the objects in
// it to items.
func (s *objectStream) blocks(items []any) []any {
	for tag := s.Uint8(); tag != tagEndOfBlocks && s.Err() == nil; tag = s.Uint8() {
		switch tag {
		case tagBlock:
			s.Take(int(s.Uint8()))
		case tagLongBlock:
			s.Blob()
		default:
			items = append(items, s.value(tag))
		}
	}
	return items
}

func (s *objectStream) array() *object {
	o := &object{class: s.class().name}
	s.remember(o)
	n := s.Count()
	if len(o.class) == 2 { // such as [I
		s.Take(n * primitiveSizes[o.class[1]])
		return o
	}
	for ; n > 0 && s.Err() == nil; n-- {
		o.items = append(o.items, s.value(s.Uint8()))
	}
	return o
}

func (s *objectStream) object() *object {
	class := s.class()
	o := &object{class: class.name, fields: map[string]any{}}
	s.remember(o)
	if class.flags&externalizable != 0 {
		if class.flags&hasBlocks == 0 {
			s.Unsupported("the externalizable class %.300q", class.name)
		}
		o.items = s.blocks(nil)
		return o
	}
	for _, c := range class.lineage {
		for i := 0; i < len(c.fields) && s.Err() == nil; i++ {
			switch f := c.fields[i]; {
			case f.code == 'I':
				o.fields[f.name] = int(s.Int32())
			case primitiveSizes[f.code] > 0:
				s.Take(primitiveSizes[f.code])
			default:
				o.fields[f.name] = s.value(s.Uint8())
			}
		}
		if c.flags&hasWriteMethod != 0 {
			o.items = s.blocks(o.items)
		}
	}
	return o
}
