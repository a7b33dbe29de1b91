package secret

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
)

// wordSecret is the length from which a secret is replaced if it is a whole word. A shorter one must
// also stand where a credential does: after '=', ':' or '/'.
const wordSecret = 4

// partsOf returns value, and the parts of it that a message may have on their own: the lines of a
// key, and the password, path and query of a URL.
func partsOf(value string) []string {
	parts := []string{value, strings.TrimSpace(value)}
	for line := range strings.Lines(value) {
		if line = strings.TrimSpace(line); len(line) >= 2*Long && !strings.HasPrefix(line, "-----") {
			parts = append(parts, line)
		}
	}
	if u, err := url.Parse(parts[1]); err == nil && u.Scheme != "" {
		if password, _ := u.User.Password(); password != "" {
			parts = append(parts, password)
		}
		for _, part := range []string{u.Path, u.RawQuery} {
			if strings.HasPrefix(u.Scheme, "http") && len(part) >= 2*Long {
				parts = append(parts, part)
			}
		}
	}
	return parts
}

// formsOf returns the ways in which a text may have value, apart from the escapes of URLs, which
// matchLength knows.
func formsOf(value string) []string {
	forms := []string{value}
	if plain, err := url.PathUnescape(value); err == nil {
		forms = append(forms, plain)
	}
	forms = append(forms, inShell(value)...)
	for range 2 { // an error that quotes a value may be quoted itself
		for _, f := range forms {
			forms = append(forms, inner(strconv.Quote(f)), inner(strconv.QuoteToASCII(f)), inJSON(f, true), inJSON(f, false))
		}
		slices.Sort(forms)
		forms = slices.Compact(forms)
	}
	if len(value) >= Long {
		forms = append(forms, base64.RawStdEncoding.EncodeToString([]byte(value)), base64.RawURLEncoding.EncodeToString([]byte(value)))
	}
	return forms
}

// inShell returns value as a part of a word in a hint, in '…' and in $'…'.
func inShell(value string) []string {
	escaped := strings.TrimPrefix(exit.Quote("\x00"+value), `$'\000`)
	return []string{strings.ReplaceAll(value, "'", `'\''`), strings.TrimSuffix(escaped, "'")}
}

func inner(quoted string) string { return quoted[1 : len(quoted)-1] }

func inJSON(value string, escapeHTML bool) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(escapeHTML)
	_ = e.Encode(value) // every string can be encoded
	return inner(strings.TrimSuffix(b.String(), "\n"))
}

// Redact returns text with "***" in place of each secret. A command in a hint does not run with that mask.
func (s *Set) Redact(text string) string {
	forms := s.forms.Load()
	if forms == nil {
		return text
	}
	var hidden []bool // by byte of text, because secrets may overlap; nil: none
	for _, f := range *forms {
		for i := range len(text) {
			if c := text[i]; c != f[0] && c != '%' && c != '+' {
				continue
			}
			n := matchLength(text[i:], f)
			if n == 0 || len(f) < Long && !standsAlone(text[:i], text[i+n:], len(f) < wordSecret) {
				continue
			}
			if hidden == nil {
				hidden = make([]bool, len(text))
			}
			for j := range n {
				hidden[i+j] = true
			}
		}
	}
	if hidden == nil {
		return text
	}
	var b strings.Builder
	for i, h := range hidden {
		switch {
		case !h:
			b.WriteByte(text[i])
		case i == 0 || !hidden[i-1]:
			b.WriteString(advice.Mask)
		}
	}
	return advice.GuardMasks(b.String())
}

// matchLength returns the length of form at the start of text, or 0 if it is not there. Each byte
// may be escaped as in a URL, because each part of a URL escapes other bytes.
func matchLength(text, form string) int {
	for i := range len(form) {
		c, rest := form[i], text[min(i, len(text)):]
		if rest != "" && rest[0] == '%' {
			return matchEscape(rest, form[i:], i)
		}
		if rest == "" || rest[0] != c && (rest[0] != '+' || c != ' ') {
			return 0
		}
	}
	return len(form)
}

// matchEscape is matchLength for a text that begins with '%', after n bytes have matched. The '%'
// may begin an escape in a URL that is itself in a query, begin a plain escape, or stand for itself.
func matchEscape(text, form string, n int) int {
	c := form[0]
	for _, e := range [...]struct {
		fits   bool
		length int
	}{
		{strings.HasPrefix(text, "%25") && isEscape(text[3:], c), 5},
		{isEscape(text[1:], c) || c == ' ' && isEscape(text[1:], '+'), 3},
		{c == '%', 1},
	} {
		if !e.fits {
			continue
		}
		if m := matchLength(text[e.length:], form[1:]); m > 0 || len(form) == 1 {
			return n + e.length + m
		}
	}
	return 0
}

// isEscape reports whether text begins with c as two hexadecimal digits.
func isEscape(text string, c byte) bool {
	const lower, upper = "0123456789abcdef", "0123456789ABCDEF"
	return len(text) >= 2 && (text[0] == lower[c>>4] || text[0] == upper[c>>4]) && (text[1] == lower[c&15] || text[1] == upper[c&15])
}

// standsAlone reports whether what is between before and after is a whole word, and with
// asCredential whether it also follows '=', ':' or '/'.
func standsAlone(before, after string, asCredential bool) bool {
	last := byte(' ')
	if n := len(before); n > 0 {
		last = before[n-1]
		if plain, err := url.PathUnescape(before[max(0, n-3):]); err == nil && n >= 3 && len(plain) == 1 {
			last = plain[0]
		}
	}
	if after != "" && inWord(after[0]) || inWord(last) {
		return false
	}
	return !asCredential || last == '=' || last == ':' || last == '/'
}

func inWord(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}
