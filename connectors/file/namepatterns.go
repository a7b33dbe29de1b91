package file

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// namePatterns collects files of one series, and describes them with few patterns for a shell. The
// patterns also match later files of the same subtasks, and the incarnations between those that were added.
type namePatterns struct {
	series       series
	all          bool                // the patterns match all files of the series
	incarnations interval            // they match all files of these
	numbers      map[serial]interval // by incarnation and subtask
	others       []string            // names
}

// interval has the numbers from first to before end.
type interval struct{ first, end uint64 }

func (i interval) with(n uint64) interval {
	if i.end == 0 {
		return interval{n, n + 1}
	}
	return interval{min(i.first, n), max(i.end, n+1)}
}

func (n *namePatterns) addIncarnation(number uint64) { n.incarnations = n.incarnations.with(number) }

func (n *namePatterns) addFile(at serial) {
	if n.numbers == nil {
		n.numbers = map[serial]interval{}
	}
	subtask := serial{Incarnation: at.Incarnation, Subtask: at.Subtask}
	n.numbers[subtask] = n.numbers[subtask].with(at.Number)
}

func (n *namePatterns) patterns() (all []string) {
	add := func(middle string) {
		all = append(all, literalPattern(n.series.Owner)+middle+literalPattern(n.series.Suffix))
	}
	if n.all {
		add("*")
	}
	for _, incarnation := range n.incarnations.patterns() {
		add(incarnation + "-*")
	}
	// Neighbouring subtasks mostly begin at the same number, and then share their patterns.
	writers := slices.SortedFunc(maps.Keys(n.numbers), serial.compare)
	for len(writers) > 0 {
		next := writers[0]
		numbers := n.numbers[next]
		var subtasks interval
		for len(writers) > 0 && writers[0] == next && n.numbers[next].first == numbers.first {
			numbers.end = max(numbers.end, n.numbers[next].end)
			subtasks = subtasks.with(next.Subtask)
			next.Subtask++
			writers = writers[1:]
		}
		for _, subtask := range subtasks.patterns() {
			for _, number := range numbers.patterns() {
				add(fmt.Sprintf("%d-%s-%s", next.Incarnation, subtask, number))
			}
		}
	}
	for _, name := range slices.Sorted(slices.Values(n.others)) {
		all = append(all, literalPattern(name))
	}
	return all
}

// patterns returns patterns that match exactly the decimal numbers of i, such as 1[7-9] and [2-4][0-9].
func (i interval) patterns() (all []string) {
	for at := i.first; at < i.end; {
		step := uint64(1)
		rest := ""
		for at > 0 && at/step%10 == 0 && (i.end-at)/step >= 10 {
			step *= 10
			rest += "[0-9]"
		}
		digits := strconv.FormatUint(at/step, 10)
		lead := digits[:len(digits)-1]
		low := at / step % 10
		count := min(10-low, (i.end-at)/step)
		if count > 1 {
			digits = fmt.Sprintf("%s[%d-%d]", lead, low, low+count-1)
		}
		all = append(all, digits+rest)
		at += count * step
	}
	return all
}

// literalPattern returns the pattern that matches only text.
func literalPattern(text string) string {
	return strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]", `\`, `\\`).Replace(text)
}
