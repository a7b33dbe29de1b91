package taskmanagers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestPool runs the transcripts in testdata/pool. The commands add, remove, reserve, request, place
// and release print the resulting grants. The command spares prints the TaskManagers that would
// provide the next slots.
func TestPool(t *testing.T) {
	datadriven.Walk(t, "testdata/pool", func(t *testing.T, path string) {
		var p Pool
		var number uint64
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var name string
			var n int
			var have, version string
			d.MaybeScanArgs(t, "version", &version)
			if d.HasArg("tm") {
				d.ScanArgs(t, "tm", &name)
			}
			if d.HasArg("job") {
				d.ScanArgs(t, "job", &name)
			}
			if d.HasArg("n") {
				d.ScanArgs(t, "n", &n)
			}
			if d.HasArg("have") {
				d.ScanArgs(t, "have", &have)
			}
			switch d.Cmd {
			case "add":
				p.Add(name, n)
				p.SetMinor(name, weirpb.MinorOf(version))
			case "remove":
				p.Remove(name)
			case "reserve":
				var on string
				var busy int
				d.ScanArgs(t, "on", &on)
				d.ScanArgs(t, "busy", &busy)
				p.Reserve(job.ID(name), on, n, busy)
			case "request":
				var slots []string
				for s := range strings.SplitSeq(have, "/") {
					slots = append(slots, strings.Trim(s, "-"))
				}
				number++
				p.Request(job.ID(name), number, n, slots, 0)
				p.SetJobMinor(job.ID(name), weirpb.MinorOf(version))
			case "place":
				p.Place(Place{TaskManager: name, Standing: map[string]Standing{"open": Open, "avoided": Avoided,
					"closed": Closed}[d.CmdArgs[len(d.CmdArgs)-1].Key]})
			case "release":
				p.Release(job.ID(name))
			case "spares":
				return fmt.Sprintln(p.Spares(n))
			default:
				d.Fatalf(t, "unknown command")
			}
			var b strings.Builder
			for _, g := range p.Grants() {
				fmt.Fprintf(&b, "%s: %q could have %d", g.Job, g.TaskManagers, g.Free)
				if len(g.Leave) > 0 {
					fmt.Fprintf(&b, ", leaves %q, room for %d", g.Leave, g.Room)
				}
				b.WriteByte('\n')
			}
			fmt.Fprintf(&b, "free %d of %d\n", p.Free(), p.Total())
			return b.String()
		})
	})
}
