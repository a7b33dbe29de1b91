package zone

import (
	"fmt"
	"math"
	"os"
	"strings"
	"time"
)

// identified caches the results of identify.
var identified cache[*time.Location, Zone]

// ruledZone returns the zone of a location that is not made by time.FixedZone, without an offset.
func ruledZone(loc *time.Location) (Zone, error) {
	if z, ok := identified.get(loc); ok {
		return z, nil
	}
	if n, ok := numbers()[loc.String()]; ok {
		return listed(ruled, n), nil
	}
	z, err := identify(loc)
	if err == nil {
		identified.put(loc, z)
	}
	return z, err
}

// periods are those in which the rules of a location must agree with those of the database, in the order
// in which they are tried. The database tells zones apart only from 1970 on, and zone files list changes
// until 2037. Another edition may differ in later years, or have corrected earlier ones.
var periods = []struct{ from, to int }{{1970, 2040}, {2010, 2020}}

// identify finds the rules of a location whose name does not tell them, such as time.Local.
func identify(loc *time.Location) (Zone, error) {
	// The path of a zone file is tried first. That saves the search, and finds the zone's usual name.
	link, _ := os.Readlink("/etc/localtime")
	var candidates []string
	for _, path := range []string{loc.String(), link} {
		_, name, _ := strings.Cut(path, "zoneinfo/")
		if _, ok := numbers()[name]; ok {
			candidates = append(candidates, name)
		}
	}
	candidates = append(candidates, names()...)
	best := ""
	for i := 0; i < len(periods) && best == ""; i++ {
		best = closest(loc, candidates, newYear(periods[i].from), newYear(periods[i].to))
	}
	if best == "" {
		return Zone{}, fmt.Errorf("its zone %.40q has other rules than any of the time zone database, so other hosts can't know them; "+
			"convert the time with UTC, or with In and a result of time.LoadLocation", loc)
	}
	z := listed(ruled, numbers()[best])
	z.setName(renameAt, loc.String()) // a longer name, such as the path of a zone file, becomes that of the rules
	return z, nil
}

// closest returns the first of the candidates that have agreed with loc longest before the time to, or ""
// if none has since the time from.
func closest(loc *time.Location, candidates []string, from, to int64) (best string) {
	for _, name := range candidates {
		rules, err := time.LoadLocation(name)
		if err != nil {
			continue
		}
		switch since := agreeSince(loc, rules, to); {
		case since == always:
			return name
		case since <= from:
			best, from = name, since-1
		}
	}
	return best
}

// newYear returns the start of a year in seconds since 1970.
func newYear(year int) int64 { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).Unix() }

// always is the result of agreeSince for locations with the same rules.
const always = math.MinInt64

// agreeSince returns the time from which on, and until the time to, two locations have the same offsets and
// abbreviations. Times are in seconds since 1970.
func agreeSince(a, b *time.Location, to int64) int64 {
	for since := to; ; {
		x, y := time.Unix(since-1, 0).In(a), time.Unix(since-1, 0).In(b)
		nameX, offsetX := x.Zone()
		if nameY, offsetY := y.Zone(); nameX != nameY || offsetX != offsetY {
			return since
		}
		if since = max(startOf(x), startOf(y)); since == always {
			return always
		}
	}
}

// startOf returns the time of the last change of t's zone, or always.
func startOf(t time.Time) int64 {
	if start, _ := t.ZoneBounds(); !start.IsZero() {
		return start.Unix()
	}
	return always
}
