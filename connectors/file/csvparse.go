package file

import "encoding/binary"

// The parsers of this file know only the usual spellings, and leave all others to the standard
// library. They work on words of eight bytes, because a loop over the characters of a value ends
// with a branch that is often mispredicted.

const (
	wordSize   = 8 // bytes
	zeroDigits = 0x3030303030303030
)

// wordAt returns the eight bytes from b[i] on, with the first in the lowest bits.
func wordAt(b []byte, i int) uint64 { return binary.LittleEndian.Uint64(b[i : i+wordSize]) }

// areDigits reports whether no byte of w exceeds 9.
func areDigits(w uint64) bool { return (w|(w+0x7676767676767676))&0x8080808080808080 == 0 }

// numberOf returns the number whose decimal digits are the bytes of w.
func numberOf(w uint64) uint64 {
	w = (w*10 + w>>8) & 0x00ff00ff00ff00ff
	w = (w*100 + w>>16) & 0x0000ffff0000ffff
	return (w*10_000 + w>>32) & 0xffffffff
}

// firstDigits returns the digits of the first n modulo 8 characters of w, or of all 8, after
// leading zeros.
func firstDigits(w uint64, n int) uint64 { return (w ^ zeroDigits) << (-n * 8 & 63) }

// parseBool parses true and false. ok is false for all other values.
func parseBool(b []byte) (value, ok bool) {
	if len(b) < len("true") || len(b) > len("false") {
		return false, false
	}
	// Both end with an e, so the first four letters and the last one decide.
	want := [2]uint32{'t' | 'r'<<8 | 'u'<<16 | 'e'<<24, 'f' | 'a'<<8 | 'l'<<16 | 's'<<24}[len(b)%2]
	return len(b) == len("true"), binary.LittleEndian.Uint32(b) == want && b[len(b)-1] == 'e'
}

// utcParser parses times such as 2006-01-02T15:04:05.999Z, several times as fast as package time.
// It remembers the last date, which the next row usually has too.
type utcParser struct {
	known    bool
	date     [len("2006-01-02T")]byte
	midnight int64 // seconds since 1970
}

// parse returns the time in b since 1970. It returns false for all other text, and for 29 February.
func (p *utcParser) parse(b []byte) (seconds, ns int64, ok bool) {
	const clockEnd = len("2006-01-02T15:04:05")
	if len(b) <= clockEnd || b[len(b)-1] != 'Z' {
		return 0, 0, false
	}
	if date := (*[len(p.date)]byte)(b); (!p.known || *date != p.date) && !p.setDate(date) {
		return 0, 0, false
	}
	const (
		zeroClock = 0x30303a30303a3030 // 00:00:00
		colons    = 0x0000ff0000ff0000
	)
	clock := wordAt(b, len(p.date)) ^ zeroClock
	pairs := clock*10 + clock>>8
	hour, minute, second := pairs&0xff, pairs>>24&0xff, pairs>>48&0xff
	if !areDigits(clock) || clock&colons != 0 || hour > 23 || minute > 59 || second > 59 {
		return 0, 0, false
	}
	seconds = p.midnight + int64(hour*60*60+minute*60+second)
	places := len(b) - clockEnd - len(".Z")
	if places < 0 {
		return seconds, 0, true
	}
	if b[clockEnd] != '.' || places == 0 || places > len(lastDigitNanos) {
		return 0, 0, false
	}
	// The word ends before the Z. The mask clears those of its bytes that precede the fraction.
	digits := (wordAt(b, len(b)-1-wordSize) ^ zeroDigits) &^ (^uint64(0) >> (uint(places) * 8))
	fraction, ok := numberOf(digits), areDigits(digits)
	if places > wordSize {
		first := uint64(b[clockEnd+1] - '0')
		fraction, ok = first*1e8+fraction, ok && first <= 9
	}
	return seconds, int64(fraction) * lastDigitNanos[places-1], ok
}

// lastDigitNanos has the nanoseconds that each digit of a fraction of a second stands for.
var lastDigitNanos = [...]int64{1e8, 1e7, 1e6, 1e5, 1e4, 1e3, 100, 10, 1}

// setDate remembers a date, or returns false if it is malformed.
func (p *utcParser) setDate(b *[len("2006-01-02T")]byte) bool {
	var highest byte // of all digits; other characters wrap around to more than 9
	two := func(tens, ones byte) uint {
		highest = max(highest, tens-'0', ones-'0')
		return uint(tens-'0')*10 + uint(ones-'0')
	}
	year, month, day := two(b[0], b[1])*100+two(b[2], b[3]), two(b[5], b[6]), two(b[8], b[9])
	if b[4] != '-' || b[7] != '-' || b[10] != 'T' || highest > 9 {
		return false
	}
	if year == 0 || month-1 >= 12 || day-1 >= daysBefore[month]-daysBefore[month-1] {
		return false
	}
	leap := year // the last year whose leap day, if it has one, has passed
	if month <= 2 {
		leap--
	}
	const epoch = 719_162 // days from the year 1 to 1970
	days := (year-1)*365 + leap/4 - leap/100 + leap/400 + daysBefore[month-1] + day - 1
	p.known, p.date, p.midnight = true, *b, (int64(days)-epoch)*24*60*60
	return true
}

// daysBefore has the days of a common year before each month, and in the whole year.
var daysBefore = [...]uint{0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365}
