package checkpoint

import (
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// Tags of Java's object serialization.
const (
	javaMagic     = 0xACED0005
	javaNull      = 0x70
	javaReference = 0x71
	javaClass     = 0x72
	javaObject    = 0x73
	javaString    = 0x74
	javaEndBlock  = 0x78
	javaEnum      = 0x7E
	// javaFirstHandle is the handle of the first object in a stream.
	javaFirstHandle = 0x7E0000
)

// readProperties reads the CheckpointProperties at the end of _metadata, and returns the name of
// the checkpoint's type. A savepoint of the State Processor API has none.
func readProperties(r *javaio.Reader) (string, Ending) {
	if uint32(r.Int32()) != javaMagic {
		r.Damaged("the properties of the checkpoint do not begin here")
	}
	properties, _ := (&objects{r: r}).read().(map[string]any)
	if properties == nil {
		return "", Unknown
	}
	kind, _ := properties["checkpointType"].(map[string]any)
	name, _ := kind["name"].(string)
	switch name {
	case "Checkpoint", "Full Checkpoint", "Savepoint":
		return name, Continued
	case "Suspend Savepoint":
		return name, Stopped
	case "Terminate Savepoint":
		return name, Drained
	}
	r.Unsupported("a checkpoint of the type %q", name)
	return "", Unknown
}

// objects reads the part of Java's object serialization that CheckpointProperties needs: objects
// with booleans, strings, enums and other such objects.
type objects struct {
	r       *javaio.Reader
	handles []any
}

// class describes the fields of a serialized class.
type class struct {
	names []string
	codes []byte // of the fields' types
}

// read returns nil, a string, a *class, or the fields of an object as a map[string]any. An enum is
// its name.
func (o *objects) read() any {
	r := o.r
	if !r.Enter() {
		return nil
	}
	defer r.Leave()
	switch tag := r.Uint8(); tag {
	case javaNull:
	case javaReference:
		if i := int(r.Int32()) - javaFirstHandle; i >= 0 && i < len(o.handles) {
			return o.handles[i]
		}
		r.Damaged("a reference to no object")
	case javaString:
		s := r.UTF()
		o.handles = append(o.handles, s)
		return s
	case javaClass:
		return o.class()
	case javaEnum:
		o.read()
		i := len(o.handles)
		o.handles = append(o.handles, nil)
		name := o.read()
		o.handles[i] = name
		return name
	case javaObject:
		return o.object()
	default:
		r.Damaged("the properties of the checkpoint contain the tag %#x", tag)
	}
	return nil
}

func (o *objects) class() *class {
	r, c := o.r, &class{}
	r.UTF()       // the name
	r.Take(8 + 1) // the serial version and flags
	o.handles = append(o.handles, c)
	for n := r.Uint16(); n > 0 && r.Err() == nil; n-- {
		code := r.Uint8()
		c.codes, c.names = append(c.codes, code), append(c.names, r.UTF())
		if code == 'L' {
			o.read() // the name of the field's class
		} else if code != 'Z' {
			r.Damaged("the properties of the checkpoint have a field of the type %q", code)
		}
	}
	if r.Uint8() != javaEndBlock {
		r.Damaged("the description of a class does not end")
	}
	o.read() // the superclass, of which only Enum occurs
	return c
}

func (o *objects) object() map[string]any {
	c, _ := o.read().(*class)
	if c == nil {
		o.r.Damaged("an object has no class")
		return nil
	}
	fields := map[string]any{}
	o.handles = append(o.handles, fields)
	for i := 0; i < len(c.names) && o.r.Err() == nil; i++ {
		if c.codes[i] == 'L' {
			fields[c.names[i]] = o.read()
		} else {
			o.r.Bool()
		}
	}
	return fields
}
