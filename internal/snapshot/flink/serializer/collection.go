package serializer

import (
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

const (
	// maxReserved limits the elements for which memory is allocated before they are read.
	maxReserved = 256
	// maxZeroSize limits the number of zero-size values in a struct or a collection. Otherwise a
	// short input could expand to any amount of memory.
	maxZeroSize = 16
)

// appendElements reads n elements.
func appendElements(all []any, r *javaio.Reader, n int, elem decoder) []any {
	if cap(all) == 0 {
		all = make([]any, 0, min(n, maxReserved))
	}
	for ; n > 0 && r.Err() == nil; n-- {
		start := r.Offset()
		if all = append(all, elem(r)); r.Offset() == start && len(all) > maxZeroSize {
			r.Unsupported("a collection of more than %d elements without bytes", maxZeroSize)
		}
	}
	return all
}

// listOf returns a decoder of a count and that many elements.
func listOf(elem decoder) decoder {
	return func(r *javaio.Reader) any { return appendElements(nil, r, r.Count(), elem) }
}

// flagged returns a decoder of a nullable value that is prefixed with a boolean. The value is null,
// and has no further bytes, if the boolean equals nullFlag.
func flagged(nullFlag bool, value decoder) decoder {
	return func(r *javaio.Reader) any {
		if r.Bool() == nullFlag {
			return nil
		}
		return value(r)
	}
}

func list(_ outer, parts []*Type) *Type {
	return generic("List", listOf(parts[0].decode), parts...).as(List, nil, parts[0])
}

func array(_ outer, parts []*Type) *Type {
	return newType(parts[0].text+"[]", listOf(flagged(false, parts[0].decode)), parts...)
}

func set(_ outer, parts []*Type) *Type {
	elem := flagged(true, parts[0].decode)
	return generic("Set", func(r *javaio.Reader) any {
		return dynamic.Set(appendElements(nil, r, r.Count(), elem))
	}, parts...)
}

func mapping(_ outer, parts []*Type) *Type {
	key, value := parts[0].decode, flagged(true, parts[1].decode)
	return generic("Map", func(r *javaio.Reader) any {
		n := r.Count()
		m := make(dynamic.Map, 0, min(n, maxReserved))
		for ; n > 0 && r.Err() == nil; n-- {
			m = append(m, dynamic.Pair{Key: key(r), Value: value(r)})
		}
		return m
	}, parts...).as(Map, parts[0], parts[1])
}

// linkedList returns the type of the lists of SQL's aggregates, which may have a mask of nulls.
func linkedList(o outer, parts []*Type) *Type {
	elem := parts[0].decode
	if !o.flag {
		return generic("List", listOf(elem), parts...)
	}
	return generic("List", func(r *javaio.Reader) any {
		n := r.Count()
		mask := r.Take((n + 7) / 8)
		all := make([]any, 0, min(n, maxReserved))
		for i := 0; i < n && r.Err() == nil; i++ {
			if all = append(all, nil); !bit(mask, i) {
				all[i] = elem(r)
			}
		}
		return all
	}, parts...)
}

// bit returns bit i of a mask that begins with the top bit of its first byte.
func bit(mask []byte, i int) bool { return mask[i/8]&(0x80>>(i%8)) != 0 }
