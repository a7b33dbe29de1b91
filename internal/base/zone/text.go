package zone

import (
	"fmt"
	"strings"
	"time"
)

// String returns the text from which Parse makes the location of z. That is "" for UTC. Otherwise it is
// a name in the database or a fixed offset, then a space and the location's name if that is another:
// "Europe/Berlin", "Europe/Berlin Local", "+01:00", "+01:00 CET". z must be a result of Of.
func (z Zone) String() string {
	rules, name := offsetText(z.offset()), ""
	switch z[kindAt] {
	case fixed:
		name = z.name(numberAt)
	case fixedListed:
		name, _ = z.rules()
	case ruled:
		rules, _ = z.rules()
		name = z.name(renameAt)
	default:
		return ""
	}
	if name == "" {
		return rules
	}
	return rules + " " + name
}

func offsetText(offset int) string {
	sign := '+'
	if offset < 0 {
		sign, offset = '-', -offset
	}
	return strings.TrimSuffix(fmt.Sprintf("%c%02d:%02d:%02d", sign, offset/3600, offset/60%60, offset%60), ":00")
}

// parsed caches the results of Parse.
var parsed cache[string, *time.Location]

// Parse is the inverse of Zone.String.
func Parse(text string) (*time.Location, error) {
	if text == "" {
		return time.UTC, nil
	}
	if loc, ok := parsed.get(text); ok {
		return loc, nil
	}
	loc, err := parse(text)
	if err == nil {
		parsed.put(text, loc)
	}
	return loc, err
}

func parse(text string) (*time.Location, error) {
	rules, name, _ := strings.Cut(text, " ")
	if _, ok := numbers()[rules]; ok {
		return loadAs(rules, name)
	}
	var sign rune
	var hours, minutes, seconds int
	_, _ = fmt.Sscanf(rules, "%c%d:%d:%d", &sign, &hours, &minutes, &seconds) // the text is compared below
	offset := hours*3600 + minutes*60 + seconds
	if sign == '-' {
		offset = -offset
	}
	if offsetText(offset) != rules {
		return nil, fmt.Errorf("%.40q is no time zone: write a name such as Europe/Berlin, or an offset such as +01:00", rules)
	}
	return time.FixedZone(name, offset), nil
}
