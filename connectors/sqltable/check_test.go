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

// memo has a form in JSON only through a pointer, as a big.Int has.
type memo struct{ text string }

func (m *memo) MarshalJSON() ([]byte, error) { return json.Marshal(m.text) }

func TestDocumentIsCheckedAsWritten(t *testing.T) {
	for text, fits := range map[string]bool{"paid": true, "pa\x00id": false} {
		column := column{Column: dialect.Column{Kind: dialect.JSON, JSONB: true}}
		if err := column.check(reflect.ValueOf(struct{ Memo memo }{memo{text}})); (err == nil) != fits {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestCharactersOfDocuments(t *testing.T) {
	for _, c := range []struct {
		value any
		fits  bool
	}{
		{json.RawMessage(`{"a":"\ud83d\ude00","a":1}`), true},
		{json.RawMessage(`"\ud83d"`), false},
		{struct{ Raw json.RawMessage }{json.RawMessage("\"\xff\"")}, false},
		{[2]string{"a", "b"}, true},
		{[2]string{"a", "b\x00"}, false},
	} {
		column := column{Column: dialect.Column{Kind: dialect.JSON, JSONB: true, UTF8: true}}
		if err := column.check(reflect.ValueOf(c.value)); (err == nil) != c.fits {
			t.Errorf("%q: %v", c.value, err)
		}
	}
}
