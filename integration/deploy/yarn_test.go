//go:build deploy

package deploy

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/app/yarn"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// TestYARN runs the commands of docs/deploy/yarn.md verbatim, kills each kind of container, and
// logs the measurements that the page quotes. It checks that the job writes each of its numbers
// exactly once.
func TestYARN(t *testing.T) {
	h := newHadoop(t, nil)
	h.checkFirstHints()
	h.timed("first start", func() { h.runSection("Start a cluster") })
	h.runSection("Run a job")
	h.checkPrivate()

	h.timed("rescale with a new TaskManager", func() {
		h.runSection("More TaskManagers")
		h.awaitJob("4 subtasks", func(j *api.Job) bool { return len(j.Vertices[0].Subtasks) == 4 })
	})
	h.must("weir rescale $job -p 6 --fewer -yid $id")
	if s := h.status(); len(s.Containers) != 4 || s.Waiting != "" {
		t.Errorf("with at most two TaskManagers: %+v", s)
	}
	h.must("weir rescale $job -p 2 -yid $id")
	h.checkMistakes() // uses the wait for the idle second TaskManager to be released
	h.await("one TaskManager", func() bool { return h.application().RunningContainers == 4 })
	h.turnOnCopies()
	h.must("weir checkpoint $job -yid $id")
	h.killContainers()

	old := h.must("echo $id")
	h.timed("stop and start", func() { h.runSection("Stop and start again") })
	ended := h.try("weir list -yid " + old)
	harness.CheckError(t, ended, 3, "has ended")
	if text := h.follow(ended, advice.YARNStatus("payments")).Stdout; !strings.Contains(text, h.must("echo $id")) {
		t.Errorf("the status lacks the new id: %s", text)
	}
	if j := h.awaitJob("the job", harness.IsRunning); j.Checkpoints.RestoredFrom == nil {
		t.Error("the job has started without its state")
	}
	h.finish("--secret password")
}

// TestYARNKerberos checks that the weir command, the ApplicationMaster, the daemons and the workers
// all log in to Kerberos with the user's keytab.
func TestYARNKerberos(t *testing.T) {
	h := newHadoop(t, servers.StartKDC(t, "hdfs/localhost", "HTTP/localhost", "zookeeper/localhost",
		"alice/edge.example.com"))
	harness.CheckError(t, h.try("weir yarn status"), 1, "kinit")
	harness.CheckError(t, h.try("weir cert; weir yarn start"), 2, "needs a keytab")
	if code := h.must("curl -s -o /dev/null -w '%{http_code}' $rm/app/v1/services/version?user.name=alice"); code != "401" {
		t.Fatalf("without a ticket the ResourceManager responds with %s, want 401", code)
	}
	h.runSection("Kerberos")
	h.timed("first start with Kerberos", func() { h.runSection("Start a cluster") })
	if r := h.try("weir yarn start payments"); !strings.Contains(r.Stderr, "proxy-user-privileges") {
		t.Errorf("no warning that the HDFS token expires: %v", r)
	}
	h.runSection("Run a job")
	h.runSection("More TaskManagers")
	h.awaitJob("4 subtasks", func(j *api.Job) bool { return len(j.Vertices[0].Subtasks) == 4 })
	h.finish("")
}

// hadoop is a YARN cluster together with the shell environment of the test user, alice.
type hadoop struct {
	*servers.YARN
	t         *testing.T
	dir, home string
	environ   []string
}

// newHadoop starts YARN and prepares alice's home folder. A nil kdc disables Kerberos.
func newHadoop(t *testing.T, kdc *servers.KDC) *hadoop {
	h := &hadoop{t: t, dir: harness.Folder(t), home: harness.Folder(t)}
	bin, job := filepath.Dir(harness.Weir(t)), harness.Trouble(t)
	h.YARN = servers.StartYARN(t, h.dir, kdc)
	h.environ = []string{
		"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + h.home, "WEIR_TOKEN=", "HADOOP_CONF_DIR=" + h.Conf, "HADOOP_USER_NAME=alice", "no_proxy=*",
		"output=" + filepath.Join(h.home, "output"), "rm=" + h.Web, "webhdfs=" + h.HDFS.Web + "/webhdfs/v1",
		// A busy machine must not look like a lost TaskManager.
		"WEIR_HEARTBEAT_TIMEOUT=30s", "WEIR_HIGH_AVAILABILITY_ADOPTION_TIMEOUT=31s",
	}
	h.must("ln -s " + job + " orders; mkdir secrets; echo sesame >secrets/password")
	if kdc != nil {
		h.environ = append(h.environ, "KRB5_CONFIG="+kdc.Conf, "KRB5CCNAME="+filepath.Join(h.home, "no-ticket"))
		h.must("cp " + kdc.Keytab + " alice.keytab")
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(h.try("tail -n 15 " + h.dir + "/logs/*/*/*.txt | cut -c 1-300").Stdout)
		}
	})
	return h
}

// try runs a script as alice and returns its result. The script sees the shell variables that
// runAndSaveVariables has saved.
func (h *hadoop) try(script string) harness.Result {
	h.t.Helper()
	cmd := exec.Command("bash", "-ec", "test ! -e variables || . ./variables\n"+script)
	cmd.Env = h.environ
	return harness.BeginProgram(h.t, h.home, cmd, script).Await()
}

// must is like try, but fails the test if the script fails. It returns the trimmed stdout.
func (h *hadoop) must(script string) string {
	h.t.Helper()
	r := h.try(script)
	if r.Code != 0 {
		h.t.Fatalf("%s\n%v", script, r)
	}
	return strings.TrimSpace(r.Stdout)
}

// follow runs the command of a hint in the output of another, and fails the test if it fails.
func (h *hadoop) follow(printed harness.Result, hint advice.Hint, fill ...string) harness.Result {
	h.t.Helper()
	line := advicetest.Command(h.t, printed.Stderr, hint, fill...)
	r := h.try(line)
	if r.Code != 0 {
		h.t.Fatalf("%s\n%v", line, r)
	}
	return r
}

// checkFirstHints follows the hints that lead a user without certificates to a running cluster.
func (h *hadoop) checkFirstHints() {
	start := advicetest.Command(h.t, h.try("weir yarn status first").Stderr, advice.YARNStart("first")) + " --tls first"
	h.follow(h.try(start), advice.YARNCertificates("first"))
	token := advicetest.Command(h.t, h.try(start).Stderr, advice.YARNToken(advicetest.Any), "NAME", "alice") + "\n"
	started := h.try(token + start + "\ndeclare -p WEIR_TOKEN >variables")
	h.follow(started, advice.YARNList(advicetest.Any))
	h.follow(h.try(start), advice.YARNStop("first"))
	h.must("rm variables")
}

// runAndSaveVariables runs a script, and saves the shell variables id, job and WEIR_* for later
// scripts.
func (h *hadoop) runAndSaveVariables(script string) {
	h.t.Helper()
	h.t.Logf("\n%s\n%s", script, h.must("exec 2>&1\n"+script+"\ndeclare -p ${id+id} ${job+job} ${!WEIR_*} >variables"))
}

// runSection runs the commands in a section of docs/deploy/yarn.md.
func (h *hadoop) runSection(name string) {
	h.t.Helper()
	h.runAndSaveVariables(harness.DocScript(h.t, "deploy/yarn.md", name))
}

// timed calls f and logs how long it took.
func (h *hadoop) timed(description string, f func()) {
	began := time.Now()
	f()
	h.t.Logf("figure: %s: %.1f s", description, time.Since(began).Seconds())
}

// await is like harness.Until, but polls only every 500 ms, because the queries are expensive for
// Hadoop.
func (h *hadoop) await(description string, holds func() bool) {
	h.t.Helper()
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	harness.Until(h.t, description, func() bool { <-tick.C; return holds() })
}

// queryJSON retries a command until it succeeds, and decodes its JSON output into result.
func (h *hadoop) queryJSON(command string, result any) {
	h.t.Helper()
	harness.Until(h.t, "there is JSON output from "+command, func() bool {
		r := h.try(command)
		return r.Code == 0 && json.Unmarshal([]byte(r.Stdout), result) == nil
	})
}

func (h *hadoop) status() (s yarn.Status) {
	h.queryJSON("weir yarn status -yid $id -o json", &s)
	return s
}

// yarnApplication is the status of the application as YARN's ResourceManager reports it,
// independently of `weir yarn status`.
type yarnApplication struct {
	AMContainerLogs   string // URL that ends with /CONTAINER/USER
	RunningContainers int    // includes the ApplicationMaster
}

func (h *hadoop) application() yarnApplication {
	var a struct{ App yarnApplication }
	h.queryJSON("curl -sf $rm/ws/v1/cluster/apps/$id?user.name=alice", &a)
	return a.App
}

// awaitJob waits until the job is running and holds returns true for it.
func (h *hadoop) awaitJob(description string, holds func(*api.Job) bool) (j *api.Job) {
	h.t.Helper()
	h.await(description, func() bool {
		j = nil
		h.queryJSON("weir -yid $id describe $job -o json", &j)
		return harness.IsRunning(j) && holds(j)
	})
	return j
}

// turnOnCopies checks that a job with standby copies gets a spare TaskManager, and that it does not
// count as covered, because both containers are on one node.
func (h *hadoop) turnOnCopies() {
	h.runSection("Standby copies")
	h.await("a spare TaskManager", func() bool {
		var all []api.TaskManager
		h.queryJSON("weir cluster taskmanagers -yid $id -o json", &all)
		return len(all) == 2
	})
	h.must("weir checkpoint $job -yid $id")
	c := h.awaitJob("the job", harness.IsRunning).Copies
	if c == nil || len(c.Uncovered) != 1 || c.Uncovered[0].Reason != "no-host" {
		h.t.Fatalf("on one node, the copies are %+v", c)
	}
	h.t.Log(c.Uncovered[0].Text)
}

// killContainers kills the ApplicationMaster, then both JobManagers, then the job's TaskManager.
// It checks that only the loss of the TaskManager restarts the job, which continues on the spare one.
func (h *hadoop) killContainers() {
	before, containers := h.awaitJob("the job", harness.IsRunning), h.status().Containers
	master := func() string { return filepath.Base(filepath.Dir(h.application().AMContainerLogs)) }
	h.timed("ApplicationMaster killed, until another has the containers", func() {
		first := master()
		h.Kill(first)
		h.await("another ApplicationMaster with the same containers", func() bool {
			return master() != first && slices.Equal(h.status().Containers, containers)
		})
	})
	h.timed("both JobManagers killed, until the next checkpoint", func() {
		h.Kill(containers[0].ID)
		h.Kill(containers[1].ID)
		h.await("a checkpoint", func() bool { return h.try("weir checkpoint $job -yid $id").Code == 0 })
	})
	after := h.awaitJob("the job", harness.IsRunning)
	if was, is := before.Vertices[0].Subtasks[0], after.Vertices[0].Subtasks[0]; after.Restarts != 0 ||
		is.Attempt != was.Attempt || is.WorkerPID != was.WorkerPID {
		h.t.Errorf("the job was restarted %d times, attempt %s is now %s: %+v", after.Restarts, was.Attempt,
			is.Attempt, after.Failures)
	}
	h.must("weir logs -yid $id " + containers[2].ID + " | grep 'TaskManager started'")
	h.timed("TaskManager killed, until the job runs", func() {
		h.Kill(containers[2].ID)
		after = h.awaitJob("a restart", func(j *api.Job) bool { return j.Restarts > 0 })
	})
	harness.CheckRecovered(h.t, after)
	if on := after.Vertices[0].Subtasks[0].TaskManagerID; on != containers[3].ID {
		h.t.Errorf("the job runs on %s, not on the spare TaskManager %s", on, containers[3].ID)
	}
}

// checkPrivate checks that other users cannot read the cluster's private keys, either in HDFS or on
// the node's local disk.
func (h *hadoop) checkPrivate() {
	if text := h.must(`curl -s "$webhdfs/user/alice/weir-yarn/payments/files?op=LISTSTATUS&user.name=bob"`); !strings.Contains(text, "Permission denied") {
		h.t.Errorf("another user gets from HDFS: %s", text)
	}
	keys := strings.Fields(h.must("find " + h.dir + "/local -name '*.key' -printf '%f:%m '"))
	if !slices.Equal(keys, []string{"tls.key:500", "tls.key:500"}) {
		h.t.Errorf("the node has these keys and modes: %v", keys)
	}
}

// checkMistakes checks the exit codes and messages of commands that are used incorrectly, and that
// stopping a cluster deletes its keys.
func (h *hadoop) checkMistakes() {
	t := h.t
	harness.CheckError(t, h.try("weir yarn start payments"), 4, "already started", "weir yarn stop payments")
	unknown := h.try("weir list -yid application_1_0001")
	harness.CheckError(t, unknown, 3, "knows no application_1_0001")
	h.follow(unknown, advice.YARNStatus("NAME"), "NAME", "payments")
	harness.CheckError(t, h.try("HADOOP_USER_NAME=bob weir yarn stop -yid $id"), 1, "belongs to alice")
	harness.CheckError(t, h.try("weir yarn status other"), 3, "weir yarn start other")
	harness.CheckError(t, h.try("weir yarn start other --queue missing"), 1, "unknown queue")
	harness.CheckError(t, h.try("weir yarn start other --taskmanager-memory 100gb"), 1, "larger than")
	// Start an application in a full queue twice, and end it in a different way each time. The
	// second start must work although YARN keeps the name of a killed application reserved.
	for _, end := range []string{
		`curl -sf -X PUT -H 'Content-Type: application/json' -d '{"state":"KILLED"}' $rm/ws/v1/cluster/apps/$(weir yarn status other -o name)/state?user.name=alice`,
		"weir yarn stop other",
	} {
		full := h.try("weir yarn start other --queue full --timeout 2s")
		harness.CheckError(t, full, 8, "ApplicationMaster in queue", "full", "weir yarn stop other")
		t.Log(full)
		h.must(end)
		h.await("the end of the application", func() bool { return h.try("weir yarn status other").Code == 3 })
	}
	if text := h.must(`curl -sf "$webhdfs/user/alice/weir-yarn/other/files?op=LISTSTATUS&user.name=alice"`); strings.Contains(text, ".zip") {
		t.Errorf("keys are left after the stop: %s", text)
	}
}

// finish upgrades the job to full speed, passing it the extra program flags, and waits until it has
// finished. Then it stops the cluster and checks that each number was written exactly once.
func (h *hadoop) finish(flags string) {
	h.must(`next=$(weir upgrade -yid $id $job ./orders -- --rate 1000000 --output $output ` + flags + `)
		weir wait $next -yid $id
		weir yarn stop -yid $id`)
	harness.CheckWrittenOnce(h.t, filepath.Join(h.home, "output"), 1_000_000)
	harness.CheckError(h.t, h.try("weir yarn status payments"), 3, "runs no cluster")
}
