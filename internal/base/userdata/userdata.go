// Package userdata marks the keys and values of users in Weir's messages, so that the REST API can
// omit them for a token that may only read.
//
// The code that makes a message wraps each key or value in [Of]. The marks are two characters in the
// text itself, ⸢like this⸣, so they stay with it wherever it is quoted, logged, sent or persisted.
// [Omit] and [Reveal] turn a marked text into what a reader sees.
//
// Marks are only made after [Enable], which JobManagers and workers of a cluster call. Local mode,
// tests and commands have no readers to tell apart, and their messages have no marks.
//
// Read userdata.go first. released.go recognizes the messages of releases without marks.
package userdata

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"unicode/utf8"
)

// The marks are persisted with failures and events, so they must not change. They are printable, so
// quoting for a log or for JSON leaves them as they are.
const (
	begin = "⸢"
	end   = "⸣"
)

// Omitted is shown in place of a key or value.
const Omitted = "[omitted]"

// maxMarked is the number of bytes between two marks, at most. Long lines of logs are read in pieces
// of 64 KiB, and each piece must have a mark even if quoting has made the text four times as long.
const maxMarked = 8 << 10

var enabled atomic.Int32

// Enable makes this process mark users' data until undo is called.
func Enable() (undo func()) {
	enabled.Add(1)
	return func() { enabled.Add(-1) }
}

// Data is an argument for package fmt that is printed between marks. It is an error, too, so that
// it can wrap one with %w.
type Data struct{ v any }

// Of marks v: a key, a value, or an error that may quote one, such as that of a decoder.
func Of(v any) Data { return Data{v} }

// Format implements fmt.Formatter.
func (d Data) Format(f fmt.State, verb rune) {
	io.WriteString(f, mark(fmt.Sprintf(fmt.FormatString(f, verb), d.v)))
}

// Error returns the marked text.
func (d Data) Error() string { return mark(fmt.Sprint(d.v)) }

// Unwrap returns the argument of Of if that is an error.
func (d Data) Unwrap() error {
	err, _ := d.v.(error)
	return err
}

// mark marks each line of text by itself, because lines are shown separately. Marks in text are
// dropped, so that a value can't end its own mark.
func mark(text string) string {
	if enabled.Load() == 0 {
		return text
	}
	lines := strings.Split(Reveal(text), "\n")
	for i, line := range lines {
		var b strings.Builder
		for len(line) > maxMarked {
			n := maxMarked
			for n > maxMarked-utf8.UTFMax && !utf8.RuneStart(line[n]) {
				n--
			}
			b.WriteString(begin + line[:n] + end)
			line = line[n:]
		}
		lines[i] = b.String() + begin + line + end
	}
	return strings.Join(lines, "\n")
}

// ForProgram returns err without marks in its text. It is for errors that Weir returns to a program,
// which may write their text to a sink. If the program fails with such an error, [Text] has the marks.
func ForProgram(err error) error { return unmarked{err} }

type unmarked struct{ marked error }

func (e unmarked) Error() string { return Reveal(e.marked.Error()) }
func (e unmarked) Unwrap() error { return e.marked }

// Text returns the text of err with the marks that ForProgram has removed.
func Text(err error) string {
	text := err.Error()
	if e, ok := errors.AsType[unmarked](err); ok {
		return strings.ReplaceAll(text, e.Error(), Text(e.marked))
	}
	return text
}

// Reveal returns text without its marks.
func Reveal(text string) string {
	// Removing a mark from invalid UTF-8 can join the bytes around it to another one.
	for strings.Contains(text, begin) || strings.Contains(text, end) {
		text = strings.ReplaceAll(strings.ReplaceAll(text, begin, ""), end, "")
	}
	return text
}

// Omit returns text with [Omitted] in place of users' data. If a line was cut so that a mark has lost
// its partner, the data is taken to reach to that end of the line.
func Omit(text string) string {
	if !strings.Contains(text, begin) && !strings.Contains(text, end) && !mayBeReleased(text) {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = omitMarked(omitReleased(line))
	}
	return strings.Join(lines, "\n")
}

func omitMarked(line string) string {
	shown, depth := make([]byte, 0, len(line)), 0
	for len(line) > 0 {
		n := 1
		switch {
		case strings.HasPrefix(line, begin):
			if n, depth = len(begin), depth+1; depth == 1 {
				shown = append(shown, Omitted...)
			}
		case strings.HasPrefix(line, end) && depth > 0:
			n, depth = len(end), depth-1
		case strings.HasPrefix(line, end):
			n, shown = len(end), append(shown[:0], Omitted...)
		case depth == 0:
			shown = append(shown, line[0])
		}
		line = line[n:]
	}
	return string(shown)
}
