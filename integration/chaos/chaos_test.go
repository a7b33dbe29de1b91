//go:build cluster

package chaos

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/app/chaos"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

func TestMain(m *testing.M) { harness.Main(m, 3) }

var exampleSeeds = flag.Int("example-seeds", 0, "seeds with which TestExamples runs each example")

// user has a shell with a temporary folder of its own, an empty folder $OUT, and the job with
// planted mistakes as $JOB.
type user struct {
	*harness.Cluster
	tmp, out string
}

// newUser makes the test parallel. In the end the test checks that no file and no process is left.
func newUser(t *testing.T) *user {
	job := harness.Binary(t, "./integration/chaos/jobs/mistakes")
	t.Parallel()
	tmp, err := os.MkdirTemp("", "chaos") // t.TempDir may be too long for sockets
	if err != nil {
		t.Fatal(err)
	}
	u := &user{harness.NewEmptyCluster(t), tmp, t.TempDir()}
	u.Env = []string{"TMPDIR=" + tmp, "OUT=" + u.out, "JOB=" + job, "WEIR_CONFIG=/of/the/real/cluster.yaml"}
	t.Cleanup(func() {
		if left := u.processes(); len(left) > 0 {
			t.Errorf("processes are left: %q", left)
		}
		if err := os.Remove(tmp); err != nil {
			t.Error(err)
		}
	})
	return u
}

// processes returns /proc/PID/stat of the processes that descend from the user's shell.
func (u *user) processes() (stats []string) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		environ, _ := os.ReadFile(dir + "/environ")
		if bytes.Contains(environ, []byte("TMPDIR="+u.tmp+"\x00")) {
			stat, _ := os.ReadFile(dir + "/stat")
			stats = append(stats, string(stat))
		}
	}
	return stats
}

// run runs a line, and checks its exit code and that its output contains the texts.
func (u *user) run(line string, code int, texts ...string) harness.Result {
	u.T.Helper()
	r := u.Shell(line).Await()
	if r.Code != code || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(r.Stdout+r.Stderr, s) }) {
		u.T.Fatalf("%s: want exit code %d and %q: %v", line, code, texts, r)
	}
	return r
}

// TestCorrectJob has running totals that depend on the parallelism, and folders of its own.
func TestCorrectJob(t *testing.T) {
	u := newUser(t)
	r := u.run(`weir chaos -o json "$JOB" --out "$OUT"`, 0, "own calls to other systems are real")
	var report chaos.Report
	if err := json.Unmarshal([]byte(r.Stdout), &report); err != nil {
		t.Fatal(err, r)
	}
	var compared []string
	for _, o := range report.Outputs {
		if o.Compared && o.Size > 0 {
			compared = append(compared, fmt.Sprint(o, " ", o.Size))
		}
	}
	want := []string{`state "total" of operator "sum" 7`, `sink "totals" 2000`, `sink "rejected" 40`}
	unrecovered := func(f chaos.Fault) bool { return f.PauseMS == nil }
	if report.Verdict != "equal" || !slices.Equal(compared, want) || len(report.Faults) != 19 || slices.ContainsFunc(report.Faults, unrecovered) ||
		report.Copies != nil {
		t.Error(r)
	}
	if files, _ := os.ReadDir(u.out); len(files) > 0 {
		t.Errorf("the job has written to its own folder: %v", files)
	}
}

// TestCopies gives the setting once as a flag, and once in the program.
func TestCopies(t *testing.T) {
	t.Parallel()
	t.Run("recorded", func(t *testing.T) {
		newUser(t).run(`weir chaos -p 2 -D state.standby-copies=1 "$JOB"`, 0, " host lost during a checkpoint", "copy's worker killed",
			"copy's host lost", "host and copy lost", "\nstandby copies: took over 2 of 2 slots of lost hosts\nequal after 24 faults")
	})
	t.Run("real", func(t *testing.T) {
		newUser(t).run(`weir chaos -p 4 --real 20s --check 'test $(cat "$OUT"/* | wc -l) = 2000' "$JOB" --out "$OUT" --copies`, 0,
			"\nstandby copies: took over ", "\npassed after ")
	})
}

func TestPlantedMistakes(t *testing.T) {
	t.Parallel()
	for mistake, texts := range map[string][]string{
		"field":    {`first in sink "totals"`, "come from payments, once, sum", "missing  {ID:"},
		"global":   {`first in state "total" of operator "sum" at key "account-`, " instead of "},
		"rare":     {`first in sink "rejected"`},
		"position": {"at key ", "surplus  {ID:"},
	} {
		t.Run(mistake, func(t *testing.T) {
			newUser(t).run(`weir chaos "$JOB" --mistake `+mistake, 1, append(texts, "\ndifferent after ", "--seed 1")...)
		})
	}
}

// TestLateRecords has windows whose results differ from run to run. Its rescales have late records in
// flight, which must not reopen a window.
func TestLateRecords(t *testing.T) {
	job := harness.Binary(t, "./integration/chaos/jobs/late")
	t.Parallel()
	const differs = `sink "counts": not compared`
	t.Run("once", func(t *testing.T) {
		newUser(t).run("weir chaos -p 2 "+job, 0, differs, "rescaled to 2 with slow subtasks and records in flight",
			`sink "counts": no window was published twice`, "\nequal after 23 faults")
	})
	t.Run("updates", func(t *testing.T) { // the plan does not show this lateness
		newUser(t).run("weir chaos -p 2 "+job+" --process --lateness 20s", 0, differs, "\nequal after 19 faults")
	})
}

func TestCommitThatIsNotIdempotent(t *testing.T) {
	u := newUser(t)
	const line = `weir chaos --real 4s --check 'test $(cat "$OUT"/* | wc -l) = 2000' "$JOB" --out "$OUT"`
	u.run(line, 0, "\npassed after ", "right after the last commit", "too short for: ")
	u.run(`rm "$OUT"/*; `+line+" --mistake commit", 1, "\nfailed after ", "CHECK_FAILED")
	u.run(`weir chaos --real 2s --check 'sleep 1000 & ./no-such-check' "$JOB" --out "$OUT"`, 2, "could not run")
}

func TestJobThatDoesNotRecover(t *testing.T) {
	u := newUser(t)
	r := u.run(`weir chaos --seed=5 "$JOB" --mistake restore`, 7, "no recovery", "the position is unreadable")
	hint := advicetest.Command(t, r.Stderr, advice.RepeatChaos([]string{"chaos", advicetest.Any, "--", "--mistake", "restore"}, 5))
	if again := u.run(hint, 7); again.Stdout != r.Stdout {
		t.Errorf("the seed gives %v, and then %v", r, again)
	}
}

func TestNothingCompared(t *testing.T) {
	r := newUser(t).run(`weir chaos "$JOB" --mistake clock`, 9, `sink "times": not compared`, "\ninconclusive after ")
	if strings.Contains(r.Stdout+r.Stderr, "equal") {
		t.Error(r)
	}
}

func TestNoFaultHits(t *testing.T) {
	newUser(t).run(`weir chaos "$JOB" --payments 0`, 9, "NO_FAULT_HIT")
}

func TestSourceThatCommitsIsNotStarted(t *testing.T) {
	u := newUser(t)
	broker, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	contacted := make(chan bool, 1)
	go func() {
		_, err := broker.Accept()
		contacted <- err == nil
	}()
	u.run(`weir chaos "$JOB" --kafka `+broker.Addr().String(), 2, `source "topic" changes the system`, "--real")
	broker.Close()
	if <-contacted {
		t.Error("the source has connected to its broker")
	}
}

func TestEndlessSource(t *testing.T) {
	u := newUser(t)
	typed := []string{"chaos", harness.Binary(t, "./examples/quiet"), "--", "--clicks", "-1"}
	r := u.run("weir "+strings.Join(typed, " "), 2, `source "clicks" has no end`)
	r = u.Follow(r.Stderr, advice.ChaosWithRealSystems(typed), "COMMAND", "true", "--real 1m", "--real 4s")
	if !strings.HasPrefix(r.LastLine(), "passed after ") || !strings.Contains(r.Stderr, "still reading") {
		t.Error(r)
	}
}

// TestInterrupt sends Ctrl-C while a process is frozen.
func TestInterrupt(t *testing.T) {
	u := newUser(t)
	command := u.Shell(`exec weir chaos "$JOB"`)
	harness.Until(t, "a process is frozen", func() bool {
		return slices.ContainsFunc(u.processes(), func(stat string) bool { return strings.Contains(stat, ") T ") })
	})
	command.Signal(os.Interrupt)
	if r := command.Await(); r.Code != 130 || strings.Contains(r.Stdout, "no recovery") {
		t.Error(r)
	}
}

// TestManual runs the commands of docs/testing.md, and looks for the results that the page shows.
func TestManual(t *testing.T) {
	harness.Binary(t, "./examples/wordcount") // compiles its packages while no cluster runs
	u := newUser(t)
	commands := harness.DocCommands(t, "testing.md", "Test failovers")
	if len(commands) != 2 {
		t.Fatalf("commands %q", commands)
	}
	_, shown, _ := strings.Cut(harness.DocSection(t, "testing.md", "Test failovers"), " …\n")
	shown, _, _ = strings.Cut(shown, "```")
	u.run("weir "+commands[0], 0, shown, "\nequal after ")
	u.run("weir "+commands[1], 0, "\npassed after ")
}

func TestExamples(t *testing.T) {
	if *exampleSeeds == 0 {
		t.Skip("make chaos-examples runs it")
	}
	for name, args := range map[string]string{
		"alerts": "", "dedup": "", "enrich": "", "sessions": "", "topn": "",
		"quiet":     "--after 1h", // with a shorter time, all its results depend on the clock
		"wordcount": `--input 'docs/*.md' --output "$OUT"`,
	} {
		binary := harness.Binary(t, "./examples/"+name)
		for seed := 1; seed <= *exampleSeeds; seed++ {
			t.Run(fmt.Sprint(name, "-", seed), func(t *testing.T) {
				verdict := "\nequal after 19 faults"
				if name == "topn" { // its windows get a run of their own
					verdict = "\nequal after 23 faults"
				}
				newUser(t).run(fmt.Sprintf("weir chaos --seed %d %s %s", seed, binary, args), 0, verdict)
			})
		}
	}
}
