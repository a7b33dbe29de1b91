package http

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/secret"
)

// hidden is shown in place of a credential.
const hidden = "***"

// address is a URL of the program. Only requests get the whole URL.
type address struct {
	url string
	// shown is the URL without user and password, and with hidden in place of each Env.Secret and of
	// the value of each query parameter that is named like a credential.
	shown string
	// sum is a hash of the URL with the name of each Env.Secret in place of its value.
	sum string
	// name is for the positions of records, which those who may only read can see. It has a hash in
	// place of the query. Skips are persisted with it.
	name string
	// shared is set if another URL of the source is shown in the same way.
	shared bool
}

var (
	userPart       = regexp.MustCompile(`^([^/?#]*//)[^/?#]*@`)
	credentialPart = regexp.MustCompile(`(?i)([?&](?:[\w.-]*(?:token|secret|password|signature|credential|(?:api|access|auth)[_-]?key)|auth|authorization|jwt|sig)=)([^&#]*)`)
)

// newAddress must be called after the program's build function has read all its secrets.
func newAddress(text string) *address {
	named := secret.Known.Replace(text, func(name string) string { return hidden + url.QueryEscape(name) })
	a := &address{url: text, sum: sumOf(named)}
	a.shown = userPart.ReplaceAllString(hideSecrets(text), "$1")
	a.shown = credentialPart.ReplaceAllString(a.shown, "${1}"+hidden)
	a.name, _, _ = strings.Cut(a.shown, "?")
	if u, err := url.Parse(a.shown); err == nil && u.Host != "" {
		a.name = u.Scheme + "://" + u.Host + u.EscapedPath()
	}
	if u, err := url.Parse(named); err == nil {
		named = u.Redacted() // a password could be guessed from the hash
	}
	a.name += " (" + sumOf(named)[:8] + ")"
	return a
}

func sumOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:8])
}

func hideSecrets(text string) string {
	return secret.Known.Replace(text, func(string) string { return hidden })
}

// check returns an error unless the URL is one of HTTP.
func (a *address) check() error {
	u, err := url.Parse(a.url)
	switch {
	case err != nil: // err quotes parts of the URL, and a wrong character may hide where a password ends
		return fmt.Errorf("URL %q: it is not valid; check the port, and escape passwords and tokens with url.QueryEscape",
			a.shown[strings.LastIndex(a.shown, "@")+1:])
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return fmt.Errorf("URL %q: it must begin with http:// or https://", a.shown)
	}
	return nil
}

// hide returns err with a text without credentials. The client quotes the URL, and a server may.
func hide(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	if e, ok := errors.AsType[*url.Error](err); ok {
		text = strings.Replace(text, e.Error(), e.Err.Error(), 1)
	}
	return &hiddenError{err, credentialInText.ReplaceAllString(hideSecrets(text), "${1}"+hidden)}
}

// credentialInText is credentialPart for a URL that other words follow.
var credentialInText = regexp.MustCompile(strings.Replace(credentialPart.String(), "[^&#]*", `[^&#\s"',:<]*`, 1))

type hiddenError struct {
	cause error
	text  string
}

func (e *hiddenError) Error() string { return e.text }
func (e *hiddenError) Unwrap() error { return e.cause }

// addresses are the streams that a program names.
type addresses []*address

func newAddresses(urls []string) (all addresses) {
	for _, u := range urls {
		a := newAddress(u)
		for _, other := range all {
			if other.shown == a.shown {
				a.shared, other.shared = true, true
			}
		}
		all = append(all, a)
	}
	return all
}

// start returns the position before the first event.
func (a *address) start() position { return position{URL: a.shown, Sum: a.sum, Shared: a.shared} }

// resolve returns the stream that continues from a stored position, or nil, and the position as it is
// stored from now on. The enumerator and the readers all call it, and so agree without a message.
//
// A stream continues if it has the same sum, or else if it alone differs only in credentials, and
// these have never told streams apart.
func (all addresses) resolve(p position) (*address, position) {
	alike := func(a *address) bool { return a.shown == p.URL }
	sum := p.Sum
	if sum == "" {
		old := newAddress(p.URL)
		alike, sum = func(a *address) bool { return a.fits(old.shown) }, old.sum
		// The URL may have a secret that the program does not read any more.
		p.URL, p.Sum = hostPart.FindString(old.shown)+hidden, sumOf(p.URL)
	}
	found := slices.DeleteFunc(slices.Clone(all), func(a *address) bool { return a.sum != sum && sumOf(a.url) != sum })
	if len(found) == 0 {
		found = slices.DeleteFunc(slices.Clone(all), func(a *address) bool { return !alike(a) })
		if p.Shared = p.Shared || len(found) > 1; p.Shared || len(found) == 0 {
			p.Unused = true
			return nil, p
		}
	}
	now := found[0].start()
	now.Last = p.Last
	return found[0], now
}

var hostPart = regexp.MustCompile(`^[^/?#]*//[^/?#]*/?`)

// fits reports whether text is a.shown with any value in place of each secret.
func (a *address) fits(text string) bool {
	path, query, _ := strings.Cut(regexp.QuoteMeta(a.shown), `\?`)
	pattern := strings.ReplaceAll(path, regexp.QuoteMeta(hidden), `[^/?]*`)
	if strings.Contains(a.shown, "?") {
		pattern += `\?` + strings.ReplaceAll(query, regexp.QuoteMeta(hidden), `[^&]*`)
	}
	ok, _ := regexp.MatchString("^"+pattern+"$", text) // a URL that is not UTF-8 fits nothing
	return ok
}
