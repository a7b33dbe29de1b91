package codec

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/internal/base/layout"
)

// Key encodes keys of type K as self-delimiting bytes that sort in the order of the keys,
// and hashes them. Two keys are equal if and only if their bytes are.
type Key[K any] interface {
	// Append appends the encoding of k to dst.
	Append(dst []byte, k K) []byte
	// Decode decodes one key from the front of src and returns its length in bytes.
	Decode(src []byte) (K, int, error)
	// WordWidth returns the length of an encoded key in bytes if all have the same length
	// and fit into a word, 1 to 8. Otherwise it returns 0.
	WordWidth() int
	// Word returns the encoded key as a big-endian integer, right-aligned. It may only be
	// called if WordWidth is not 0.
	Word(k K) uint64
	// FromWord returns the key of a word; it is the inverse of Word.
	FromWord(w uint64) K
	// Hash returns the xxh3-64 (seed 0) of the encoded key. It does not allocate for keys
	// of up to 64 encoded bytes, and strings of up to 1,024.
	Hash(k K) uint64
	// AppendHash appends the encoding of k to dst and also returns its hash.
	AppendHash(dst []byte, k K) ([]byte, uint64)
	// Schema describes the layout. It is stored in snapshots.
	Schema() Schema
}

// ForKey returns the key codec of K. The error says why K can't be a key.
func ForKey[K any]() (Key[K], error) {
	t := reflect.TypeFor[K]()
	p, err := keyPlanOf(t, typeName(t))
	if err != nil {
		return nil, fmt.Errorf("key %v: %w", t, err)
	}
	if p.minimum == 0 {
		return nil, fmt.Errorf("key %v has no bytes: a key needs at least one", t)
	}
	schema := SchemaInfo{Format: keyFormat, Key: true, TypeName: typeName(t), Description: p.desc}.Schema()
	switch t.Kind() {
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Int,
		reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uint:
		w := wordKey[K]{width: int(t.Size()), flip: signBit(t), schema: schema}
		if w.width == 8 {
			return &word8Key[K]{w}, nil
		}
		return &w, nil
	case reflect.String:
		return &stringKey[K]{schema: schema}, nil
	}
	return &planKey[K]{plan: p, schema: schema}, nil
}

// AppendKey is keys.Append for a codec that does not keep k, as none of ForKey does. Unlike a
// call of the interface, it lets a string that the caller has just built stay on the stack.
func AppendKey[K any](keys Key[K], dst []byte, k K) []byte {
	return keys.Append(dst, *(*K)(noescape(unsafe.Pointer(&k))))
}

// wordKey is the codec for integers of up to 8 bytes.
type wordKey[K any] struct {
	flip   uint64 // sign bit of signed kinds
	width  int    // bytes
	schema Schema
}

func (c *wordKey[K]) Word(k K) uint64 {
	p := unsafe.Pointer(&k)
	switch c.width {
	case 1:
		return uint64(*(*uint8)(p)) ^ c.flip
	case 2:
		return uint64(*(*uint16)(p)) ^ c.flip
	case 4:
		return uint64(*(*uint32)(p)) ^ c.flip
	}
	return *(*uint64)(p) ^ c.flip
}

func (c *wordKey[K]) FromWord(w uint64) (k K) {
	p := unsafe.Pointer(&k)
	switch w ^= c.flip; c.width {
	case 1:
		*(*uint8)(p) = uint8(w)
	case 2:
		*(*uint16)(p) = uint16(w)
	case 4:
		*(*uint32)(p) = uint32(w)
	default:
		*(*uint64)(p) = w
	}
	return k
}

func (c *wordKey[K]) Append(dst []byte, k K) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], c.Word(k))
	return append(dst, b[8-c.width:]...)
}

func (c *wordKey[K]) Decode(src []byte) (k K, n int, err error) {
	if len(src) < c.width {
		return k, 0, fmt.Errorf("%w: key of %d bytes, want %d", ErrShort, len(src), c.width)
	}
	var b [8]byte
	copy(b[8-c.width:], src[:c.width])
	return c.FromWord(binary.BigEndian.Uint64(b[:])), c.width, nil
}

func (c *wordKey[K]) WordWidth() int  { return c.width }
func (c *wordKey[K]) Hash(k K) uint64 { return HashWord(c.Word(k), c.width) }
func (c *wordKey[K]) Schema() Schema  { return c.schema }

func (c *wordKey[K]) AppendHash(dst []byte, k K) ([]byte, uint64) {
	return c.Append(dst, k), c.Hash(k)
}

// word8Key is wordKey for eight bytes, the most common width. It needs no switch on the
// width.
type word8Key[K any] struct{ wordKey[K] }

func (c *word8Key[K]) Word(k K) uint64 { return *(*uint64)(unsafe.Pointer(&k)) ^ c.flip }
func (c *word8Key[K]) Hash(k K) uint64 { return hash8(*(*uint64)(unsafe.Pointer(&k)) ^ c.flip) }

// stringKey is the codec for string types.
type stringKey[K any] struct{ schema Schema }

func (c *stringKey[K]) Append(dst []byte, k K) []byte {
	return appendEscaped(dst, *(*string)(unsafe.Pointer(&k)))
}

// appendEscaped appends the encoding of s as a key. A short string is copied in pairs of words,
// which may overlap, with a check for zero bytes on the way: the calls that search and copy take
// longer, and a loop over the bytes that are left would be mispredicted if lengths vary.
func appendEscaped(dst []byte, s string) []byte {
	n := len(s)
	if n < 4 || n > scratch || cap(dst)-len(dst) < n+2 {
		return appendEscapedSlow(dst, s)
	}
	from, to := unsafe.Pointer(unsafe.StringData(s)), unsafe.Add(unsafe.Pointer(unsafe.SliceData(dst)), len(dst))
	var zeros uint64
	if n < 8 {
		first, last := load32(from), load32(unsafe.Add(from, n-4))
		zeros = zeroBytes(uint64(first) | uint64(last)<<32)
		binary.LittleEndian.PutUint32((*[4]byte)(to)[:], first)
		binary.LittleEndian.PutUint32((*[4]byte)(unsafe.Add(to, n-4))[:], last)
	} else {
		for low, high := 0, n-8; low < high+8; low, high = low+8, high-8 {
			first, last := load64(unsafe.Add(from, low)), load64(unsafe.Add(from, high))
			zeros |= zeroBytes(first) | zeroBytes(last)
			store64(unsafe.Add(to, low), first)
			store64(unsafe.Add(to, high), last)
		}
	}
	if zeros != 0 {
		return appendEscapedSlow(dst, s)
	}
	*(*[2]byte)(unsafe.Add(to, n)) = [2]byte{0, 1}
	return dst[:len(dst)+n+2]
}

func appendEscapedSlow(dst []byte, s string) []byte {
	for {
		i := strings.IndexByte(s, 0)
		if i < 0 {
			return append(append(dst, s...), 0, 1)
		}
		dst = append(append(dst, s[:i]...), 0, 0xff)
		s = s[i+1:]
	}
}

func (c *stringKey[K]) Decode(src []byte) (k K, n int, err error) {
	b, n, err := layout.Unescape(src)
	if err != nil {
		return k, 0, err
	}
	*(*string)(unsafe.Pointer(&k)) = string(b)
	return k, n, nil
}

func (c *stringKey[K]) WordWidth() int { return 0 }
func (c *stringKey[K]) Word(K) uint64  { panic("weir: BUG: word of a string key") }
func (c *stringKey[K]) FromWord(uint64) K {
	panic("weir: BUG: string key from a word")
}
func (c *stringKey[K]) Schema() Schema { return c.schema }

func (c *stringKey[K]) Hash(k K) uint64 {
	return hashString(*(*string)(unsafe.Pointer(&k)))
}

func (c *stringKey[K]) AppendHash(dst []byte, k K) ([]byte, uint64) {
	from := len(dst)
	dst = appendEscaped(dst, *(*string)(unsafe.Pointer(&k)))
	return dst, xxh3.Hash(dst[from:])
}

// planKey uses a keyPlan: for arrays, structs, bools, floats, times, []byte.
type planKey[K any] struct {
	plan   *keyPlan
	schema Schema
}

func (c *planKey[K]) Append(dst []byte, k K) []byte {
	return c.plan.append(dst, noescape(unsafe.Pointer(&k)))
}

func (c *planKey[K]) Decode(src []byte) (k K, n int, err error) {
	n, err = c.plan.decode(src, noescape(unsafe.Pointer(&k)))
	if err != nil {
		var zero K
		return zero, 0, err
	}
	return k, n, nil
}

func (c *planKey[K]) WordWidth() int {
	if c.plan.fixed <= 8 {
		return c.plan.fixed
	}
	return 0
}

func (c *planKey[K]) Word(k K) uint64 {
	var b [8]byte
	c.plan.append(b[:0], noescape(unsafe.Pointer(&k)))
	return binary.BigEndian.Uint64(b[:]) >> (64 - 8*c.plan.fixed)
}

func (c *planKey[K]) FromWord(w uint64) K {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], w)
	k, _, err := c.Decode(b[8-c.plan.fixed:])
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: key from word %x: %v", w, err))
	}
	return k
}

func (c *planKey[K]) Hash(k K) uint64 {
	var b [scratch]byte
	return xxh3.Hash(c.plan.append(b[:0], noescape(unsafe.Pointer(&k))))
}

func (c *planKey[K]) AppendHash(dst []byte, k K) ([]byte, uint64) {
	from := len(dst)
	dst = c.Append(dst, k)
	return dst, xxh3.Hash(dst[from:])
}

func (c *planKey[K]) Schema() Schema { return c.schema }
