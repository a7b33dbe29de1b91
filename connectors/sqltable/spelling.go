package sqltable

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// These patterns match the values that PostgreSQL prints.
var (
	printedUUID   = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	printedNumber = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?$`)
)

// checkSpelling refuses a key of Transactions that the column would store in another form. Two such
// keys could share a row, and one would replace the other. Sources return the stored form.
func (c *column) checkSpelling(table string, key any) (err error) {
	plain, _ := driver.DefaultParameterConverter.ConvertValue(key) // nil for a type that only the driver knows
	switch v := plain.(type) {
	case time.Time:
		switch zone := c.zone.location(); {
		case c.Kind != dialect.Date || !dayOf(v, zone).Equal(dayOf(v.Add(-1), zone)):
		case zone == nil:
			err = errors.New("the key must be a midnight in UTC, or in the zone of sqltable.Zone or sqltable.ZoneOf")
		case beginsDay(v.UTC()):
			err = fmt.Errorf("the key is a midnight in UTC, as sources return a DATE, and the column has another zone: %s; "+
				"a key must be a midnight in its column's zone", keepDates(table, c.name))
		default:
			err = errors.New("the key must be a midnight in its column's zone")
		}
	case string:
		err = c.checkTextSpelling(v)
	}
	if err != nil && !c.Array {
		return &valueError{c.name, fmt.Errorf("%w, so that different keys can't share a row", err)}
	}
	return nil
}

func (c *column) checkTextSpelling(key string) error {
	switch {
	case c.Kind == dialect.UUID && !printedUUID.MatchString(key):
		return errors.New("the key must be a UUID in lower case with hyphens")
	case c.Blanks && c.Characters > 0 && int64(utf8.RuneCountInString(key)) != c.Characters:
		return fmt.Errorf("the key must have exactly %d characters, or the column the type text", c.Characters)
	case c.Kind == dialect.Integer || c.Kind == dialect.Number && c.Rounds && key != "NaN":
		_, fraction, _ := strings.Cut(key, ".")
		if digits := max(c.Digits, 0); !printedNumber.MatchString(key) || len(fraction) != digits {
			return fmt.Errorf("the key must be a number without leading zeros, and with %d digits after the point", digits)
		}
	}
	return nil
}
