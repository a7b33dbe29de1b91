package kryo

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// defineTimes adds the dates and times. Kryo 5 has serializers for java.time, whereas Kryo 2 writes
// the private fields of these classes in the order of their names.
func defineTimes() {
	const prefix = "java.time."
	define(func(d *decoder) any { return time.UnixMilli(d.uvarlong()).UTC() }, "java.", "util.Date", "sql.Date", "sql.Time")
	define((*decoder).timestamp, "java.sql.", "Timestamp")
	define((*decoder).instant, prefix, "Instant")
	define((*decoder).duration, prefix, "Duration")
	define(func(d *decoder) any { return d.localDate() }, prefix, "LocalDate")
	define(func(d *decoder) any { return d.localTime() }, prefix, "LocalTime")
	define(func(d *decoder) any { return d.localDateTime() }, prefix, "LocalDateTime")
	define(func(d *decoder) any { return d.offsetDateTime() }, prefix, "OffsetDateTime")
	define((*decoder).zonedDateTime, prefix, "ZonedDateTime")
	define(func(d *decoder) any { return d.zoneOffset() }, prefix, "ZoneOffset")
	define((*decoder).zoneRegion, prefix, "ZoneRegion")
	define(func(d *decoder) any { return int64(d.year()) }, prefix, "Year")
	define((*decoder).yearMonth, prefix, "YearMonth")
	define((*decoder).monthDay, prefix, "MonthDay")
	define((*decoder).period, prefix, "Period")
}

// Limits of java.time.
const (
	maxYear    = 999_999_999
	maxSeconds = 31_557_014_167_219_200 // of an Instant
	maxOffset  = 18 * 3600
)

// within returns v, and fails unless it is in [lo, hi].
func (d *decoder) within(v, lo, hi int) int {
	if v < lo || v > hi {
		d.Damaged("a part of a time in Kryo is %d, not between %d and %d", v, lo, hi)
		return lo
	}
	return v
}

func (d *decoder) nanos(v int) int64 { return int64(d.within(v, 0, 999_999_999)) }

// timestamp reads a java.sql.Timestamp: milliseconds since 1970, and then nanoseconds that replace
// the fraction of the second.
func (d *decoder) timestamp() any {
	seconds := time.UnixMilli(d.uvarlong()).Unix()
	return time.Unix(seconds, d.nanos(d.uvarint())).UTC()
}

func (d *decoder) instant() any {
	var seconds, nanos int64
	if d.v5 {
		seconds, nanos = d.uvarlong(), d.nanos(d.uvarint())
	} else {
		nanos, seconds = d.nanos(d.varint()), d.varlong()
	}
	if seconds < -maxSeconds || seconds > maxSeconds {
		d.Damaged("an Instant in Kryo of %d seconds", seconds)
	}
	return time.Unix(seconds, nanos).UTC()
}

func (d *decoder) duration() any {
	var seconds, nanos int64
	if d.v5 {
		seconds, nanos = int64(d.fixed(8)), d.nanos(d.uvarint())
	} else {
		nanos, seconds = d.nanos(d.varint()), d.varlong()
	}
	if limit := int64(math.MaxInt64 / time.Second); seconds < -limit || seconds >= limit {
		d.Unsupported("a java.time.Duration of more than 292 years")
	}
	return time.Duration(seconds)*time.Second + time.Duration(nanos)
}

func (d *decoder) year() int {
	if d.v5 {
		return d.within(d.uvarint(), -maxYear, maxYear)
	}
	return d.within(d.varint(), -maxYear, maxYear)
}

// localDate returns the beginning of the day in UTC.
func (d *decoder) localDate() time.Time {
	var year, month, day int
	if d.v5 {
		year, month, day = d.year(), int(d.Uint8()), int(d.Uint8())
	} else {
		day, month, year = int(d.fixed(2)), int(d.fixed(2)), d.year()
	}
	t := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	if t.Day() != day || int(t.Month()) != month {
		d.Damaged("a date in Kryo of %d-%02d-%02d", year, month, day)
	}
	return t
}

// localTime returns the time since midnight.
func (d *decoder) localTime() time.Duration {
	var hms [3]int
	var nanos int
	if d.v5 { // trailing zeros are omitted, and the last part written is then complemented
		last := false
		for i := 0; i < len(hms) && !last; i++ {
			hms[i] = int(int8(d.Uint8()))
			if last = hms[i] < 0; last {
				hms[i] = ^hms[i]
			}
		}
		if !last {
			nanos = d.uvarint()
		}
	} else {
		hms[0], hms[1], nanos, hms[2] = int(d.Uint8()), int(d.Uint8()), d.varint(), int(d.Uint8())
	}
	seconds := d.within(hms[0], 0, 23)*3600 + d.within(hms[1], 0, 59)*60 + d.within(hms[2], 0, 59)
	return time.Duration(seconds)*time.Second + time.Duration(d.nanos(nanos))
}

// localDateTime returns the time as if it were in UTC.
func (d *decoder) localDateTime() time.Time {
	if d.v5 {
		return d.localDate().Add(d.localTime())
	}
	return field[time.Time](d, "java.time.LocalDate").Add(field[time.Duration](d, "java.time.LocalTime"))
}

func (d *decoder) offsetDateTime() dynamic.Zoned {
	if d.v5 {
		return d.inZone(d.localDateTime(), d.zoneOffset())
	}
	return d.inZone(field[time.Time](d, "java.time.LocalDateTime"), field[string](d, "java.time.ZoneOffset"))
}

// zonedDateTime returns the time with the offset that its zone had.
func (d *decoder) zonedDateTime() any {
	if d.v5 {
		return d.inZone(d.localDateTime(), d.text())
	}
	t := d.offsetDateTime()
	t.Zone, _ = d.tagged().(string)
	return t
}

// zoneOffset returns the id of an offset, such as Z or +05:30.
func (d *decoder) zoneOffset() string {
	const notQuarters = 127
	var seconds int
	if !d.v5 {
		seconds = d.varint()
	} else if quarters := int8(d.Uint8()); quarters != notQuarters {
		seconds = int(quarters) * 900
	} else {
		seconds = int(int32(d.fixed(4)))
	}
	sign := '+'
	if seconds = d.within(seconds, -maxOffset, maxOffset); seconds == 0 {
		return "Z"
	} else if seconds < 0 {
		sign, seconds = '-', -seconds
	}
	return strings.TrimSuffix(fmt.Sprintf("%c%02d:%02d:%02d", sign, seconds/3600, seconds/60%60, seconds%60), ":00")
}

func (d *decoder) zoneRegion() any {
	if d.v5 {
		return d.text()
	}
	return field[string](d, "java.lang.String")
}

var (
	fixedZone = regexp.MustCompile(`^(?:Z|UTC|GMT|UT|)(?:([+-])([01]\d):([0-5]\d)(?::([0-5]\d))?)?$`)
	region    = regexp.MustCompile(`^[A-Z][\w+-]{1,30}(?:/[\w+-]{1,30}){0,2}$`)
	regions   sync.Map // *time.Location by id
)

// inZone interprets local as a wall-clock time in the zone id. Kryo 5 does not store the offset, so
// an ambiguous time resolves to the earlier instant, as it does when Flink restores it.
func (d *decoder) inZone(local time.Time, id string) dynamic.Zoned {
	at := func(offset int) dynamic.Zoned {
		return dynamic.Zoned{Time: local.Add(-time.Duration(offset) * time.Second).In(time.FixedZone("", offset)), Zone: id}
	}
	if m := fixedZone.FindStringSubmatch(id); m != nil && id != "" {
		offset := 0
		for _, digits := range m[2:] {
			n, _ := strconv.Atoi(m[1] + digits) // zero if the part is missing
			offset = offset*60 + n
		}
		return at(offset)
	}
	if zone := loadRegion(id); zone != nil {
		for _, near := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
			_, offset := local.Add(near).In(zone).Zone()
			if _, actual := at(offset).Time.In(zone).Zone(); actual == offset {
				return at(offset)
			}
		}
	}
	d.Unsupported("the time %s in the zone %.100q, which this machine's tzdata lacks,", local.Format(time.DateTime), id)
	return dynamic.Zoned{}
}

// loadRegion returns the rules of a zone such as Europe/Berlin, or nil.
func loadRegion(id string) *time.Location {
	if zone, ok := regions.Load(id); ok {
		return zone.(*time.Location)
	}
	if !region.MatchString(id) || id == "Local" {
		return nil
	}
	zone, err := time.LoadLocation(id)
	if err != nil {
		return nil
	}
	regions.Store(id, zone)
	return zone
}

var (
	yearMonthNames = &dynamic.Names{Type: "java.time.YearMonth", Fields: []string{"year", "month"}}
	monthDayNames  = &dynamic.Names{Type: "java.time.MonthDay", Fields: []string{"month", "day"}}
	periodNames    = &dynamic.Names{Type: "java.time.Period", Fields: []string{"years", "months", "days"}}
)

func (d *decoder) yearMonth() any {
	var year, month int
	if d.v5 {
		year, month = d.year(), int(d.Uint8())
	} else {
		month, year = d.varint(), d.year()
	}
	return dynamic.Struct{Names: yearMonthNames, Values: []any{int64(year), int64(d.within(month, 1, 12))}}
}

func (d *decoder) monthDay() any {
	var month, day int
	if d.v5 {
		month, day = int(d.Uint8()), int(d.Uint8())
	} else {
		day, month = d.varint(), d.varint()
	}
	return dynamic.Struct{Names: monthDayNames, Values: []any{int64(d.within(month, 1, 12)), int64(d.within(day, 1, 31))}}
}

func (d *decoder) period() any {
	var years, months, days int
	if d.v5 {
		years, months, days = d.uvarint(), d.uvarint(), d.uvarint()
	} else {
		days, months, years = d.varint(), d.varint(), d.varint()
	}
	return dynamic.Struct{Names: periodNames, Values: []any{int64(years), int64(months), int64(days)}}
}
