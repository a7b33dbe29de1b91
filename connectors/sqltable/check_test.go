package sqltable

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

type quoted string

func (q quoted) MarshalJSON() ([]byte, error) { return json.Marshal(string(q)) }

func TestCheckOfConvertedValues(t *testing.T) {
	for _, c := range []struct {
		kind  dialect.Kind
		value any
		fits  bool
	}{
		{dialect.JSON, quoted("paid"), true},
		{dialect.JSON, new(quoted("paid")), true},
		{dialect.JSON, "paid", false},
		{dialect.JSON, json.RawMessage("paid"), false},
		{dialect.UUID, make([]byte, 16), true},
		{dialect.UUID, []byte{}, false},
	} {
		column := column{Column: dialect.Column{Kind: c.kind}}
		if err := column.check(reflect.ValueOf(c.value)); (err == nil) != c.fits {
			t.Errorf("%#v: %v", c.value, err)
		}
	}
}
