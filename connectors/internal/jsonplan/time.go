package jsonplan

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"time"
)

const (
	secondsPerDay = 24 * 60 * 60
	// unixDays is the number of days from 1 March of the year -400 to 1 January 1970.
	unixDays = 719468 + 146097
)

// pairs checks 8 bytes against a pattern that has '0' for each digit; separators has 0xff for its
// other bytes. Each byte of the result is the two-digit number that begins there.
func pairs(w uint64, pattern string, separators uint64) (uint64, bool) {
	w ^= word([]byte(pattern), 0)
	return w*10 + w>>8, (w+0x76*ones|w)&highs|w&separators == 0
}

// time reads a string in the strict form of RFC 3339, with the result of ParseTime.
func (s *scanner) time(i int) (time.Time, int) {
	b := s.in
	date, ok1 := pairs(b.word(i+1), "0000-00-", 0xff0000ff00000000)
	middle, ok2 := pairs(b.word(i+9), "00T00:00", 0x0000ff0000ff0000)
	clock, ok3 := pairs(b.word(i+12), "00:00:00", 0x0000ff0000ff0000)
	year, month, day := uint32(byte(date))*100+uint32(byte(date>>16)), uint32(byte(date>>40)), uint32(byte(middle))
	hour, minute, second := int64(byte(clock)), int64(byte(clock>>24)), int64(byte(clock>>48))
	if b[i] != '"' || !ok1 || !ok2 || !ok3 || month-1 > 11 || day == 0 || hour > 23 || minute > 59 || second > 59 ||
		day > 28 && days(year, month, day) >= days(year, month+1, 1) {
		return time.Time{}, s.bad
	}
	seconds := days(year, month, day)*secondsPerDay + hour*3600 + minute*60 + second
	var nanos uint64
	if i += 20; b[i] == '.' {
		start := i + 1
		if nanos, i = digits(b, start, 0); i == start || i > start+9 {
			return time.Time{}, s.bad
		}
		nanos *= powers[9-(i-start)]
	}
	if b[i] == 'Z' && b[i+1] == '"' {
		return time.Unix(seconds, int64(nanos)).UTC(), i + 2
	}
	zone, ok := pairs(b.word(i+1)<<16>>16, "00:00\"\x00\x00", 0xffffff0000ff0000)
	if hour, minute = int64(byte(zone)), int64(byte(zone>>24)); !ok || b[i] != '+' && b[i] != '-' || hour > 23 || minute > 59 {
		return time.Time{}, s.bad
	}
	offset := hour*3600 + minute*60
	if b[i] == '-' {
		offset = -offset
	}
	return time.Unix(seconds-offset, int64(nanos)).In(fixedZone(int(offset))), i + 7
}

// fixedZone returns the location of a time whose text has an offset.
func fixedZone(offset int) *time.Location {
	if offset == 0 {
		return time.UTC
	}
	return time.FixedZone("", offset)
}

// ParseTime is time.Time.UnmarshalText with a result that is the same on each host. The library returns
// time.Local if the offset happens to be that of the host, and with it the host's names and summer time.
func ParseTime(text []byte) (t time.Time, err error) {
	if err := t.UnmarshalText(text); err != nil {
		return time.Time{}, err
	}
	return inFixedZone(t), nil
}

func inFixedZone(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.In(fixedZone(offset))
}

// FixedZones makes the library read times as ParseTime does.
var FixedZones = json.WithUnmarshalers(json.UnmarshalFromFunc(unmarshalTime))

func unmarshalTime(d *jsontext.Decoder, t *time.Time) error {
	err := json.UnmarshalDecode(d, t, json.WithUnmarshalers(nil)) // or it would call this function again
	*t = inFixedZone(*t)
	return err
}

// ForRFC3339 returns t in UTC if its offset is not a whole number of minutes. The library would
// truncate the offset, and so write another instant. Most zones have such an offset for early dates,
// including the zero time.
func ForRFC3339(t time.Time) time.Time {
	if _, offset := t.Zone(); offset%60 != 0 {
		return t.UTC()
	}
	return t
}

// ExactTimes makes the library apply ForRFC3339.
var ExactTimes = json.WithMarshalers(json.MarshalToFunc(func(e *jsontext.Encoder, t time.Time) error {
	if exact := ForRFC3339(t); exact != t {
		return json.MarshalEncode(e, exact)
	}
	return errors.ErrUnsupported
}))

// days returns the number of days since 1970. The month may be 13. It counts years from March, so
// that the leap day is the last.
func days(year, month, day uint32) int64 {
	if year += 400; month < 3 {
		year, month = year-1, month+12
	}
	return int64(year*365+year/4-year/100+year/400+(153*(month-3)+2)/5+day-1) - unixDays
}

// writeTime appends t in the layout time.RFC3339Nano, or returns nil if RFC 3339 can't represent it.
func writeTime(b []byte, t time.Time) []byte {
	_, offset := t.Zone()
	seconds := t.Unix() + int64(offset) - days(0, 1, 1)*secondsPerDay // since the year 0
	if offset%60 != 0 || offset <= -secondsPerDay || offset >= secondsPerDay ||
		uint64(seconds) >= uint64(days(10000, 1, 1)-days(0, 1, 1))*secondsPerDay {
		return nil
	}
	year, month, day := t.Date()
	clock := uint32(uint64(seconds) % secondsPerDay)
	b = append(b, `"0000-00-00T00:00:00.000000000`...)
	out := b[len(b)-30:]
	putPair(out[1:], uint32(year)/100)
	putPair(out[3:], uint32(year)%100)
	putPair(out[6:], uint32(month))
	putPair(out[9:], uint32(day))
	putPair(out[12:], clock/3600)
	putPair(out[15:], clock/60%60)
	putPair(out[18:], clock%60)
	if nanos := uint32(t.Nanosecond()); nanos == 0 {
		b = b[:len(b)-10]
	} else {
		putPair(out[21:], nanos/1e7)
		putPair(out[23:], nanos/1e5%100)
		putPair(out[25:], nanos/1e3%100)
		putPair(out[27:], nanos/10%100)
		out[29] += byte(nanos % 10)
		for b[len(b)-1] == '0' {
			b = b[:len(b)-1]
		}
	}
	if offset == 0 {
		return append(b, `Z"`...)
	}
	b = append(b, `+00:00"`...)
	if out = b[len(b)-7:]; offset < 0 {
		out[0], offset = '-', -offset
	}
	putPair(out[1:], uint32(offset)/3600)
	putPair(out[4:], uint32(offset)/60%60)
	return b
}

// putPair writes v, which is less than 100, as two digits.
func putPair(b []byte, v uint32) { b[1], b[0] = '0'+byte(v%10), '0'+byte(v/10) }
