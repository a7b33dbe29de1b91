package sourcecore

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// The names of the enums, in the order of their values.
var (
	eventNames = strings.Fields(`- started turn notified drained phase-closed received polled splits-paused times-observed
		result-known reported backlog-known splits-known phase-known load-known swept barrier-sent backlog-passed`)
	effectNames = strings.Fields(`- report-status send-report add-splits end-splits resume send broadcast end next-phase
		observe-times ask-result ask-backlog ask-splits ask-phase ask-loaded sweep`)
	messageNames = strings.Fields("- assignment no-more-splits load-assigned phase-assigned phase-opened watermark idle resumed")
	reasonNames  = strings.Fields("ready stopped ended held awaiting-barrier ahead awaiting-splits awaiting-input")
	pollNames    = strings.Fields("- more wait idle end")
	loadNames    = strings.Fields("none declared observed")
)

// joinPlan has the table 0, the stream 1 and their join 2.
var joinPlan = &metapb.Plan{Operators: []*metapb.Operator{
	{Uid: "table", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
	{Uid: "stream", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
	{Uid: "join", KeepsTable: true, Inputs: []*metapb.Input{{From: 0}, {From: 1, Held: true}}},
}}

// line has the words of one line of a transcript: a command, flags, and arguments as key=value.
type line []string

func (l line) has(flag string) bool { return slices.Contains(l[1:], flag) }

func (l line) text(key string) string {
	for _, word := range l {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			return value
		}
	}
	return ""
}

func (l line) number(key string) (n int) {
	fmt.Sscan(l.text(key), &n)
	return n
}

func (l line) enum(names []string) int { return max(0, slices.IndexFunc(names, l.has)) }

// TestTranscripts runs testdata. A command makes a core, and each line of its input is an event, or
// may-poll. The argument at sets the time in seconds.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			command := line{d.Cmd}
			for _, arg := range d.CmdArgs {
				command = append(command, arg.String())
			}
			core := newCore(command)
			var out strings.Builder
			seconds := 0
			for text := range strings.Lines(d.Input) {
				l := line(strings.Fields(text))
				seconds = max(seconds, l.number("at"))
				fmt.Fprintln(&out, strings.Join(l, " "))
				for _, result := range play(core, time.Unix(int64(seconds), 0), l) {
					fmt.Fprintln(&out, "  >", result)
				}
			}
			return out.String()
		})
	})
}

func newCore(l line) Core {
	load := Load(l.enum(loadNames))
	switch l[0] {
	case "reader":
		return NewReader(ReaderOptions{
			Graph: &job.Graph{Plan: joinPlan, SourceDependencies: job.SourceDependencies(joinPlan)}, Source: l.number("source"),
			Enumerated: l.has("enumerated"), Load: load, Commits: l.has("commits"), ReleasedBy: strings.Fields(l.text("released-by")),
		})
	case "enumerator":
		return NewEnumerator(EnumeratorOptions{
			Readers: l.number("readers"), Load: load, BacklogUnknown: l.has("backlog-unknown"), WatermarkPause: time.Second,
		})
	}
	return NewTable(joinPlan, 2, l.has("stale"))
}

func play(core Core, now time.Time, l line) (results []string) {
	if l[0] == "may-poll" {
		reason, wait := core.(*Reader).MayPoll(now, Conditions{Stopped: l.has("stopped"), Ahead: l.has("ahead")})
		return []string{strings.TrimSuffix(fmt.Sprint(reasonNames[reason], " for ", wait), " for 0s")}
	}
	for _, f := range core.Step(now, eventOf(l), nil) {
		text := effectNames[f.Kind]
		switch f.Kind {
		case ReportStatus:
			text += fmt.Sprintf(" %+v", core.Status())
		case SendReport:
			text += fmt.Sprintf(" %+v", *f.Report)
		case AskSplits, Send:
			text += fmt.Sprint(" reader=", f.Reader)
		case AddSplits, NextPhase:
			text += fmt.Sprintf(" %s", slices.Concat(f.Splits, f.Results))
		}
		if m := f.Message; m != nil {
			text += " " + messageNames[m.Kind]
			if m.Kind == Watermark && m.Time > watermark.Min {
				text += fmt.Sprint(" ", m.Time)
			}
		}
		results = append(results, text)
	}
	return results
}

func eventOf(l line) Event {
	splits := bytes.Fields([]byte(l.text("split")))
	e := Event{
		Kind: EventKind(slices.Index(eventNames, l[0])), Checkpoint: stream.CheckpointID(l.number("checkpoint")),
		Stopped: l.has("stopped"), Done: l.has("done"), None: l.has("none"), AtCommit: l.has("at-commit"),
		Records: l.number("records"), Reader: l.number("reader"), Splits: splits, Result: []byte(l.text("result")),
		Message: &Message{Kind: MessageKind(l.enum(messageNames)), Splits: splits},
		Poll:    operator.Polled{Status: operator.PollStatus(l.enum(pollNames)), Wake: time.Duration(l.number("wake")) * time.Second},
		Backlog: watermark.Backlog{Pending: l.text("floor") != "", Floor: int64(l.number("floor")), ListedAt: watermark.Max},
		Report: &Report{
			Requests: l.number("requests"), Assignments: l.number("assignments"), CaughtUp: l.has("caught-up"),
			Phases: l.number("phases"), PhaseResult: []byte(l.text("result")),
		},
	}
	if l.text("released") != "" {
		e.Released = []uint32{uint32(l.number("released"))}
	}
	if l.text("time") != "" {
		at := int64(l.number("time"))
		e.Report.Times = []watermark.Report{{Low: at, High: at, Idle: l.has("idle"), EmptyAt: watermark.Min, Idleness: time.Minute}}
	}
	return e
}
