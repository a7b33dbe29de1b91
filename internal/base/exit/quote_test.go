package exit

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestQuote checks that bash parses the output of Quote back into the original words.
func TestQuote(t *testing.T) {
	if got := Quote("run", "-s", "/backup/weir-1_2.3"); got != "run -s /backup/weir-1_2.3" {
		t.Errorf("%s: unnecessary quotes", got)
	}
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is needed to read the quoted words, but is not installed")
	}
	words := []string{
		"/backup/weir/savepoint-0123ab-4f2a", "s3://bucket/a=b", "/save points/x", "it's", `"both" 'kinds'`,
		"$HOME `id` $(id)", "a;b|c&d>e<f", "*?[a]{b,c}",
		"~/x", "=ls", "", "#no comment", "!!", `back\slash`, "line\nbreak", "tab\there 'and' \\", "Zürich 東京",
		"(a)", "a=~", "a=b:~/c", "zero\u200bwidth", "\xff", "\x01\x7f",
	}
	out, err := exec.Command("bash", "-c", `printf '%s\0' `+Quote(words...)).Output()
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); !slices.Equal(got, words) {
		t.Errorf("the shell read %q\nfrom %s", got, Quote(words...))
	}
}
