package sqltable

import (
	"bytes"
	"testing"
	"time"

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
