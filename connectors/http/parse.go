package http

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/operator"
)

// An event may have minEventLimit bytes, or the worker's memory divided by eventShare if that is
// more. The share is small, because each connection buffers an event before it knows its length.
const minEventLimit, eventShare = 16 << 20, 128

// tooLong returns the error for an event that exceeds f.limit.
func (f *followed) tooLong() error {
	place := fmt.Sprintf("event %d of the connection", f.events+1)
	if f.Last != "" {
		place = fmt.Sprintf("the one after the id %.100q", f.Last)
	}
	return operator.Fatal(fmt.Errorf("an event is longer than %d MiB, the limit for the memory of this worker. It is %s; let the server "+
		"send shorter events, or raise taskmanager.memory.process.size until the worker has %d times the length", f.limit>>20, place, eventShare))
}

// newLines returns a bufio.SplitFunc for lines that end in \n, \r\n or \r. A line that ends in \r
// is returned before the next byte has arrived, because that may take forever. An incomplete last
// line is ignored.
func newLines() bufio.SplitFunc {
	feed := false // the last line ended in \r, so a following \n belongs to its end
	searched := 0 // length of the data that was searched without finding a line end
	return func(data []byte, _ bool) (advance int, line []byte, err error) {
		start := 0
		if feed && len(data) > 0 {
			feed = false
			if data[0] == '\n' {
				start = 1
			}
		}
		n := bytes.IndexAny(data[start+searched:], "\r\n")
		if n < 0 {
			searched = len(data) - start
			return start, nil, nil
		}
		end := start + searched + n
		feed, searched = data[end] == '\r', 0
		return end + 1, data[start:end], nil
	}
}

// parse passes the events of a body to send. An empty line ends an event. An incomplete last event
// is dropped.
func parse(body io.Reader, f *followed, send func(Event) error) error {
	e := Event{ID: f.Last, Type: "message"}
	var data strings.Builder
	hasData := false
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, f.limit)
	lines.Split(newLines())
	for first := true; lines.Scan(); first = false {
		line := lines.Text()
		if first {
			line = strings.TrimPrefix(line, "\ufeff") // a byte order mark does not belong to the field's name
		}
		if line == "" {
			if hasData {
				e.Data = data.String()
				if err := send(e); err != nil {
					return err
				}
			}
			f.Last = e.ID
			e, hasData = Event{ID: f.Last, Type: "message"}, false
			data.Reset()
			continue
		}
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch name {
		case "id":
			switch {
			case strings.Contains(value, "\x00"): // ignored, as in the standard
			case strings.ContainsFunc(value, func(r rune) bool { return r < ' ' && r != '\t' || r == '\x7f' }):
				return operator.Fatal(fmt.Errorf("the event id %q can't be sent back in a header, to ask for what follows it", value))
			default:
				e.ID = value
			}
		case "event":
			e.Type = cmp.Or(value, "message")
		case "retry":
			if ms, err := strconv.ParseUint(value, 10, 63); err == nil {
				f.retry = min(time.Duration(min(ms, uint64(maxRetryAfter/time.Millisecond)))*time.Millisecond, maxRetryAfter)
			}
		case "data": // other fields and comments, which keep the connection open, are not stored
			if data.Len()+len(value) >= f.limit {
				return f.tooLong()
			}
			if hasData {
				data.WriteByte('\n')
			}
			data.WriteString(value)
			hasData = true
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return f.tooLong()
	}
	return lines.Err()
}
