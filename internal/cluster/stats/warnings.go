package stats

import (
	"fmt"
	"strings"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

// Limits of warnings. With them an operator adds at most 5 MiB a day to a log of 32 MiB.
const (
	maxWarnings   = 100 // of one operator in warningPeriod
	warningPeriod = time.Hour
	warningBytes  = 2 << 10
)

// WarningLimit bounds the number and size of warnings. It counts for each operator, so that one
// with many warnings does not hide those of others. The zero value is ready to use. It is not safe
// for concurrent use.
type WarningLimit struct {
	of      map[string]warningCount // by uid
	notices map[notice]bool         // those that were allowed
}

type notice struct{ uid, text string }

type warningCount struct {
	since time.Time
	n     int
}

// Allow reports whether w is to be shown, and shortens its text. It replaces the text of the first
// warning beyond the limit. A notice is allowed once.
func (l *WarningLimit) Allow(now time.Time, w *weirpb.Warning) bool {
	if l.of == nil {
		l.of = map[string]warningCount{}
		l.notices = map[notice]bool{}
	}
	if w.Notice {
		n := notice{w.Uid, w.Text}
		repeated := l.notices[n]
		l.notices[n] = true
		return !repeated
	}
	c := l.of[w.Uid]
	if c.n == 0 || now.Sub(c.since) >= warningPeriod {
		c = warningCount{since: now}
	}
	if c.n > maxWarnings {
		return false
	}
	c.n++
	l.of[w.Uid] = c
	if w.Text = Shorten(w.Text, warningBytes); c.n > maxWarnings {
		w.Text = fmt.Sprintf("it has more than %d warnings in an hour; until %s UTC further ones are only in the job's log",
			maxWarnings, c.since.Add(warningPeriod).UTC().Format(time.TimeOnly))
	}
	return true
}

// Shorten returns text as valid UTF-8 of at most n bytes, with an ellipsis if it was longer.
func Shorten(text string, n int) string {
	if text = strings.ToValidUTF8(text, "\uFFFD"); len(text) <= n {
		return text
	}
	return strings.ToValidUTF8(text[:n-len("…")], "") + "…"
}
