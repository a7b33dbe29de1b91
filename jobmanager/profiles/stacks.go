package profiles

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
)

// Dump builds a thread dump from the goroutine stacks of several processes, with one entry per
// subtask and process.
func Dump(parts []inspect.ProcessProfile) api.ThreadDump {
	dump := api.ThreadDump{Threads: []api.ThreadInfo{}}
	for _, part := range parts {
		process := cmp.Or(part.TaskManager, "JobManager")
		if part.Problem != nil {
			dump.Threads = append(dump.Threads, api.ThreadInfo{Name: process, Stack: part.Problem.Error() + "\n\n"})
			continue
		}
		stacks := map[string][]string{}
		for _, text := range part.Profiled.GetProfiles() {
			for stack := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
				name := subtaskOf(stack)
				stacks[name] = append(stacks[name], stack)
			}
		}
		names := make([]string, 0, len(stacks))
		for name := range stacks {
			names = append(names, name)
		}
		slices.SortFunc(names, func(a, b string) int { // goroutines without a subtask come last
			return cmp.Or(cmp.Compare(bit(a == ""), bit(b == "")), strings.Compare(a, b))
		})
		for _, name := range names {
			others := "others"
			if part.JobID != "" {
				others = "others of job " + part.JobID
			}
			thread := api.ThreadInfo{Name: fmt.Sprintf("%s on %s", cmp.Or(name, others), process)}
			thread.Stack = fmt.Sprintf("=== %s (%d)\n%s\n\n", thread.Name, len(stacks[name]),
				strings.Join(stacks[name], "\n\n"))
			dump.Threads = append(dump.Threads, thread)
		}
	}
	return dump
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// subtaskOf returns the name of a goroutine's subtask, such as "count[1]", or "" if it belongs to
// none. It parses the labels in the first line of the stack, which looks like this:
//
//	goroutine 7 [select] {job: "my job", subtask: 1, uid: count}:
func subtaskOf(stack string) string {
	first, _, _ := strings.Cut(stack, "\n")
	_, rest, _ := strings.Cut(first, "] {")
	labels := map[string]string{}
	for rest != "" && rest[0] != '}' {
		var name, value string
		name, rest = token(rest)
		value, rest = token(strings.TrimPrefix(rest, ": "))
		labels[name], rest = value, strings.TrimPrefix(rest, ", ")
	}
	if labels[LabelUID] == "" {
		return ""
	}
	return fmt.Sprintf("%s[%s]", labels[LabelUID], labels[LabelSubtask])
}

// token splits off the label name or value at the start of text, and unquotes it if necessary.
func token(text string) (value, rest string) {
	if quoted, err := strconv.QuotedPrefix(text); err == nil {
		value, _ = strconv.Unquote(quoted)
		return value, text[len(quoted):]
	}
	end := strings.IndexAny(text, ":,}")
	if end <= 0 { // the text is not in the format that Go 1.27 prints
		return "", ""
	}
	return text[:end], text[end:]
}
