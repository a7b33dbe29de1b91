package sqltable

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/weirstream/weir/stream"
)

// TestPairKeys: the values of a Pair go to the named columns in their order, unless a field's name shows that the order is wrong.
func TestPairKeys(t *testing.T) {
	type link struct{ FilmID, CategoryID int }
	type partial struct {
		A int
		B int `sql:"-"`
	}
	sale := stream.Pair[int, link]{Left: 1, Right: link{2, 3}}
	for _, c := range []struct {
		key         any
		named, want string
	}{
		{sale, "id film_id category_id", "[id film_id category_id] [1 2 3]"},
		{sale, "id film category", "[id film category] [1 2 3]"},
		{stream.Pair[link, link]{Left: link{1, 2}, Right: link{3, 4}}, "a b film_id category_id", "[a b film_id category_id] [1 2 3 4]"},
		{stream.Pair[stream.Pair[int, link], string]{Left: sale, Right: "x"}, "a b c d", "[a b c d] [1 2 3 x]"},
		{sale, "id category_id", "has one int, film_id, category_id: name a column for each"},
		{sale, "id category_id film_id", "in this order"},
		{sale, "film_id category_id id", "in this order"},
		{sale, "film_id link_film_id category_id", "column film_id is not at the place of the field with that name"},
		{stream.Pair[link, link]{}, "film_id category_id film_id other_id", "column film_id is named twice"},
		{stream.Pair[int, partial]{}, "id a", "different keys would share a row"},
		{stream.Pair[int, float64]{}, "a b", "by a float64 in column b"},
	} {
		k, err := keyColumns(paper{}, reflect.TypeOf(c.key), "Into", strings.Fields(c.named))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(k.names, k.values(nil, reflect.ValueOf(c.key)))
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%T as %s: got %s, want %s", c.key, c.named, got, c.want)
		}
	}
}
