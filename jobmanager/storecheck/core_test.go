package storecheck

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// outage is a time in which the probes of a process hang or fail.
type outage struct {
	from, to time.Duration
	hangs    bool
}

// verdict is a Lost or a StepDown.
type verdict struct {
	at           time.Duration
	name, reason string
}

var roles = map[string]Role{"awaited": Awaited, "member": Member, "spare": Spare}

// simulate runs the check for a job that waits from the start until end.
func simulate(end, latency time.Duration, outages map[string]outage) (verdicts []verdict, probes map[string]int, left []Problem) {
	var now time.Duration
	c := New(Config{
		Timeout: 30 * time.Second, Roles: func() map[string]Role { return roles },
		MayStepDown: func() bool { return now >= outages["standby"].to },
	})
	start := time.Unix(1000, 0)
	due := map[time.Duration][]Event{0: {Waiting{start}}}
	probes = map[string]int{}
	for len(due) > 0 {
		now = slices.Min(slices.Collect(maps.Keys(due)))
		if now > end {
			break
		}
		events := due[now]
		delete(due, now)
		for _, e := range events {
			for _, effect := range c.Step(start.Add(now), e) {
				switch f := effect.(type) {
				case SetTimer:
					due[f.At.Sub(start)] = append(due[f.At.Sub(start)], Tick{})
				case Lost:
					verdicts = append(verdicts, verdict{now, f.TaskManager, f.Reason})
				case StepDown:
					verdicts = append(verdicts, verdict{now, Leader, f.Reason})
				case Probe:
					probes[cmp.Or(f.TaskManager, "leader")]++
					at, response := now+latency, Probed{TaskManager: f.TaskManager}
					switch o := outages[f.TaskManager]; {
					case now < o.from || now >= o.to:
					case o.hangs:
						at = o.to + latency
					default:
						response.Problem = "input/output error"
					}
					due[at] = append(due[at], response)
				}
			}
		}
	}
	return verdicts, probes, c.Problems(start.Add(end))
}

// TestTranscripts runs testdata/outages.txt. A line of the input is "PROCESS hangs|fails FROM TO", in seconds.
func TestTranscripts(t *testing.T) {
	datadriven.RunTest(t, "testdata/outages.txt", func(t *testing.T, d *datadriven.TestData) string {
		end, latency := time.Minute, 10*time.Millisecond
		d.MaybeScanArgs(t, "for", &end)
		d.MaybeScanArgs(t, "latency", &latency)
		outages := map[string]outage{}
		for line := range strings.Lines(d.Input) {
			var name, kind string
			var from, to time.Duration
			if _, err := fmt.Sscan(line, &name, &kind, &from, &to); err != nil {
				d.Fatalf(t, "%v", err)
			}
			outages[strings.TrimPrefix(name, "leader")] = outage{from * time.Second, to * time.Second, kind == "hangs"}
		}
		verdicts, probes, left := simulate(end, latency, outages)
		var b strings.Builder
		for _, v := range verdicts {
			fmt.Fprintf(&b, "%v: %s\n", v.at, v.reason)
		}
		for _, p := range left {
			fmt.Fprintf(&b, "%s has had a problem since %ds: %q\n", cmp.Or(p.TaskManager, "leader"), p.Since.Unix()-1000, p.Error)
		}
		fmt.Fprintln(&b, "probes:", probes)
		return b.String()
	})
}

// TestVerdictsFollowOutages compares the verdicts with the outages. A process is blamed only after 30 s
// of its outage, and never for one that all share. An awaited process is always blamed if its outage
// outlasts that of another one by long enough.
func TestVerdictsFollowOutages(t *testing.T) {
	blamed := 0
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
		shared := outage{from: upTo(20 * time.Second)}
		shared.to = shared.from + upTo(100*time.Second)
		outages, firstEnd := map[string]outage{}, time.Hour
		for _, name := range []string{Leader, "awaited", "member", "spare"} {
			o := outage{shared.from, shared.to + upTo(10*time.Second), r.IntN(2) == 0}
			if r.IntN(3) == 0 {
				o.to += upTo(100 * time.Second)
			}
			outages[name], firstEnd = o, min(firstEnd, o.to)
		}
		latency := time.Millisecond + upTo(time.Second)
		verdicts, _, _ := simulate(4*time.Minute, latency, outages)
		for _, name := range []string{Leader, "awaited", "member"} {
			alone := outages[name].to - firstEnd
			i := slices.IndexFunc(verdicts, func(v verdict) bool { return v.name == name })
			switch {
			case i >= 0 && (alone+latency < 30*time.Second || verdicts[i].at < shared.from+30*time.Second):
				// An outage between two probes goes unnoticed, and leaves its process a witness.
				if firstEnd-shared.from > 15*time.Second {
					t.Errorf("seed %d: %v, with the outages %v", seed, verdicts[i], outages)
				}
			case i >= 0:
				blamed++
			case name != "member" && alone > 50*time.Second:
				t.Errorf("seed %d: %q is not blamed for the outages %v", seed, name, outages)
			}
		}
	}
	if blamed < 50 {
		t.Errorf("only %d processes were blamed", blamed)
	}
}

// TestFailedProbeSeeksWitness checks that a job whose hosts all fail asks the others without waiting
// for a Tick. Until then the store seems to fail for all, and the job restarts where it is.
func TestFailedProbeSeeksWitness(t *testing.T) {
	c := New(Config{Timeout: 30 * time.Second, Roles: func() map[string]Role { return roles }})
	now := time.Unix(1000, 0)
	c.Step(now, Failed{})
	got := c.Step(now, Probed{TaskManager: "member", Problem: "input/output error"})
	if want := []Effect{Probe{"spare"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
