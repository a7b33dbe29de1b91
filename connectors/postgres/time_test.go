package postgres

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

// The text of a scanned time denotes the same instant, also in a zone whose offset has seconds.
func TestInstants(t *testing.T) {
	for offset, want := range map[int]string{-5 * 3600: "1879-12-31T19:00:00-05:00", -(4*3600 + 56*60 + 2): "1880-01-01T00:00:00Z"} {
		c := instants{&pgtype.TimestamptzCodec{ScanLocation: time.FixedZone("", offset)}}
		var got pgtype.Timestamptz
		err := c.PlanScan(nil, pgtype.TimestamptzOID, pgtype.TextFormatCode, &got).Scan([]byte("1880-01-01 00:00:00+00"), &got)
		if text := got.Time.Format(time.RFC3339); err != nil || text != want {
			t.Errorf("got %s, %v, want %s", text, err, want)
		}
	}
}
