package taskmanagers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

var standings = map[Standing]string{Open: "open", Avoided: "avoided", Closed: "closed"}

// TestPlacement runs the transcripts in testdata/placement. The command "next" simulates a new
// leader by creating a Placement from the persisted exclusions.
func TestPlacement(t *testing.T) {
	datadriven.Walk(t, "testdata/placement", func(t *testing.T, path string) {
		began := time.Unix(1000, 0)
		now, record := began, &metapb.Exclusions{}
		cfg := PlacementConfig{Failures: 3, Window: 10 * time.Minute, Block: 30 * time.Minute}
		c := NewPlacement(cfg, now, record)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			str := func(key string) (v string) {
				if d.HasArg(key) {
					d.ScanArgs(t, key, &v)
				}
				return v
			}
			if after := str("after"); after != "" {
				pause, err := time.ParseDuration(after)
				if err != nil {
					d.Fatalf(t, "%v", err)
				}
				now = now.Add(pause)
			}
			var deadline time.Time
			if within, err := time.ParseDuration(str("within")); err == nil {
				deadline = now.Add(within)
			}
			var e PlacementEvent
			switch d.Cmd {
			case "registered":
				e = Registered{str("tm"), str("host")}
			case "gone":
				e = Gone{str("tm")}
			case "leaving":
				e = Leaving{TaskManager: str("tm"), Deadline: deadline}
			case "health":
				e = Health{str("tm"), str("problem")}
			case "failed":
				e = Failed{str("tm"), job.ID(str("job"))}
			case "drain":
				e = Drain{TaskManager: str("tm"), Reason: "maintenance", Undo: d.HasArg("undo"), Deadline: deadline}
			case "unblock":
				e = Unblock{str("host")}
			case "tick":
				e = PlacementTick{}
			case "next":
				c = NewPlacement(cfg, now, record)
				return "persisted: " + excluded(record)
			default:
				d.Fatalf(t, "unknown command")
			}
			var b strings.Builder
			for _, f := range c.Step(now, e, nil) {
				switch f := f.(type) {
				case Place:
					fmt.Fprintf(&b, "place %s: %s\n", f.TaskManager, standings[f.Standing])
					if !f.LeaveBy.IsZero() {
						fmt.Fprintf(&b, "  jobs may preload their state, and leave within %v\n", f.LeaveBy.Sub(now))
					}
				case PersistExclusions:
					record = f.Exclusions
					fmt.Fprintf(&b, "persist %s", excluded(record))
				case Blocked:
					fmt.Fprintf(&b, "blocked %s for %v: %s\n", f.Name, time.UnixMilli(f.UntilMs).Sub(now), f.Reason)
				case PlacementTimer:
					if f.At.IsZero() {
						b.WriteString("timer off\n")
					} else {
						fmt.Fprintf(&b, "timer in %v\n", f.At.Sub(now))
					}
				}
			}
			return b.String()
		})
	})
}

func excluded(x *metapb.Exclusions) string {
	var names []string
	for _, d := range x.Drained {
		names = append(names, "drained "+d.Name)
	}
	for _, b := range x.Blocked {
		names = append(names, "blocked "+b.Name)
	}
	if names == nil {
		return "nothing\n"
	}
	return strings.Join(names, ", ") + "\n"
}
