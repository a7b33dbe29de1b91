package cdc

import (
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"testing"
)

// encodeRows is the inverse of decode for a message with rows.
func encodeRows(m *message) []byte {
	b := binary.BigEndian.AppendUint32([]byte{m.kind}, m.table)
	row := func(kind byte, values []value) {
		b = binary.BigEndian.AppendUint16(append(b, kind), uint16(len(values)))
		for _, v := range values {
			switch {
			case v.unchanged:
				b = append(b, 'u')
			case v.text == nil:
				b = append(b, 'n')
			default:
				b = append(binary.BigEndian.AppendUint32(append(b, 't'), uint32(len(v.text))), v.text...)
			}
		}
	}
	if m.oldKind != 0 {
		row(m.oldKind, m.old)
	}
	if m.kind != deleteMessage {
		row(newRow, m.new)
	}
	return b
}

// TestDecodeRows: rows survive, with NULL and empty values told apart, and each truncation is an error.
func TestDecodeRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	row := func() (values []value) {
		for range random.IntN(5) {
			values = append(values, []value{{}, {unchanged: true}, {text: []byte("Nut")[:random.IntN(4)]}}[random.IntN(3)])
		}
		return values
	}
	for range 1000 {
		want := message{kind: "IUD"[random.IntN(3)], table: random.Uint32()}
		if want.kind == deleteMessage || want.kind == updateMessage && random.IntN(2) == 0 {
			want.oldKind, want.old = "KO"[random.IntN(2)], row()
		}
		if want.kind != deleteMessage {
			want.new = row()
		}
		b := encodeRows(&want)
		var got message
		if err := got.decode(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: %+v, %v", b, got, err)
		}
		for n := range b {
			if got.decode(b[:n]) == nil {
				t.Fatalf("%q is accepted", b[:n])
			}
		}
	}
}

// FuzzTranslate: no message makes the translator panic, and rows that are accepted encode to the same bytes.
func FuzzTranslate(f *testing.F) {
	const (
		begin    = "B\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x07"
		relation = "R\x00\x00\x00\x01public\x00t\x00d\x00\x01\x01id\x00\x00\x00\x00\x14\xff\xff\xff\xff"
		update   = "U\x00\x00\x00\x01K\x00\x01t\x00\x00\x00\x011N\x00\x01t\x00\x00\x00\x012"
	)
	for _, b := range []string{begin, relation, update, "D\x00\x00\x00\x01O\x00\x01u", "I\x00\x00\x00\x01N\x00\x00", "T\x00\x00\x00\x01\x00\x00\x00\x00\x01"} {
		f.Add([]byte(b))
	}
	type row struct{ ID int64 }
	s := Tables(someDatabase, "slot", Of[int64, row]("t")).(anySource).given()
	id := column{name: "id", oid: 20, base: 20}
	l := &leaf{}
	l.oid = 1
	tb := &table{config: s.tables[0], oid: 1, key: []column{id}, read: []column{id, id}, leaves: []*leaf{l}}
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := newDecoder(s.db, tb)
		d.warn = func(string) {}
		tr := translator{
			env: newEnv(s, nil), relations: map[uint32]*followed{1: {relation: l.relation, table: tb, decoder: d}},
			names: map[uint32]string{}, unread: map[uint32]unread{}, merged: map[uint32]bool{}, cursor: newCursor(position{}, 1), page: &page{},
		}
		if err != nil || tr.translate([]byte(begin)) != nil || tr.translate([]byte(relation)) != nil ||
			tr.translate([]byte(update)) != nil || len(tr.page.records) != 2 {
			t.Fatalf("a changed key gives %v; %v", tr.page.records, err)
		}
		if tr.translate(b) != nil {
			return
		}
		if m := &tr.message; m.table != 0 && m.kind != relationMessage && string(encodeRows(m)) != string(b) {
			t.Fatalf("decoded as %+v", m)
		}
		_ = tr.translate([]byte(update)) // it may not fit another relation
	})
}
