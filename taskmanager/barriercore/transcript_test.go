package barriercore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
)

// The names of the enums, in the order of their values.
var (
	eventNames = strings.Fields(`- barrier inject seen cancel end-of-input time-up captured
		abort leader-lost leader-found retry ready-known written defer-timers`)
	effectNames = strings.Fields(`- block unblock-all input-ended wait ask-ready start capture store-capture
		abandon ack discard cancel decline`)
	phaseNames = strings.Fields("running expiring ending ended")
)

// line has the words of one line of a transcript: a command, flags, and arguments as key=value.
type line []string

func (l line) has(flag string) bool { return slices.Contains(l[1:], flag) }

// number returns the value of an argument, or 0.
func (l line) number(key string) (n int) {
	for _, word := range l {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			fmt.Sscan(value, &n)
		}
	}
	return n
}

// TestTranscripts runs testdata. A command makes a core, and each line of its input is an event. The
// argument at sets the time in seconds, and the name of a phase sets the phase, both for later lines too.
// The output has the effects of each event, and the core's queries whenever their answers change.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			command := line{d.Cmd}
			for _, arg := range d.CmdArgs {
				command = append(command, arg.String())
			}
			c := newCore(command)
			var out strings.Builder
			seconds, phase, before := 0, Running, "[]"
			for text := range strings.Lines(d.Input) {
				l := line(strings.Fields(text))
				seconds = max(seconds, l.number("at"))
				phase = Phase(max(int(phase), slices.IndexFunc(phaseNames, l.has)))
				fmt.Fprintln(&out, strings.Join(l, " "))
				for _, f := range c.Step(time.Duration(seconds)*time.Second, eventOf(l, phase), nil) {
					fmt.Fprintln(&out, "  >", describe(f))
				}
				if now := queries(&c, phase); now != before {
					fmt.Fprintln(&out, " ", now)
					before = now
				}
			}
			return out.String()
		})
	})
}

func newCore(l line) Core {
	n := l.number("channels")
	o := align.Options{Channels: n, Restored: stream.CheckpointID(l.number("restored")), Overtakes: slices.Repeat([]bool{true}, n)}
	if l.has("at-least-once") {
		o.Mode = align.AtLeastOnce
	}
	return New(o, l.has("stopped"))
}

func eventOf(l line, phase Phase) Event {
	id := stream.CheckpointID(l.number("id"))
	e := Event{
		Kind: EventKind(slices.Index(eventNames, l[0])), Phase: phase, Channel: l.number("ch"), First: id, ID: id, Ready: l.has("yes"),
		Barrier: stream.Barrier{ID: id, Kind: stream.CheckpointBarrier, Unaligned: l.has("unaligned"), ClosesPhase: l.has("closes-phase")},
	}
	for _, kind := range []stream.BarrierKind{stream.StopBarrier, stream.TerminalBarrier} {
		if l.has(kind.String()) {
			e.Barrier.Kind = kind
		}
	}
	if first := l.number("first"); first != 0 {
		e.First = stream.CheckpointID(first)
	}
	if l.has("fails") {
		e.Err = errors.New("the disk is full")
	}
	return e
}

func describe(f Effect) string {
	text := effectNames[f.Kind]
	if f.Barrier.ID != 0 {
		text += fmt.Sprintf(" id=%d", f.Barrier.ID)
	}
	if f.Kind == Block || f.Kind == Capture {
		text += fmt.Sprint(" ch=", f.Channel)
	}
	if f.Kind == Start && f.Barrier.Age > 0 {
		text += fmt.Sprint(" age=", f.Barrier.Age)
	}
	if f.Err != nil {
		text += ": " + f.Err.Error()
	}
	return text
}

func queries(c *Core, phase Phase) string {
	var yes []string
	for name, is := range map[string]bool{
		"aligning": c.Aligner().Aligning() != 0, "waiting": c.BarrierWaiting(), "draining": c.Draining(phase), "stopped": c.Stopped(),
		"defers-timers": c.DefersTimers(c.now),
	} {
		if is {
			yes = append(yes, name)
		}
	}
	slices.Sort(yes)
	return fmt.Sprint(yes)
}
