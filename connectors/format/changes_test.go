package format_test

import (
	"testing"
	"time"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/internal/keyed"
	"github.com/weirstream/weir/connectors/internal/rowtype"
	"github.com/weirstream/weir/stream"
)

func TestChangesWriteKeysInUTC(t *testing.T) {
	type key struct{ Day time.Time }
	type change = stream.Change[key, time.Time]
	local := time.Date(2026, 3, 2, 0, 0, 0, 0, time.FixedZone("CET", 3600))
	plain := format.Changes(format.JSON[key](), format.JSON[time.Time]())
	for _, f := range []format.Format[change]{plain, rowtype.WithWarnings(plain, &rowtype.Warnings{})} {
		k, v, err := f.(keyed.Encoder[change]).AppendKeyed(nil, nil, change{Key: key{local}, Row: local})
		if err != nil || string(k) != `{"Day":"2026-03-01T23:00:00Z"}` || string(v) != `"2026-03-02T00:00:00+01:00"` {
			t.Errorf("key %s, value %s, error %v", k, v, err)
		}
	}
}
