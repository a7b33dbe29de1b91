package postgres

import (
	"database/sql/driver"
	"fmt"
	"regexp"
	"strconv"

	"github.com/jackc/pgx/v5/pgtype"
)

// The server's range of years. Far beyond it the driver overflows, and would write another time. Go has
// a year 0, so firstYear is 4714 BC.
const (
	firstYear            = -4713
	lastYearOfTimestamps = 294276
	lastYearOfDates      = 5874897
)

// beforeYearOne matches the text that sources put into a string for a time before the year 1.
var beforeYearOne = regexp.MustCompile(`^(0000|-\d{4})(-\d\d-\d\dT.*)$`)

// withEra is dialect.Column.Time. The server knows neither a year 0 nor negative years, but only BC.
func withEra(v any) any {
	plain, _ := driver.DefaultParameterConverter.ConvertValue(v) // nil for a type that only the driver knows
	text, _ := plain.(string)
	m := beforeYearOne.FindStringSubmatch(text)
	if m == nil {
		return v
	}
	year, _ := strconv.Atoi(m[1]) // it has four digits
	return fmt.Sprintf("%04d%s BC", 1-year, m[2])
}

// keepInstants makes the driver return a time in UTC if the offset of the local zone has seconds, as most
// had before 1900. The text of such a time, which a string field gets, would lack them.
func keepInstants(m *pgtype.Map) {
	m.RegisterType(&pgtype.Type{Name: "timestamptz", OID: pgtype.TimestamptzOID, Codec: instants{&pgtype.TimestamptzCodec{}}})
}

type instants struct{ pgtype.Codec }

// PlanScan implements pgtype.Codec.
func (c instants) PlanScan(m *pgtype.Map, oid uint32, format int16, target any) pgtype.ScanPlan {
	inner := c.Codec.PlanScan(m, oid, format, target)
	if _, ok := target.(*pgtype.Timestamptz); !ok || inner == nil {
		return inner
	}
	return instantPlan{inner}
}

type instantPlan struct{ pgtype.ScanPlan }

// Scan implements pgtype.ScanPlan.
func (p instantPlan) Scan(src []byte, target any) error {
	err := p.ScanPlan.Scan(src, target)
	t := &target.(*pgtype.Timestamptz).Time
	if _, offset := t.Zone(); offset%60 != 0 {
		*t = t.UTC()
	}
	return err
}
