package exit

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote joins words with spaces, and quotes them for a shell where necessary: a path with a space stays one
// argument.
func Quote(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = quote(w)
	}
	return strings.Join(quoted, " ")
}

func quote(word string) string {
	switch {
	case strings.ContainsFunc(word, unprintable): // a line break would end the command, so use $'…'
		var b strings.Builder
		for _, c := range []byte(word) {
			switch {
			case c == '\'' || c == '\\':
				b.WriteByte('\\')
				b.WriteByte(c)
			case c < ' ' || c >= 0x7f:
				fmt.Fprintf(&b, `\%03o`, c)
			default:
				b.WriteByte(c)
			}
		}
		return "$'" + b.String() + "'"
	case word == "" || word[0] == '=' || hasHome(word) || strings.ContainsFunc(word, special):
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return word
}

// unprintable reports whether a message or a terminal would not show r as it is.
func unprintable(r rune) bool { return r == utf8.RuneError || !unicode.IsGraphic(r) }

// hasHome reports whether a shell may replace a tilde in word. Bash does that in any word that looks like an assignment.
func hasHome(word string) bool {
	return word[0] == '~' || strings.Contains(word, "=~") || strings.Contains(word, ":~")
}

// special reports whether a shell may interpret r.
func special(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("@%+=:,./_-~", r)
}
