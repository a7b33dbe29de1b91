package history

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/weirstream/weir/internal/base/host"
)

// These patterns match the parts that task.Failure adds around the cause of a subtask's failure:
// the operator, key and source position before it, and the location of a panic after it.
var (
	contextPattern  = regexp.MustCompile(`^(operator "[^"]*", subtask \d+ of \d+|enumerator of "[^"]*")(, at key .*? \(key group \d+\))?(, source .*?)?: `)
	locationPattern = regexp.MustCompile(`, at \S+\.go:\d+ \(.*\)$`)
)

// When a worker exits, package taskmanager appends the last lines of its output to the cause.
// outputPrefix precedes these lines, and outputSeparator separates them.
const (
	outputPrefix    = "; its last words: "
	outputSeparator = " | "
)

// summary returns the cause of a failure as one line, without the context that other fields of a
// recovery already show.
func summary(cause string) string {
	line, _, _ := strings.Cut(cause, "\n")
	line = contextPattern.ReplaceAllString(line, "")
	if reason, output, ok := strings.Cut(line, outputPrefix); ok {
		line = reason
		if first, _, _ := strings.Cut(output, outputSeparator); strings.HasPrefix(first, "panic: ") ||
			strings.HasPrefix(first, "fatal error: ") {
			line = first
		}
	}
	line = locationPattern.ReplaceAllString(line, "")
	return strings.Replace(line, "panic: runtime error: ", "panic: ", 1)
}

// userFrame returns the first frame of user code in the stack trace that cause contains, or "" if
// there is none.
func userFrame(cause string) string {
	lines := strings.Split(strings.ReplaceAll(cause, outputSeparator, "\n"), "\n")
	for i, line := range lines {
		file, ok := strings.CutPrefix(line, "\t")
		if !ok || i == 0 {
			continue
		}
		function := lines[i-1]
		if strings.HasSuffix(function, ")") { // strip the arguments that the runtime prints
			function = function[:strings.LastIndexByte(function, '(')]
		}
		file, _, _ = strings.Cut(file, " +0x")
		if host.IsUserFunction(function, file[:max(0, strings.LastIndexByte(file, ':'))]) {
			return fmt.Sprintf("%s (%s)", path.Base(function), path.Join(path.Base(path.Dir(file)), path.Base(file)))
		}
	}
	return ""
}
