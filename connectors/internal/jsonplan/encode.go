package jsonplan

import (
	"bytes"
	"encoding"
	"encoding/binary"
	"encoding/json/v2"
	"math"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"
	"unsafe"
)

// Append appends the JSON of v to dst, or returns nil if v is left to the library.
func (p *Plan[T]) Append(dst []byte, v T) []byte {
	if p.write.root == nil {
		return nil
	}
	e, _ := p.encoders.Get().(*encoder[T])
	if e == nil {
		e = &encoder[T]{buf: make([]byte, 0, 512)}
	}
	record := &e.record
	if p.write.foreign {
		record = new(T)
	}
	*record = v
	text := write(e.buf[:0], p.write.root, unsafe.Pointer(record), 0)
	var zero T
	if e.record = zero; text == nil {
		dst = nil
	} else if dst = append(dst, text...); cap(text) > cap(e.buf) && cap(text) <= maxKept {
		e.buf = text
	}
	p.encoders.Put(e)
	return dst
}

// encoder is the memory for one call of Append.
type encoder[T any] struct {
	record T      // the argument, which would escape to the heap
	buf    []byte // write stores beyond the end of its text, which it must not do in the caller's slice
}

// write appends the value at p to b, which is not nil. Like the other functions of this file, it
// returns nil to give up.
func write(b []byte, n *node, p unsafe.Pointer, depth int) []byte {
	if depth++; depth > maxDepth {
		return nil
	}
	switch n.kind {
	case kindString:
		return writeString(b, *(*string)(p))
	case kindBool:
		return strconv.AppendBool(b, *(*bool)(p))
	case kindInt:
		unused := (64 - 8*n.size) & 63
		return strconv.AppendInt(b, int64(load(p, n.size))<<unused>>unused, 10)
	case kindUint:
		return strconv.AppendUint(b, load(p, n.size), 10)
	case kindFloat:
		if n.size == 4 {
			return writeFloat(b, float64(*(*float32)(p)), 32)
		}
		return writeFloat(b, *(*float64)(p), 64)
	case kindTime:
		return writeTime(b, *(*time.Time)(p))
	case kindQuoted:
		if b = write(append(b, '"'), n.elem, p, depth); b == nil {
			return nil
		}
		return append(b, '"')
	case kindStruct:
		return writeStruct(b, n, p, depth)
	case kindPointer:
		if p = *(*unsafe.Pointer)(p); p == nil {
			return append(b, "null"...)
		}
		return write(b, n.elem, p, depth)
	case kindSlice:
		return writeArray(b, n.elem, (*sliceHeader)(p).data, (*sliceHeader)(p).len, depth)
	case kindArray:
		return writeArray(b, n.elem, p, n.typ.Len(), depth)
	case kindMap:
		return writeOtherMap(b, n, p, depth)
	case kindStringMap:
		return writeMap(b, *(*map[string]string)(p), depth, func(b []byte, v string, _ int) []byte { return writeString(b, v) })
	case kindAnyMap:
		return writeMap(b, *(*map[string]any)(p), depth, writeAny)
	case kindAny:
		return writeAny(b, *(*any)(p), depth)
	case kindText:
		return writeText(b, n.addr(p))
	}
	text, err := json.Marshal(n.addr(p), ExactTimes)
	if err != nil || len(text) > libraryDepth && bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > libraryDepth-maxDepth {
		return nil // the value may be too deep in its place
	}
	return append(b, text...)
}

// load returns the integer of size bytes at p.
func load(p unsafe.Pointer, size uintptr) uint64 {
	switch size {
	case 8:
		return *(*uint64)(p)
	case 4:
		return uint64(*(*uint32)(p))
	case 2:
		return uint64(*(*uint16)(p))
	}
	return uint64(*(*uint8)(p))
}

// finish ends an array or object, each of whose elements is followed by a comma.
func finish(b []byte, bracket byte) []byte {
	if b[len(b)-1] == ',' {
		b = b[:len(b)-1]
	}
	return append(b, bracket)
}

func writeStruct(b []byte, n *node, p unsafe.Pointer, depth int) []byte {
	b = append(b, '{')
	for _, f := range n.fields {
		q := p
		if f.via != nil {
			if q = f.follow(p, false); q == nil {
				continue
			}
		}
		if q = unsafe.Add(q, f.offset); f.omitZero && f.isZero(q) {
			continue
		}
		start := len(b)
		if len(f.key) <= 24 && cap(b)-start >= 24 { // three stores are faster than a call
			room := b[start : start+24]
			binary.LittleEndian.PutUint64(room, f.words[0])
			binary.LittleEndian.PutUint64(room[8:], f.words[1])
			binary.LittleEndian.PutUint64(room[16:], f.words[2])
			b = b[:start+len(f.key)]
		} else {
			b = append(b, f.key...)
		}
		if f.node.kind == kindString {
			b = writeString(b, *(*string)(q))
		} else {
			b = write(b, f.node, q, depth)
		}
		if b == nil {
			return nil
		}
		if f.omitEmpty {
			switch string(b[start+len(f.key):]) {
			case "null", `""`, "{}", "[]":
				b = b[:start]
				continue
			}
		}
		b = append(b, ',')
	}
	return finish(b, '}')
}

// isZero reports whether the option omitzero omits the value at p.
func (f *field) isZero(p unsafe.Pointer) bool {
	switch n := f.node; {
	case n.kind == kindTime:
		return (*time.Time)(p).IsZero()
	case n.kind == kindPointer:
		return *(*unsafe.Pointer)(p) == nil || f.hasIsZero && n.at(p).Interface().(isZeroer).IsZero()
	case f.hasIsZero:
		return n.addr(p).(isZeroer).IsZero()
	case n.kind == kindString:
		return *(*string)(p) == ""
	case n.kind == kindBool || n.kind == kindInt || n.kind == kindUint:
		return load(p, n.size) == 0
	}
	return f.node.at(p).IsZero()
}

func writeArray(b []byte, elem *node, p unsafe.Pointer, count, depth int) []byte {
	b = append(b, '[')
	for i := range uintptr(count) {
		if b = write(b, elem, unsafe.Add(p, i*elem.size), depth); b == nil {
			return nil
		}
		b = append(b, ',')
	}
	return finish(b, ']')
}

func writeMap[V any](b []byte, m map[string]V, depth int, write func([]byte, V, int) []byte) []byte {
	b = append(b, '{')
	for key, v := range m {
		if b = writeString(b, key); b == nil {
			return nil
		}
		if b = write(append(b, ':'), v, depth); b == nil {
			return nil
		}
		b = append(b, ',')
	}
	return finish(b, '}')
}

// writeOtherMap writes a map through reflection.
func writeOtherMap(b []byte, n *node, p unsafe.Pointer, depth int) []byte {
	m := n.at(p)
	if m.Len() == 0 {
		return append(b, "{}"...)
	}
	b = append(b, '{')
	key, elem := reflect.New(n.typ.Key()).Elem(), reflect.New(n.elem.typ)
	for it := m.MapRange(); it.Next(); {
		key.SetIterKey(it)
		elem.Elem().SetIterValue(it)
		if b = writeString(b, key.String()); b == nil {
			return nil
		}
		if b = write(append(b, ':'), n.elem, elem.UnsafePointer(), depth); b == nil {
			return nil
		}
		b = append(b, ',')
	}
	return finish(b, '}')
}

// dynamic maps the reflect.Type of a value in an interface to its *node, which is nil if it may
// depend on its position.
var dynamic sync.Map

func writeAny(b []byte, v any, depth int) []byte {
	if depth++; depth > maxDepth {
		return nil
	}
	switch v := v.(type) {
	case nil:
		return append(b, "null"...)
	case string:
		return writeString(b, v)
	case bool:
		return strconv.AppendBool(b, v)
	case float64:
		return writeFloat(b, v, 64)
	case map[string]any:
		return writeMap(b, v, depth, writeAny)
	case []any:
		return writeArray(b, &anyNode, unsafe.Pointer(unsafe.SliceData(v)), len(v), depth)
	}
	t := reflect.TypeOf(v)
	cached, ok := dynamic.Load(t)
	if !ok {
		cached, _ = dynamic.LoadOrStore(t, compile(t, writing).root)
	}
	n := cached.(*node)
	if n == nil {
		return nil
	}
	value := reflect.New(t)
	value.Elem().Set(reflect.ValueOf(v))
	return write(b, n, value.UnsafePointer(), depth)
}

var anyNode = node{kind: kindAny, size: unsafe.Sizeof(any(nil))}

// writeText writes a value that has methods of package encoding.
func writeText(b []byte, v any) []byte {
	var text []byte
	var err error
	if appender, ok := v.(encoding.TextAppender); ok {
		text, err = appender.AppendText(make([]byte, 0, 48))
	} else {
		text, err = v.(encoding.TextMarshaler).MarshalText()
	}
	if err != nil {
		return nil
	}
	return writeString(b, unsafe.String(unsafe.SliceData(text), len(text)))
}

// writeString copies 8 bytes at a time while none of them is special.
func writeString(b []byte, s string) []byte {
	b = slices.Grow(b, len(s)+2)
	in, out := unsafe.Slice(unsafe.StringData(s), len(s)), b[len(b):len(b)+len(s)+2]
	var marks uint64
	if last := len(in) - 8; last >= 0 {
		for i := 0; i < last; i += 8 {
			w := word(in, i)
			marks |= special(w)
			binary.LittleEndian.PutUint64(out[i+1:i+9:i+9], w)
		}
		w := word(in, last) // it overlaps the previous word
		marks |= special(w)
		binary.LittleEndian.PutUint64(out[last+1:last+9], w)
	} else {
		for i, c := range in {
			marks |= special(uint64(c)) & 0x80
			out[i+1] = c
		}
	}
	if marks != 0 {
		return writeEscaped(b, in)
	}
	out[0], out[len(out)-1] = '"', '"'
	return b[:len(b)+len(out)]
}

// escapes maps the bytes that have an escape of two bytes to its second.
var escapes = [256]byte{'"': '"', '\\': '\\', '\b': 'b', '\f': 'f', '\n': 'n', '\r': 'r', '\t': 't'}

// writeEscaped writes any string, with the escapes of RFC 8785.
func writeEscaped(b, s []byte) []byte {
	if !utf8.Valid(s) {
		return nil
	}
	b = append(b, '"')
	from := 0
	for i := 0; i < len(s); i++ {
		for ; i+8 < len(s); i += 8 {
			w := word(s, i)
			if marks := special(w) &^ w; marks != 0 {
				i += first(marks)
				break
			}
		}
		if c := s[i]; escapes[c] != 0 {
			b, from = append(append(b, s[from:i]...), '\\', escapes[c]), i+1
		} else if c < ' ' {
			b, from = append(append(b, s[from:i]...), '\\', 'u', '0', '0', '0'+c>>4, "0123456789abcdef"[c&15]), i+1
		}
	}
	return append(append(b, s[from:]...), '"')
}

// writeFloat writes a number as ECMAScript does, but with the sign of -0.
func writeFloat(b []byte, v float64, bits int) []byte {
	abs, low, high := math.Abs(v), 1e-6, 1e21
	if bits == 32 {
		low, high = float64(float32(low)), float64(float32(high))
	}
	if abs == 0 || low <= abs && abs < high {
		return strconv.AppendFloat(b, v, 'f', -1, bits)
	}
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return nil
	}
	b = strconv.AppendFloat(b, v, 'e', -1, bits)
	if n := len(b); string(b[n-4:n-1]) == "e-0" {
		b = append(b[:n-2], b[n-1])
	}
	return b
}
