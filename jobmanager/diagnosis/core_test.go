package diagnosis

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
)

// transcript drives a Core from a datadriven file. Each line of a test's input is an event, such as
// "fail kind=panic at=7". The output has the effects of each, and the state if it has changed.
type transcript struct {
	t         *testing.T
	c         *Core
	cfg       Config
	now       time.Time
	running   time.Time
	persisted *metapb.Diagnosis
	skips     []*metapb.Skip
	args      map[string]string
}

func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			r := &transcript{t: t, now: time.Unix(1e6, 0), cfg: Config{Regions: 2, Checkpoints: !d.HasArg("no-checkpoints")}}
			d.MaybeScanArgs(t, "per-hour", &r.cfg.MaxPerHour)
			r.cfg.Stateful = map[string]bool{"op": d.HasArg("stateful")}
			if d.HasArg("changes") {
				r.cfg.Plan = &metapb.Plan{Operators: []*metapb.Operator{{Uid: "in", Connector: "postgres-changes"}}}
			}
			r.c = New(r.cfg, nil)
			var out strings.Builder
			for line := range strings.Lines(d.Input) {
				before := r.state()
				lines := r.run(strings.Fields(line))
				if after := r.state(); after != before {
					lines = append(lines, "=> "+after)
				}
				if len(lines) > 0 {
					fmt.Fprintf(&out, "%s\n  %s\n", strings.TrimSpace(line), strings.Join(lines, "\n  "))
				}
			}
			return out.String()
		})
	})
}

func (r *transcript) state() string {
	s, text := r.c.State(), "normal"
	if s.Careful {
		text = map[bool]string{false: "careful", true: "exclusive"}[s.Exclusive]
	}
	if v := View(s.Named, false); v != nil && v.Source != nil {
		text += fmt.Sprintf(", named: %s at %d", v.Kind, v.Source.Offset)
	} else if v != nil {
		text += fmt.Sprintf(", named: %s, untraced", v.Kind)
	}
	for _, p := range s.OnTrial {
		text += fmt.Sprint(", on trial: ", p.Record.Source.Offset)
	}
	if periodic, all := r.c.SuspendedCheckpoints(); all {
		text += ", no checkpoints"
	} else if periodic {
		text += ", no periodic checkpoints"
	}
	return text
}

func (r *transcript) number(key string) int {
	n, _ := strconv.Atoi(r.args[key]) // 0 if it is absent
	return n
}

func (r *transcript) duration(key string) time.Duration {
	d, _ := time.ParseDuration(r.args[key]) // 0 if it is absent
	return d
}

func (r *transcript) kind() metapb.FailedRecord_Kind {
	return metapb.FailedRecord_Kind(metapb.FailedRecord_Kind_value["KIND_"+strings.ToUpper(r.args["kind"])])
}

// record returns a failure at an offset, or an untraced one for "timer" and "".
func (r *transcript) record(at string) *metapb.FailedRecord {
	f := &metapb.FailedRecord{Kind: max(r.kind(), metapb.FailedRecord_KIND_ERROR), Uid: "op" + r.args["op"], Key: "secret" + r.args["key"]}
	if offset, err := strconv.ParseInt(at, 10, 64); err == nil {
		f.Source = &metapb.SourceRecord{Source: "in", Split: "p0", Unit: "offset", Offset: offset, Content: []byte("secret")}
	} else {
		f.Untraced = "a timer was firing"
	}
	return f
}

func (r *transcript) run(fields []string) []string {
	r.args = map[string]string{}
	for _, f := range fields[1:] {
		k, v, _ := strings.Cut(f, "=")
		r.args[k] = v
	}
	has := func(key string) bool { _, ok := r.args[key]; return ok }
	r.now = r.now.Add(time.Millisecond + r.duration("after"))
	at := Attempt{Region: r.number("region"), Running: r.running, Movable: has("room")}
	at.TaskManager, at.Host = r.args["host"], r.args["host"]
	id := poison.ID(r.record(r.args["at"]).Source)
	var cleared []string
	if has("cleared") {
		cleared = []string{poison.ID(r.record(r.args["cleared"]).Source)}
	}
	switch fields[0] {
	case "deploy":
		lines := r.step(Deployed{Region: at.Region})
		if r.running = r.now; has("again") {
			r.c.Step(r.now, Behind{at.Region, uint64(r.number("again"))})
		}
		return lines
	case "fail":
		f := r.record(r.args["at"])
		if f.Apart, f.Cleared = has("apart"), cleared; has("restored") {
			f.Timer = &metapb.RestoredTimer{Uid: "op", Key: "secret"}
		}
		return r.step(Failed{Attempt: at, Record: f, Fatal: has("fatal"), Stale: has("stale"), Skips: r.skips})
	case "confirmed":
		return r.step(SkipConfirmed{id})
	case "input-ends":
		return r.step(InputEnded{})
	case "end":
		e := WorkerEnded{Attempts: []Attempt{at}, Kind: r.kind()}
		for _, at := range strings.FieldsFunc(r.args["at"], func(c rune) bool { return c == '/' }) {
			e.Records = append(e.Records, r.record(at))
		}
		return r.step(e)
	case "progress":
		return r.step(Progress{Cleared: cleared, Sources: []SourceProgress{{
			Region: at.Region, Records: uint64(r.number("read")), Idle: r.duration("idle"), Working: r.duration("busy"),
		}}})
	case "checkpoint":
		e := CheckpointCompleted{TriggeredAt: r.now.Add(-r.duration("took"))}
		if has("at") {
			e.Passed = id
		}
		return r.step(e)
	case "expire":
		return r.step(CheckpointExpired{})
	case "skip":
		p, err := MaySkip("J", r.c.State(), id)
		if err != nil {
			return []string{"refused: " + err.Error()}
		}
		return r.step(Skipped{p})
	case "failover":
		r.c = New(r.cfg, r.persisted)
	case "start":
		r.c = New(r.cfg, Inherit(r.c.State(), has("skipped")))
	default:
		r.t.Fatalf("unknown event %q", fields[0])
	}
	return nil
}

func (r *transcript) step(e Event) (lines []string) {
	for _, f := range r.c.Step(r.now, e) {
		line := strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T%v", f, f), "diagnosis."), "{}")
		switch f := f.(type) {
		case Persist:
			r.persisted = New(r.cfg, r.c.State()).State()
			continue
		case Skip:
			r.skips = append(r.skips, &metapb.Skip{Poison: f.Poison, Automatic: true, SkippedAtMs: r.now.UnixMilli(), Unproven: f.Unproven})
			if line = fmt.Sprint("Skip ", f.Poison.Record.Source.Offset); f.Unproven {
				line += ", unproven"
			}
		}
		if strings.Contains(line, "secret") {
			r.t.Errorf("users' data in %s", line)
		}
		lines = append(lines, line)
	}
	return lines
}

// TestUpgradeHints checks that a job in a crash loop, which takes no savepoint, is told the mode
// that needs none.
func TestUpgradeHints(t *testing.T) {
	d := &metapb.Diagnosis{Named: &metapb.Poison{Record: &metapb.FailedRecord{}}}
	_, err := MaySkip("J", d, "")
	if e, ok := errors.AsType[*api.Error](err); !ok || !strings.HasSuffix(e.Hints[0], "weir upgrade J --mode last-state PROGRAM") {
		t.Errorf("%#v", err)
	}
}
