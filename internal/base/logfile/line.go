package logfile

import (
	"bytes"
	"log/slog"
	"strconv"
	"strings"
	"time"
)

// Line is a line of a log.
type Line struct {
	Log string // path of the log in its folder
	// File and End are the position of the line. File identifies one of the log's files, even after
	// a rename, and End is the offset after the line.
	File uint64
	End  int64
	// Time is the line's timestamp or, if it has none, that of the closest earlier line with one.
	// It is zero if there is no such line.
	Time  time.Time
	Level string // as it is written, such as "WARN"; "" if the line has none
	Text  string // without the line break
}

// headBytes is how much of a line is searched for its time and level.
const headBytes = 512

// levels are the names that log libraries give to levels.
var levels = map[string]slog.Level{
	"TRACE": slog.LevelDebug, "DEBUG": slog.LevelDebug, "INFO": slog.LevelInfo, "WARN": slog.LevelWarn,
	"WARNING": slog.LevelWarn,
	"ERROR":   slog.LevelError, "FATAL": slog.LevelError, "PANIC": slog.LevelError, "CRITICAL": slog.LevelError,
}

// levelOf returns the level with this name. The name of a slog level may have an offset, as in
// "INFO+2".
func levelOf(name string) (slog.Level, bool) {
	if l, ok := levels[strings.ToUpper(name)]; ok {
		return l, true
	}
	var l slog.Level
	err := l.UnmarshalText([]byte(name))
	return l, err == nil
}

// parseHead returns the timestamp and the level name of a line, or zero and "" if they are missing.
// It understands JSON, the key=value format of slog and logrus, and lines that begin with a
// timestamp.
func parseHead(line []byte) (at time.Time, level string) {
	line = line[:min(len(line), headBytes)]
	switch {
	case len(line) == 0:
	case line[0] == '{':
		for _, name := range []string{"time", "ts", "timestamp", "@timestamp"} {
			if at = parseTime(jsonValue(line, name)); !at.IsZero() {
				break
			}
		}
		level = jsonValue(line, "level")
	case bytes.HasPrefix(line, []byte("time=")):
		at, level = parseTime(textValue(line, "time=")), textValue(line, " level=")
	case line[0] >= '0' && line[0] <= '9':
		words := strings.Fields(string(line))
		if at = parseTime(words[0]); at.IsZero() && len(words) > 1 {
			at = parseTime(words[0] + " " + words[1])
		}
		for _, w := range words[1:min(len(words), 5)] { // a level may follow the name of a thread
			w = strings.Trim(w, "[]:")
			if _, known := levels[w]; known && !at.IsZero() {
				level = w
				break
			}
		}
	}
	if _, known := levelOf(level); !known {
		level = ""
	}
	return at, level
}

// jsonValue returns the string or number in the named field of a JSON object. It does not interpret
// escapes, because times and levels contain none.
func jsonValue(line []byte, name string) string {
	_, rest, found := bytes.Cut(line, []byte(`"`+name+`":`))
	if !found {
		return ""
	}
	if rest = bytes.TrimLeft(rest, " "); len(rest) > 0 && rest[0] == '"' {
		value, _, _ := bytes.Cut(rest[1:], []byte{'"'})
		return string(value)
	}
	return string(rest[:max(0, bytes.IndexAny(rest, ",}"))])
}

// textValue returns the value after a key of key=value.
func textValue(line []byte, key string) string {
	_, rest, _ := bytes.Cut(line, []byte(key))
	if len(rest) > 0 && rest[0] == '"' {
		value, _, _ := bytes.Cut(rest[1:], []byte{'"'})
		return string(value)
	}
	value, _, _ := bytes.Cut(rest, []byte{' '})
	return string(value)
}

// layouts are the timestamp formats without a zone, which are parsed as local time. Fractional
// seconds may follow.
var layouts = []string{"2006-01-02 15:04:05", "2006/01/02 15:04:05", "2006-01-02T15:04:05"}

// parseTime parses a timestamp. It returns the zero time if text is not one.
func parseTime(text string) time.Time {
	if len(text) < len("1700000000") {
		return time.Time{}
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t
	}
	for _, l := range layouts {
		if t, err := time.ParseInLocation(l, text, time.Local); err == nil {
			return t
		}
	}
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds > 1e9 && seconds < 1e10 { // as zap writes it
		return time.UnixMicro(int64(seconds * 1e6))
	}
	return time.Time{}
}
