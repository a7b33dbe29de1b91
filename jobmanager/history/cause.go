package history

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/weirstream/weir/internal/host"
)

// The text of a subtask's failure (task.Failure) names the circumstances before the cause, and the place of a panic behind it.
var (
	circumstances = regexp.MustCompile(`^(operator "[^"]*", subtask \d+ of \d+|enumerator of "[^"]*")(, at key .*? \(key group \d+\))?(, source at .*?)?: `)
	place         = regexp.MustCompile(`, at \S+\.go:\d+ \(.*\)$`)
)

// lastWords comes before the end of a worker's output, whose lines are separated by nextWords (package taskmanager).
const (
	lastWords = "; its last words: "
	nextWords = " | "
)

// summary returns the cause of a failure in one line, without circumstances that are told elsewhere.
func summary(cause string) string {
	line, _, _ := strings.Cut(cause, "\n")
	line = circumstances.ReplaceAllString(line, "")
	if reason, output, ok := strings.Cut(line, lastWords); ok {
		line = reason
		if first, _, _ := strings.Cut(output, nextWords); strings.HasPrefix(first, "panic: ") || strings.HasPrefix(first, "fatal error: ") {
			line = first
		}
	}
	line = place.ReplaceAllString(line, "")
	return strings.Replace(line, "panic: runtime error: ", "panic: ", 1)
}

// userFrame returns the first frame of the user's program in the stack of a cause; "" if it has none.
func userFrame(cause string) string {
	lines := strings.Split(strings.ReplaceAll(cause, nextWords, "\n"), "\n")
	for i, line := range lines {
		file, ok := strings.CutPrefix(line, "\t")
		if !ok || i == 0 {
			continue
		}
		function := lines[i-1]
		if strings.HasSuffix(function, ")") { // the runtime adds arguments
			function = function[:strings.LastIndexByte(function, '(')]
		}
		file, _, _ = strings.Cut(file, " +0x")
		if host.IsUserFunction(function, file[:max(0, strings.LastIndexByte(file, ':'))]) {
			return fmt.Sprintf("%s (%s)", path.Base(function), path.Join(path.Base(path.Dir(file)), path.Base(file)))
		}
	}
	return ""
}
