package postgres

import (
	"database/sql/driver"
	"fmt"
	"regexp"
	"strconv"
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
