package stats

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/proto/weirpb"
)

func TestWarningLimit(t *testing.T) {
	var l WarningLimit
	now := time.Unix(0, 0)
	var shown []string
	for range 3 * maxWarnings {
		if w := (&weirpb.Warning{Uid: "a", Text: "\xff" + strings.Repeat("ü", warningBytes)}); l.Allow(now, w) {
			shown = append(shown, w.Text)
		}
	}
	if len(shown) != maxWarnings+1 || len(shown[0]) > warningBytes || !utf8.ValidString(shown[0]) ||
		!strings.Contains(shown[maxWarnings], "until 01:00:00 UTC further ones are only in the job's log") {
		t.Errorf("%d warnings, the first of %d bytes, the last %q", len(shown), len(shown[0]), shown[len(shown)-1])
	}
	if !l.Allow(now, &weirpb.Warning{Uid: "b"}) || !l.Allow(now.Add(warningPeriod), &weirpb.Warning{Uid: "a"}) {
		t.Error("the limit holds for another operator, or in the next hour")
	}
}
