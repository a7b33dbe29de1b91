package csvindex

// Summary describes a text that need not begin with a row.
type Summary struct {
	OddQuotes  bool // the number of quotes is odd
	LoneReturn bool // a carriage return is followed by something other than a newline
	ASCII      bool // all bytes are characters of ASCII
}

// Summarize returns the summary of text.
func Summarize(text []byte) Summary { return summarize(text) }

// Set is a set of characters of ASCII. Bit h of element l stands for the character h<<4|l, so that
// a vector instruction can look up 32 bytes.
type Set [16]byte

// Put adds c to the set, or removes it. It ignores bytes that are not ASCII.
func (s *Set) Put(c byte, member bool) {
	s[c%16] &^= 1 << (c / 16)
	if member {
		s[c%16] |= 1 << (c / 16)
	}
}

// Has reports whether c is in the set.
func (s *Set) Has(c byte) bool { return s[c%16]>>(c/16)&1 != 0 }

// SkipLines returns the length of the complete lines at the beginning of text that have no quotes
// and begin with a character of first. It is several times as fast as an Index.
func SkipLines(text []byte, first *Set) int { return skipLines(text, first) }
