package task

import (
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/base/host"
)

const (
	// maxDump limits the text of all stacks of a process. It is enough for some 50,000 goroutines.
	maxDump = 64 << 20
	// shownFrames is the number of frames that are shown on each side of the user's frame.
	shownFrames = 10

	module = "github.com/weirstream/weir"
)

// Stacks holds the stacks of all goroutines, which it captures on first use. That stops the world,
// so the subtasks of one report share a Stacks. The zero value is ready to use.
type Stacks struct{ all map[uint64]goroutine }

type goroutine struct {
	parent uint64
	stack  stack
}

// stack is a list of frames, the innermost first. It has no arguments, which may be users' data.
type stack []runtime.Frame

func (s *Stacks) goroutines() map[uint64]goroutine {
	for size := 1 << 20; s.all == nil; size *= 8 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size || size >= maxDump {
			s.all = parseStacks(string(buf[:n]))
		}
	}
	return s.all
}

// of returns the stack of a goroutine, or nil.
func (s *Stacks) of(id uint64) stack { return s.goroutines()[id].stack }

// ofRequest returns the stack of the oldest asynchronous call of the subtask that runs in goroutine
// loop, or nil. The loop starts a goroutine for each request, which starts one for each call.
func (s *Stacks) ofRequest(loop uint64) (oldest stack) {
	all, lowest := s.goroutines(), uint64(math.MaxUint64)
	isRequest := func(f runtime.Frame) bool { return within(f, "/operator/requests.") }
	for _, g := range all {
		if g.parent < lowest && all[g.parent].parent == loop && slices.ContainsFunc(g.stack, isRequest) {
			oldest, lowest = g.stack, g.parent
		}
	}
	return oldest
}

// parseStacks parses the output of runtime.Stack. Go has no other way to get the stack of a given
// goroutine. Numbers that can't be parsed stay 0.
func parseStacks(dump string) map[uint64]goroutine {
	all := map[uint64]goroutine{}
	for text := range strings.SplitSeq(dump, "\n\n") {
		var g goroutine
		lines := strings.Split(text, "\n")
		for i, line := range lines[:len(lines)-1] {
			if strings.HasPrefix(line, "created by ") {
				_, parent, _ := strings.Cut(line, " in goroutine ")
				g.parent = leadingNumber(parent)
				break
			}
			if place, ok := strings.CutPrefix(lines[i+1], "\t"); ok {
				function, _, _ := strings.CutLast(line, "(")
				file, number, _ := strings.CutLast(place, ":")
				g.stack = append(g.stack, runtime.Frame{Function: function, File: file, Line: int(leadingNumber(number))})
			}
		}
		all[leadingNumber(strings.TrimPrefix(text, "goroutine "))] = g
	}
	return all
}

func leadingNumber(text string) uint64 {
	word, _, _ := strings.Cut(text, " ")
	n, _ := strconv.ParseUint(word, 10, 64)
	return n
}

// isUser reports whether f belongs to the program or to a library.
func isUser(f runtime.Frame) bool { return host.IsUserFunction(f.Function, f.File) }

func isWeir(f runtime.Frame) bool { return within(f, "") }

// within reports whether f is a function of Weir whose name, without the module, has one of the prefixes.
func within(f runtime.Frame, prefixes ...string) bool {
	name, ok := strings.CutPrefix(f.Function, module)
	return ok && !isUser(f) && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// inState reports whether the goroutine is in Weir's own access to state or to the files of a
// checkpoint, whoever has asked for it.
func (s stack) inState() bool {
	// The frames that a store has called are those of its client library, and not the program's.
	isStore := func(f runtime.Frame) bool { return within(f, "/statebackend/objstore", "/stores/") }
	store := slices.IndexFunc(s, isStore)
	for _, f := range s[store+1:] {
		switch {
		case isStore(f): // connectors use stores too
		case isUser(f), within(f, "/connectors/"):
			return false
		case within(f, "/statebackend"), isWeir(f) && filepath.Base(f.File) == "owned.go":
			return true
		case within(f, "/taskmanager/"):
			return store >= 0
		}
	}
	return false
}

// userFrame returns the index of the innermost frame in the package that Weir has called, so that the
// libraries below it do not come first. It returns 0 if no frame is the user's.
func (s stack) userFrame() int {
	called := slices.IndexFunc(s, isUser)
	if called < 0 {
		return 0
	}
	for i := called; i < len(s) && !isWeir(s[i]); i++ {
		if isUser(s[i]) {
			called = i
		}
	}
	return slices.IndexFunc(s, func(f runtime.Frame) bool { return isUser(f) && filepath.Dir(f.File) == filepath.Dir(s[called].File) })
}

// around formats the frames next to frame first.
func (s stack) around(first int) string {
	from := max(0, first-shownFrames)
	return s[from:min(len(s), first+shownFrames)].format(first - from)
}

// format begins with frame first and its callers. The frames that it has called follow at the end.
func (s stack) format(first int) string {
	var b strings.Builder
	for i, f := range slices.Concat(s[first:], s[:first]) {
		if i == len(s)-first {
			b.WriteString("called by it:\n")
		}
		fmt.Fprintf(&b, "%s\n\t%s:%d\n", f.Function, f.File, f.Line)
	}
	return b.String()
}
