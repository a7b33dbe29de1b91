package kryo

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// Kryo identifies a registered class by a number. Flink registers the classes of the chill library
// from firstChill on, and the job's classes from firstRegistered on. The numbers between builtIn
// and chill belong to Scala's classes, if Scala is on the class path.
const (
	firstChill      = 73
	firstRegistered = 85
)

// builtIn has the classes that Kryo registers, by their numbers.
var builtIn = []string{
	"java.lang.Integer", "java.lang.String", "java.lang.Float", "java.lang.Boolean", "java.lang.Byte",
	"java.lang.Character", "java.lang.Short", "java.lang.Long", "java.lang.Double",
}

// boxed maps each primitive type to its wrapper class, whose number and serializer it shares.
var boxed = map[string]string{
	"int": "java.lang.Integer", "float": "java.lang.Float", "boolean": "java.lang.Boolean", "byte": "java.lang.Byte",
	"char": "java.lang.Character", "short": "java.lang.Short", "long": "java.lang.Long", "double": "java.lang.Double",
}

// chill has the classes that Flink registers, by their numbers from firstChill.
var chill = []string{
	"java.util.Arrays$ArrayList", "java.util.BitSet", "java.util.PriorityQueue", "java.util.regex.Pattern",
	"java.sql.Date", "java.sql.Time", "java.sql.Timestamp", "java.net.URI", "java.net.InetSocketAddress",
	"java.util.UUID", "java.util.Locale", "java.text.SimpleDateFormat",
}

// predefined reports whether a class has a number and a serializer before the job registers any.
func predefined(class string) bool {
	return slices.Contains(builtIn, class) || slices.Contains(chill, class) || boxed[class] != ""
}

// mayExtend reports whether class, which must be a key of classes, may be super or a subtype of it.
// It returns true if super is an unknown JDK class, because that could be any interface.
func mayExtend(class, super string) bool {
	const unmodifiable = "java.util.Collections$Unmodifiable"
	switch {
	case strings.HasPrefix(super, unmodifiable):
		return strings.HasPrefix(class, unmodifiable)
	case strings.HasPrefix(super, "["):
		return strings.HasPrefix(class, "[")
	case super == "java.util.HashMap", super == "java.util.HashSet":
		return class == super || class == strings.Replace(super, "Hash", "LinkedHash", 1)
	case super == "java.util.Vector":
		return class == super || class == "java.util.Stack"
	}
	return class == super || classes[super] == nil
}

// class tells how to read the objects of a Java class.
type class struct {
	read  func(*decoder) any
	boxed bool // a boxed primitive; Kryo never writes references to these
}

// classes has all classes that can be decoded, by their names.
var classes = map[string]*class{}

// define adds classes whose names have the same prefix.
func define(read func(*decoder) any, prefix string, names ...string) {
	for _, name := range names {
		classes[prefix+name] = &class{read: read}
	}
}

func init() {
	definePrimitives()
	defineCollections()
	defineTimes()
	text := func(d *decoder) any { return d.text() }
	define(text, "java.", "lang.String", "lang.StringBuilder", "lang.StringBuffer", "util.Currency", "net.URI")
	define(func(d *decoder) any { return dynamic.Decimal{Unscaled: d.bigInteger()} }, "java.math.", "BigInteger")
	define((*decoder).bigDecimal, "java.math.", "BigDecimal")
	define((*decoder).uuid, "java.util.", "UUID")
	define((*decoder).tagged, "java.util.", "Optional")
}

// definePrimitives adds the boxed primitives and the arrays.
func definePrimitives() {
	for _, p := range []struct {
		name, code string
		read       func(*decoder) any
	}{
		{"Boolean", "Z", func(d *decoder) any { return d.Bool() }},
		{"Byte", "B", func(d *decoder) any { return int64(int8(d.Uint8())) }},
		{"Character", "C", func(d *decoder) any { return dynamic.Char(d.fixed(2)) }},
		{"Short", "S", func(d *decoder) any { return int64(int16(d.fixed(2))) }},
		{"Integer", "I", func(d *decoder) any { return int64(d.varint()) }},
		{"Long", "J", func(d *decoder) any { return d.varlong() }},
		{"Float", "F", func(d *decoder) any { return float64(math.Float32frombits(uint32(d.fixed(4)))) }},
		{"Double", "D", func(d *decoder) any { return math.Float64frombits(d.fixed(8)) }},
	} {
		classes["java.lang."+p.name] = &class{read: p.read, boxed: true}
		define(array(p.read), "[", p.code)
		define(arrayOfFinal("["+p.code), "[[", p.code)
		define(arrayOfFinal("java.lang."+p.name), "[Ljava.lang.", p.name+";")
	}
	define(func(d *decoder) any { return d.Take(d.count(d.length())) }, "[", "B") // a []byte, not a list
	define(arrayOfFinal("java.lang.String"), "[Ljava.", "lang.String;")
	define(array((*decoder).tagged), "[Ljava.", "lang.Object;", "math.BigDecimal;", "math.BigInteger;")
}

func array(element func(*decoder) any) func(*decoder) any {
	return func(d *decoder) any { return repeat(d, d.count(d.length()), func() any { return element(d) }) }
}

// arrayOfFinal returns the reader of an array of a final class. Its elements are written without
// their class.
func arrayOfFinal(class string) func(*decoder) any {
	return array(func(d *decoder) any { return d.object(class, true) })
}

func (d *decoder) bigInteger() *big.Int {
	b := d.Take(d.count(d.length()))
	v := new(big.Int).SetBytes(b)
	if len(b) == 0 {
		d.Damaged("a BigInteger in Kryo has no bytes")
	} else if b[0] >= 0x80 {
		v.Sub(v, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return v
}

func (d *decoder) bigDecimal() any {
	return dynamic.Decimal{Unscaled: d.bigInteger(), Scale: int32(d.varint())}
}

func (d *decoder) uuid() any {
	var u dynamic.UUID
	for i := 0; i < len(u); i += 8 {
		if d.v5 {
			binary.BigEndian.PutUint64(u[i:], d.fixed(8))
		} else {
			binary.BigEndian.PutUint64(u[i:], uint64(d.varlong()))
		}
	}
	return u
}
