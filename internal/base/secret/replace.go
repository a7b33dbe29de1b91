package secret

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
)

// Replace replaces each secret in text, plain or URL-escaped, with replacement(name). A position
// that has the name in place of the value neither reveals a secret nor changes when it is rotated.
//
// NB: the stored identity of an HTTP stream depends on what is matched.
func (s *Set) Replace(text string, replacement func(name string) string) string {
	var forms []entry
	for _, e := range s.trimmed() {
		inPath := (&url.URL{Path: e.value}).EscapedPath()
		asUser := url.User(e.value).String()
		for _, form := range []string{e.value, url.QueryEscape(e.value), url.PathEscape(e.value), inPath, asUser} {
			if strings.Contains(text, form) {
				forms = append(forms, entry{e.name, form})
			}
		}
	}
	slices.SortStableFunc(forms, func(a, b entry) int { return cmp.Compare(len(b.value), len(a.value)) })
	inWordAt := func(i int) bool { return i >= 0 && i < len(text) && inWord(text[i]) }
	var b strings.Builder
	for at := 0; at < len(text); {
		i := slices.IndexFunc(forms, func(e entry) bool {
			return strings.HasPrefix(text[at:], e.value) &&
				(len(e.value) >= Long || !inWordAt(at-1) && !inWordAt(at+len(e.value)))
		})
		if i < 0 {
			b.WriteByte(text[at])
			at++
			continue
		}
		b.WriteString(replacement(forms[i].name))
		at += len(forms[i].value)
	}
	return b.String()
}

// trimmed returns the entries without white space around their values. Of entries with equal values
// it keeps the newest.
func (s *Set) trimmed() (all []entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		e.value = strings.TrimSpace(e.value)
		all = slices.DeleteFunc(all, func(old entry) bool { return old.value == e.value })
		all = append(all, e)
	}
	return all
}
