package postgres

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

func TestInstantsAreInUTC(t *testing.T) {
	m := pgtype.NewMap()
	instantsInUTC(m)
	for format, src := range map[int16][]byte{pgtype.TextFormatCode: []byte("2000-01-01 01:00:00+01"), pgtype.BinaryFormatCode: make([]byte, 8)} {
		var got pgtype.Timestamptz
		if err := m.Scan(pgtype.TimestamptzOID, format, src, &got); err != nil || got.Time != time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) {
			t.Errorf("format %d: got %v in %v, %v", format, got.Time, got.Time.Location(), err)
		}
	}
}
