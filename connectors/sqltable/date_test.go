package sqltable

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/stream"
)

var tokyo = time.FixedZone("JST", 9*3600)

func TestDayOf(t *testing.T) {
	early := time.Date(2026, 3, 10, 0, 30, 0, 0, tokyo)
	for _, c := range []struct {
		at   time.Time
		zone *time.Location
		want string
	}{
		{early, nil, "2026-03-10"},
		{early.UTC(), nil, "2026-03-09"},
		{early.UTC(), tokyo, "2026-03-10"},
		{early, time.UTC, "2026-03-09"},
		{time.Time{}.In(time.FixedZone("", -3600)), nil, "0001-01-01"},
	} {
		if got := dayOf(c.at, c.zone).Format(time.RFC3339); got != c.want+"T00:00:00Z" {
			t.Errorf("%v with the zone %v is %s, want %s", c.at, c.zone, got, c.want)
		}
	}
}

func TestKeysOfChangesAreInstants(t *testing.T) {
	type row struct{ N int64 }
	local := time.Date(2026, 3, 10, 0, 0, 0, 0, tokyo)
	target := Into[time.Time, row]("days", "day")
	m, err := target.mapping(paper{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	keyOf := func(c stream.Change[time.Time, row]) []byte {
		if _, err := m.decode(target.Write(c).Change); err != nil {
			t.Fatal(err)
		}
		return m.key(nil)
	}
	upsert := stream.Change[time.Time, row]{Key: local}
	if a, b := keyOf(upsert), keyOf(stream.Change[time.Time, row]{Kind: stream.Delete, Key: local.UTC()}); !bytes.Equal(a, b) {
		t.Errorf("Transactions has the keys %x and %x for one instant", a, b)
	}
	ChangeSink[time.Time, row](paper{}, "days", Upsert("day")).(*sink[stream.Change[time.Time, row]]).normalize(&upsert)
	if upsert.Key != local.UTC() {
		t.Errorf("ChangeSink logs the key %v", upsert.Key)
	}
}

// The driver would write the local clock of a time in an array or a range.
func TestNestedTimesAreGivenInUTC(t *testing.T) {
	type span struct{ Lower time.Time }
	at := time.Date(2026, 3, 10, 0, 30, 0, 0, tokyo)
	utc, day := at.UTC(), time.Date(2026, 3, 9, 0, 0, 0, 0, time.UTC)
	times := []time.Time{at}
	for _, c := range []struct {
		kind     dialect.Kind
		in, want any
	}{
		{0, times, []time.Time{utc}},
		{0, []*time.Time{&at, nil}, []*time.Time{&utc, nil}},
		{0, span{at}, span{utc}},
		{dialect.Date, [1]time.Time{at}, [1]time.Time{day}},
		{dialect.JSON, span{at}, span{at}},
	} {
		col := &column{Column: dialect.Column{Kind: c.kind}, zone: &dateZone{time.UTC, settled}}
		if got, err := col.given(paper{}, forColumn(col, c.in, false)); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v is given as %v, %v; want %v", c.in, got, err, c.want)
		}
	}
	if times[0] != at {
		t.Errorf("the record's slice has changed to %v", times)
	}
}
