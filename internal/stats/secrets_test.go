package stats

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/proto/weirpb"
)

func TestRedactFindsEachForm(t *testing.T) {
	for _, secret := range []string{"made-up-token", `p@ss w/rd+"ü"<&>\`, "100%25 %zz 5%", "line one\nline two", "a b/c"} {
		var s Secrets
		s.Add(secret)
		inJSON, err := json.Marshal(secret)
		if err != nil {
			t.Fatal(err)
		}
		for _, form := range []string{
			secret, url.QueryEscape(secret), url.PathEscape(secret), url.QueryEscape(url.QueryEscape(secret)),
			(&url.URL{Path: secret}).EscapedPath(), url.User(secret).String(), inner(string(inJSON)),
			inner(strconv.Quote(secret)), inner(strconv.QuoteToASCII(secret)), inner(strconv.Quote(inner(strconv.Quote(secret)))),
		} {
			if got := s.Redact("get ?token=" + form + "&x: 404"); got != "get ?token=***&x: 404" {
				t.Errorf("%q as %q: %q", secret, form, got)
			}
		}
	}
}

func TestRedact(t *testing.T) {
	const key = "-----BEGIN KEY-----\nAAAABBBBCCCCDDDDEEEE\n-----END KEY-----"
	for _, c := range []struct {
		secrets    []string
		text, want string
	}{
		{[]string{"", " "}, "a b", "a b"},
		{[]string{"e"}, "the server e refuses db://u:e@host?p=e", "the server e refuses db://u:***@host?p=***"},
		{[]string{"1"}, "subtask 1 of 12", "subtask 1 of 12"},
		{[]string{"pass"}, `password "pass" has not passed, p%3Dpass`, `password "***" has not passed, p%3D***`},
		{[]string{"longer-one"}, "botlonger-one/x", "bot***/x"},
		{[]string{"abcdefgh12", "gh12345678"}, "abcdefgh12345678!", "***!"},
		{[]string{"longer-one"}, "Basic " + base64.StdEncoding.EncodeToString([]byte("longer-one")), "Basic ***=="},
		{[]string{key}, "bad line AAAABBBBCCCCDDDDEEEE", "bad line ***"},
		{[]string{"postgres://ann:hunter22@db/shop"}, "ann with hunter22 at db", "ann with *** at db"},
		{[]string{"https://chat/hooks/T0001/B0002/xyz"}, "POST /hooks/T0001/B0002/xyz to chat", "POST *** to chat"},
	} {
		var s Secrets
		for _, v := range c.secrets {
			s.Add(v)
		}
		if got := s.Redact(c.text); got != c.want || s.Redact(got) != got {
			t.Errorf("%q without %q: %q, want %q", c.text, c.secrets, got, c.want)
		}
	}
}

// TestSecretsInUseAreKept: rotations of one secret don't push out another that is still read.
func TestSecretsInUseAreKept(t *testing.T) {
	var s Secrets
	for i := range maxSecrets + 1 {
		s.Add("constant-value")
		s.Add(fmt.Sprintf("rotated-%03d", i))
	}
	if got := s.Redact("constant-value rotated-000 rotated-100"); got != "*** rotated-000 ***" {
		t.Error(got)
	}
}

func TestWarningLimit(t *testing.T) {
	var l WarningLimit
	now := time.Unix(0, 0)
	var shown []string
	for range 3 * maxWarnings {
		if w := (&weirpb.Warning{Uid: "a", Text: "\xff" + strings.Repeat("ü", warningBytes)}); l.Admit(now, w) {
			shown = append(shown, w.Text)
		}
	}
	if len(shown) != maxWarnings+1 || len(shown[0]) > warningBytes || !utf8.ValidString(shown[0]) ||
		!strings.Contains(shown[maxWarnings], "until 01:00:00 UTC further ones are only in the job's log") {
		t.Errorf("%d warnings, the first of %d bytes, the last %q", len(shown), len(shown[0]), shown[len(shown)-1])
	}
	if !l.Admit(now, &weirpb.Warning{Uid: "b"}) || !l.Admit(now.Add(warningPeriod), &weirpb.Warning{Uid: "a"}) {
		t.Error("the limit holds for another operator, or in the next hour")
	}
}
