package history

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// parseRecoveries feeds events into a new Recoveries. Each line holds an event's time in
// milliseconds, its epoch, its type, and optionally more fields as JSON.
func parseRecoveries(t *testing.T, lines string) *Recoveries {
	t.Helper()
	r := &Recoveries{}
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		var ms int64
		e := api.Event{}
		if _, err := fmt.Sscan(line, &ms, &e.Epoch, &e.Type); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if i := strings.IndexByte(line, '{'); i >= 0 {
			if err := json.Unmarshal([]byte(line[i:]), &e); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
		}
		e.Time = since(ms)
		if in := e.Incident; in != nil {
			in.Failure.Time = e.Time.Add(-20 * time.Millisecond) // the subtasks stop in 20 ms
			if in.SeenAt != nil {
				*in.SeenAt = in.Failure.Time.Add(-4 * time.Millisecond)
			}
		}
		r.Add(&e)
	}
	return r
}

func since(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// formatRecoveries formats each recovery as one line.
func formatRecoveries(r *Recoveries) string {
	var all []string
	for _, x := range r.List() {
		text := fmt.Sprintf("%d-", x.FailedAt.UnixMilli())
		if x.EndedAt != nil {
			text += fmt.Sprint(x.EndedAt.UnixMilli())
		}
		text += fmt.Sprintf(" %s e%d %q %d/%d chk-%d", x.State, x.Epoch, x.Summary, x.Subtasks, x.Of, x.Checkpoint)
		if x.Replayed != nil {
			text += fmt.Sprintf(" again %d", *x.Replayed)
		}
		for _, p := range x.Phases {
			text += fmt.Sprintf(", %s %d", p.Name, p.MS)
		}
		all = append(all, text)
	}
	return strings.Join(all, "\n")
}

func TestRecoveries(t *testing.T) {
	for name, c := range map[string]struct{ log, want string }{
		"a worker is lost": {`
			100 1 STATE {"state":"RUNNING"}
			1000 1 STATE {"state":"RESTARTING"}
			1020 1 FAILURE {"text":"killed","incident":{"number":1,"failure":{"task":"all subtasks on tm-1"},"seen-at":"2026-01-01T00:00:00Z","delay":50}}
			1080 1 DEPLOYED {"checkpoint":812,"subtasks":8,"of":24,"replayed":70}
			1090 1 CHECKPOINT_FAILED
			1100 1 STATE {"state":"RUNNING"}
			1150 1 FIRST_RESULT
			3000 1 CAUGHT_UP`,
			`1000-3000 RECOVERED e1 "killed" 8/24 chk-812 again 70, noticed 4, stopped 24, delayed 74, deployed 84, state opened 104, first result 154, caught up 2004`},
		"regions restart one after the other, a result comes early": {`
			1020 1 FAILURE {"text":"a","incident":{"number":1,"failure":{"task":"in[0]"}}}
			1040 1 DEPLOYED {"checkpoint":3,"subtasks":2,"of":4,"replayed":5}
			1041 1 FIRST_RESULT
			1050 1 FAILURE {"text":"a","incident":{"number":1,"failure":{"task":"in[0]"}}}
			1070 1 DEPLOYED {"checkpoint":3,"subtasks":2,"of":4,"replayed":6}
			1100 1 STATE {"state":"RUNNING"}`,
			`1000- RECOVERING e1 "a" 4/4 chk-3 again 11, noticed 0, stopped 20, deployed 70, state opened 100, first result 100`},
		"it fails again before it runs, and then permanently": {`
			1020 1 FAILURE {"text":"a","incident":{"number":1,"failure":{"task":"in[0]"}}}
			1040 1 DEPLOYED {"subtasks":2,"of":2,"replayed":0}
			1120 1 FAILURE {"text":"a","incident":{"number":2,"failure":{"task":"in[0]"}}}
			1130 1 FAILURE {"text":"too few slots","incident":{"failure":{}}}
			1140 1 FAILURE {"text":"no checkpoint can be read","incident":{"failure":{"fatal":true}}}
			1150 1 STATE {"state":"FAILING"}
			1160 1 ENDED {"state":"FAILED"}`,
			`1100-1160 FAILED e1 "a" 0/0 chk-0, noticed 0, stopped 20` + "\n" +
				`1000-1100 FAILED e1 "a" 2/2 chk-0 again 0, noticed 0, stopped 20, deployed 40`},
		"the leader is lost before the restart": {`
			1020 1 FAILURE {"text":"a","incident":{"number":1,"failure":{"task":"in[0]"}}}
			2000 2 TAKEN_OVER
			2010 2 DEPLOYED {"checkpoint":3,"subtasks":2,"of":2}
			2100 2 STATE {"state":"RUNNING"}
			2110 2 FIRST_RESULT`,
			`1000-2100 RECOVERED e1 "a" 2/2 chk-3, noticed 0, stopped 20, deployed 1010, state opened 1100, first result 1110`},
		"the leader is lost after the restart": {`
			1020 1 FAILURE {"text":"a","incident":{"number":1,"failure":{"task":"in[0]"}}}
			1040 1 DEPLOYED {"checkpoint":3,"subtasks":2,"of":2,"replayed":9}
			2000 2 TAKEN_OVER
			2000 2 STATE {"state":"RUNNING"}
			3000 3 TAKEN_OVER
			3000 3 STATE {"state":"RUNNING"}`,
			`1000-2000 RECOVERED e1 "a" 2/2 chk-3 again 9, noticed 0, stopped 20, deployed 40, state opened 1000`},
		"a log without incidents": {`
			1000 1 STATE {"state":"RESTARTING"}
			1020 1 FAILURE {"text":"killed\nstack"}
			1040 1 DEPLOYED {"checkpoint":3,"text":"incarnation 2, attempt e1.n2, 4 subtasks"}
			1100 1 STATE {"state":"RUNNING"}`,
			`1000-1100 RECOVERED e1 "killed" 4/0 chk-3, noticed 0, stopped 20, deployed 40, state opened 100`},
		"no failure": {`
			100 1 STATE {"state":"RUNNING"}
			200 1 STATE {"state":"RESTARTING"}
			210 1 DEPLOYED {"subtasks":2,"of":2,"replayed":0}
			220 1 STATE {"state":"RUNNING"}
			300 2 TAKEN_OVER
			300 2 STATE {"state":"RUNNING"}
			400 2 FAILURE {"text":"a cancel was ignored","incident":{"failure":{}}}
			500 2 ENDED {"state":"CANCELED"}`, ``},
	} {
		t.Run(name, func(t *testing.T) {
			if got := formatRecoveries(parseRecoveries(t, c.log)); got != c.want {
				t.Errorf("got\n%s\nwant\n%s", got, c.want)
			}
		})
	}
}

// TestRecoveryMetrics checks that the time of each recovery phase is attributed to the cause of the
// failure.
func TestRecoveryMetrics(t *testing.T) {
	f := parseRecoveries(t, `
		0 1 DEPLOYED
		1 1 STATE {"state":"RUNNING"}
		1020 1 FAILURE {"incident":{"number":1,"failure":{"task":"all subtasks on tm-1"},"delay":50}}
		1025 1 FAILURE {"incident":{"number":1,"failure":{"task":"all subtasks on tm-1"},"delay":50}}
		1100 1 DEPLOYED
		1150 1 FAILURE {"incident":{"number":2,"failure":{"task":"in[0]"}}}
		1160 1 DEPLOYED
		1200 1 STATE {"state":"RUNNING"}
		1300 1 STATE {"state":"RUNNING"}`).Figures
	if f.Count != [stats.Causes]uint64{1, 1, 0} {
		t.Errorf("recoveries %v", f.Count)
	}
	const ms = time.Millisecond
	if f.Spent != [stats.Causes][stats.RecoveryPhases]time.Duration{
		{20 * ms, 50 * ms, 30 * ms, 30 * ms}, {20 * ms, 0, 10 * ms, 40 * ms},
	} {
		t.Errorf("they took %v", f.Spent)
	}
}

// TestReadRecoveries checks that a recovery is reconstructed from the events of several leaders.
func TestReadRecoveries(t *testing.T) {
	dir := t.TempDir()
	write := func(epoch uint64, all ...api.Event) {
		l := open(t, dir, epoch)
		for i, e := range all {
			e.Time = since(int64(epoch)*1000 + int64(i))
			l.Append(id, e)
		}
		l.Close()
	}
	write(1, api.Event{Type: api.EventFailure, Text: "a", Incident: &api.Incident{
		Number: 1, Failure: api.Failure{Time: since(990)},
	}})
	write(2, api.Event{Type: api.EventTakenOver}, api.Event{Type: api.EventCheckpointFailed}, api.Event{
		Type: api.EventDeployed, Subtasks: 1, Of: 2,
	}, api.Event{Type: api.EventState, State: api.StateRunning})
	all, err := ReadRecoveries(dir, "weir", id)
	if err != nil {
		t.Fatal(err)
	}
	if len(all) != 1 || all[0].State != api.Recovered || all[0].Epoch != 1 || all[0].Subtasks != 1 ||
		len(all[0].Phases) != 4 {
		t.Errorf("%+v", all)
	}
}

func TestRecoveriesAreBounded(t *testing.T) {
	var r Recoveries
	for i := range maxRecoveries + 5 {
		r.Add(&api.Event{Type: api.EventFailure, Time: since(int64(i)), Incident: &api.Incident{
			Number: i + 1, Failure: api.Failure{Time: since(int64(i))},
		}})
	}
	if all := r.List(); len(all) != maxRecoveries || all[0].FailedAt != since(maxRecoveries+4) {
		t.Errorf("%d recoveries, the newest of %v", len(all), all[0].FailedAt)
	}
}

func TestCauses(t *testing.T) {
	for _, c := range []struct{ cause, summary, frame string }{
		{
			`operator "enrich", subtask 0 of 4, at key "a: b" (key group 12), source at file x: 7: panic: boom`,
			"7: panic: boom", "",
		},
		{
			`operator "enrich", subtask 0 of 4, at key "a: b" (key group 12): panic: runtime error: index out of range [7] with length 7, at enrich.go:88 (orders/enrich.Process)` +
				"\nstrconv.Atoi\n\tstrconv/atoi.go:7\ngithub.com/acme/orders/enrich.Process\n\t/home/u/orders/enrich.go:88\nmain.main\n\tmain.go:7",
			"panic: index out of range [7] with length 7", "enrich.Process (orders/enrich.go:88)",
		},
		{`operator "in", subtask 0 of 1, source before the first record: EOF`, "EOF", ""},
		{`operator "in", subtask 0 of 1, source at before the first record: EOF`, "EOF", ""}, // of an earlier release
		{`worker ended: signal: killed`, "worker ended: signal: killed", ""},
		{`worker ended: signal: killed; its last words: hello | world`, "worker ended: signal: killed", ""},
		{
			"worker ended: exit status 2; its last words: panic: boom | goroutine 7 [running]: " +
				"| main.(*x).ask(0xc00001) | \t/src/orders/main.go:9 +0x1d | created by main.f in goroutine 1",
			"panic: boom", "main.(*x).ask (orders/main.go:9)",
		},
		{`enumerator of "lines": no such folder`, "no such folder", ""},
	} {
		if got := summary(c.cause); got != c.summary {
			t.Errorf("summary %q, want %q", got, c.summary)
		}
		if got := userFrame(c.cause); got != c.frame {
			t.Errorf("frame %q, want %q", got, c.frame)
		}
	}
}
