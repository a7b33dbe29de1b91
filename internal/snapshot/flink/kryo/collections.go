package kryo

import "github.com/weirstream/weir/internal/snapshot/dynamic"

// shape distinguishes the encodings of collections and maps.
type shape uint8

const (
	plain     shape = iota
	sorted          // has a comparator
	immutable       // has no flag that tells whether an element is null
)

const reverseOrder = "java.util.Collections$ReverseComparator"

func defineCollections() {
	const util, collections, immutables = "java.util.", "java.util.Collections$", "java.util.ImmutableCollections$"
	list := func(l shape) func(*decoder) any { return func(d *decoder) any { return d.elements(l) } }
	set := func(l shape) func(*decoder) any { return func(d *decoder) any { return dynamic.Set(d.elements(l)) } }
	entries := func(l shape) func(*decoder) any { return func(d *decoder) any { return d.entries(l) } }
	ordered := func(read func(*decoder) any) func(*decoder) any {
		return func(d *decoder) any { return dynamic.Ordered{Of: read(d)} }
	}

	define(list(plain), util, "ArrayList", "LinkedList", "ArrayDeque", "Vector", "Stack",
		"concurrent.CopyOnWriteArrayList", "concurrent.ConcurrentLinkedQueue")
	define(list(plain), collections, "UnmodifiableCollection", "UnmodifiableList", "UnmodifiableRandomAccessList")
	define(list(sorted), util, "PriorityQueue") // in the order of its heap
	define(list(immutable), immutables, "List12", "ListN", "SubList")
	define((*decoder).arraysAsList, util, "Arrays$ArrayList")
	define(func(*decoder) any { return []any{} }, collections, "EmptyList")
	define(func(d *decoder) any { return []any{d.tagged()} }, collections, "SingletonList")

	define(set(plain), util, "HashSet", "Collections$UnmodifiableSet")
	define(ordered(set(plain)), util, "LinkedHashSet")
	define(ordered(set(sorted)), util, "TreeSet")
	define(set(immutable), immutables, "Set12", "SetN")
	define(func(*decoder) any { return dynamic.Set{} }, collections, "EmptySet")
	define(func(d *decoder) any { return dynamic.Set{d.tagged()} }, collections, "SingletonSet")

	define(entries(plain), util, "HashMap", "Hashtable", "concurrent.ConcurrentHashMap", "Collections$UnmodifiableMap")
	define(ordered(entries(plain)), util, "LinkedHashMap")
	define(ordered(entries(sorted)), util, "TreeMap")
	define(entries(immutable), immutables, "Map1", "MapN")
	define(func(*decoder) any { return dynamic.Map{} }, collections, "EmptyMap")
	define(func(d *decoder) any { return dynamic.Map{d.entry()} }, collections, "SingletonMap")

	define(func(*decoder) any { return dynamic.Struct{} }, "", reverseOrder)
}

// comparator skips the comparator of a sorted collection. A user-defined comparator is refused like
// any other user-defined class, because the length of its encoding is unknown.
func (d *decoder) comparator(l shape) {
	if l != sorted {
		return
	}
	if class := d.class(); class != "" {
		if d.object(class, false); class != reverseOrder {
			d.Damaged("a %s in Kryo is in the place of a comparator", class)
		}
	}
}

// elements reads a collection. If all elements have the same class, Kryo 5 writes it only once.
func (d *decoder) elements(l shape) []any {
	_, _, element := d.parts()
	if !d.v5 {
		d.comparator(l)
		return repeat(d, d.length(), func() any { return d.element(element) })
	}
	first := d.Uint8()
	n, sameClass := d.count(d.flagged(first)), first >= 0x80
	d.comparator(l)
	defer d.expect(element)()
	if n > 0 {
		// If the declared class of the elements is final, the flag tells whether one of them is null.
		if final := d.final(question{about: element, in: d.in}); final.class != nil {
			return repeat(d, n, func() any { return d.instance(final, sameClass) })
		}
	}
	if !sameClass {
		return repeat(d, n, d.tagged)
	}
	class := d.class()
	if class == "" { // all are null, and take no bytes
		const sizeOfAny = 16
		if !d.expand(int64(n) * sizeOfAny) {
			return nil
		}
		return make([]any, n)
	}
	nullable := l != immutable && d.Bool()
	return repeat(d, n, func() any { return d.object(class, nullable) })
}

func (d *decoder) arraysAsList() any {
	if d.v5 {
		return d.elements(plain)
	}
	n := d.length()
	d.class() // of the array's elements
	return repeat(d, n, d.tagged)
}

func (d *decoder) entries(l shape) dynamic.Map {
	if !d.v5 {
		d.comparator(l)
		return repeat(d, d.length(), d.entry)
	}
	n := d.count(d.length())
	d.comparator(l)
	return repeat(d, n, d.entry)
}

func (d *decoder) entry() dynamic.Pair {
	key, value, _ := d.parts()
	return dynamic.Pair{Key: d.element(key), Value: d.element(value)}
}
