package serializer

import (
	"regexp"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// caseClass returns the type of a case class. Flink does not store the names of its fields.
func caseClass(o outer, fields []*Type) *Type {
	t := tuple(o, fields)
	if !strings.HasPrefix(o.text, "scala.Tuple") {
		t.text = generic(simpleName(o.text), nil, fields...).text
	}
	return t
}

func option(_ outer, parts []*Type) *Type {
	return generic("Option", func(r *javaio.Reader) any {
		if !r.Bool() {
			return nil
		}
		v := parts[0].decode(r)
		if v == nil {
			r.Unsupported("Some(null) or Some(None), which would become None,")
		}
		return v
	}, parts...)
}

// collectionClass extracts the class of a collection from the source code of its builder. The
// snapshot records the class nowhere else.
var collectionClass = regexp.MustCompile(`CanBuildFrom\[(?:\w+\.)*(\w+)`)

// orderedClass matches the maps and sets that keep an order.
var orderedClass = regexp.MustCompile(`^(Linked|List|Sorted|Tree)`)

// traversable returns the type of a collection of Scala.
func traversable(o outer, parts []*Type) *Type {
	class, elements := "Traversable", listOf(flagged(false, parts[0].decode))
	if m := collectionClass.FindStringSubmatch(o.text); m != nil {
		class = m[1]
	}
	inOrder := func(v any) any { return v }
	if orderedClass.MatchString(class) {
		inOrder = func(v any) any { return dynamic.Ordered{Of: v} }
	}
	return generic(class, func(r *javaio.Reader) any {
		all := elements(r).([]any)
		if strings.HasSuffix(class, "Set") {
			return inOrder(dynamic.Set(all))
		}
		if !strings.HasSuffix(class, "Map") {
			return all
		}
		m := make(dynamic.Map, len(all))
		for i, e := range all {
			pair, _ := e.(dynamic.Struct)
			if len(pair.Values) != 2 {
				return all
			}
			m[i] = dynamic.Pair{Key: pair.Values[0], Value: pair.Values[1]}
		}
		return inOrder(m)
	}, parts...)
}

// readScalaEnum reads the body of a ScalaEnumSerializerSnapshot. Its ids need not be consecutive.
func readScalaEnum(r *javaio.Reader) *Type {
	class, values := r.UTF(), map[int32]any{}
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		name := r.UTF()
		values[r.Int32()] = name
	}
	return newType("enum "+simpleName(strings.TrimSuffix(class, "$")), func(r *javaio.Reader) any {
		id := r.Int32()
		if values[id] == nil {
			r.Damaged("the enum %.300q has no constant %d", class, id)
		}
		return values[id]
	}).sized(4)
}
