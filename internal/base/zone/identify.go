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

// identify finds the rules of a location whose name does not tell them, such as time.Local. The
// database tells zones apart only from 1970 on, so an older difference does not count.
func identify(loc *time.Location) (Zone, error) {
	// This host's zone is tried first. That saves the search, and finds its usual name.
	link, _ := os.Readlink("/etc/localtime")
	_, hosts, _ := strings.Cut(link, "zoneinfo/")
	best, since := -1, int64(1)
	for i := -1; i < len(names()) && since != always; i++ {
		n := i
		if i < 0 {
			n = numbers()[hosts]
		}
		if rules, err := time.LoadLocation(names()[n]); err == nil {
			if s := agreeSince(loc, rules); s < since {
				best, since = n, s
			}
		}
	}
	if best < 0 {
		return Zone{}, fmt.Errorf("its zone %.40q has other rules than any of the time zone database, so other hosts can't know them; "+
			"convert the time with UTC, or with In and a result of time.LoadLocation", loc)
	}
	z := listed(ruled, best)
	z.setName(renameAt, loc.String()) // a longer name, such as the path of a zone file, becomes that of the rules
	return z, nil
}

// always is the result of agreeSince for locations with the same rules.
const always = math.MinInt64

// horizon is the time up to which rules are compared, in seconds since 1970. Zone files list changes
// until 2037, and then repeat one year.
const horizon = (2040 - 1970) * 365 * 24 * 3600

// agreeSince returns the time from which on two locations have the same offsets and abbreviations, in
// seconds since 1970.
func agreeSince(a, b *time.Location) int64 {
	for since := int64(horizon); ; {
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
