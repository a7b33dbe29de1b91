//go:build deploy

package deploy

import (
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/buildflags"
)

var drains = flag.Int("drains", 2, "how often TestKubernetes drains a node")
var apiServerDowntime = flag.Duration("apiserver-away", 20*time.Second,
	"how long TestKubernetes has no API server; the operator's lease lasts 15 s")

// kube is the Kubernetes cluster of docs/deploy/kubernetes.md.
type kube struct {
	t     *testing.T
	dir   string
	nodes *servers.Nodes
}

// TestKubernetes runs the commands of docs/deploy/kubernetes.md verbatim, injects faults and user
// errors between them, and logs the measurements that the page quotes. One job, "orders", is
// carried through all steps, and must write each of its numbers exactly once.
func TestKubernetes(t *testing.T) {
	k := newKube(t)
	k.prepare()
	k.allowOnlyOrders()
	began := time.Now()
	k.runSection("Install, and run a job")
	t.Logf("figure: from helm install to a job with a checkpoint: %.1f s", time.Since(began).Seconds())
	k.checkSchemas()

	first := k.job("orders")
	if log := k.runSection("Upgrade the job"); k.job("orders").ID == first.ID ||
		!strings.Contains(log, "savepoint: /shared/weir/savepoints/") {
		t.Error("there is no new job, or no savepoint")
	}
	k.checkBadUpgrades()
	k.checkHints()
	before := k.job("orders")
	k.runSection("Change or upgrade the cluster")
	k.awaitPods()
	k.checkUndisturbed("orders", before)
	k.checkPods()
	k.drain()
	k.scale()
	k.turnOnCopies()
	k.killPods()
	k.loseAPIServer()

	k.patch("orders", `{strategy: BlueGreen, config: {execution.checkpointing.interval: 900ms}}`, "Running")
	if j := k.job("orders"); j.Follows == nil || !j.Follows.Switched {
		t.Errorf("the upgrade was not blue/green: %+v", j.Follows)
	}
	k.deleteNamespace()

	if log := k.runSection("Suspend or delete the job"); !strings.Contains(log, "/shared/weir/savepoints/savepoint-") {
		t.Error("the status has no savepoint")
	}
	k.eventually(`weir list >jobs; ! grep -q RUNNING jobs`)
	k.create("orders", `{image: "localhost/orders:2", args: [--rate=1000000, --output=/shared/orders]}`, "Finished")
	harness.CheckWrittenOnce(t, filepath.Join(k.dir, "shared/orders"), 1_000_000)

	k.must("kubectl delete weirjob orders --cascade=foreground; helm upgrade weir deploy/kubernetes/chart --reuse-values --set operator.enabled=false --force-conflicts")
	k.runSection("Without the operator")
	k.must("weir wait trouble-steady --for=running")
}

// newKube builds the container images, starts the Kubernetes nodes, and imports the images into
// them.
func newKube(t *testing.T) *kube {
	k := &kube{t: t, dir: harness.Folder(t)}
	dist := t.TempDir()
	harness.MustRun(t, "sh", "-ec", `cp "$1" "$0/orders"; ln -s "$2" "$PWD/deploy" "$3"; install -d -o 65532 "$3/shared"`, dist, harness.Trouble(t), harness.Weir(t), k.dir)
	var archives []string
	for i, line := range slices.Concat(slices.Collect(strings.Lines(k.commands("Images"))), []string{
		"echo >>$program; make image IMAGE=localhost/orders:2 JOBS=$program\n",
		"CGO_ENABLED=0 go build -o $DIST/pause ./integration/deploy/testdata/pause; go -C deploy/image run . -name pause:1 -o $DIST/pause.oci.tar $DIST/pause\n",
	}) {
		archives = append(archives, filepath.Join(dist, fmt.Sprint(i)))
		cmd := exec.Command("sh", "-ec", "export DIST=$0; program=$0/orders\n"+line+"mv $DIST/*.oci.tar $1", dist,
			archives[i])
		cmd.Dir = harness.Root
		// Run the command directly, because compiling may exceed the timeout of MustRun.
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s%v\n%s", line, err, out)
		}
	}
	k.nodes = servers.StartNodes(t, k.dir)
	k.nodes.Import(archives...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(k.try("set +e; kubectl get weirjobs,jobs,pods -o wide; kubectl events | tail -30; kubectl logs -l app.kubernetes.io/name=weir --prefix").Stdout)
		}
	})
	return k
}

// try runs a shell script and returns its result. In the script, weir is on the PATH and connects
// to the Weir cluster under test.
func (k *kube) try(script string) harness.Result {
	k.t.Helper()
	line := k.nodes.Shell("PATH=$PATH:~; export WEIR_JOBMANAGER=~/shared/weir WEIR_TOKEN_FILE=~/.weir/payments/token\n" + script)
	return harness.BeginProgram(k.t, harness.Root, exec.Command(line[0], line[1:]...), script).Await()
}

// must is like try, but fails the test if the script fails. It returns the trimmed stdout.
func (k *kube) must(script string) string {
	k.t.Helper()
	r := k.try(script)
	if r.Code != 0 {
		k.t.Fatalf("%s\n%v", script, r)
	}
	return strings.TrimSpace(r.Stdout)
}

// eventually retries a script until it succeeds, and returns its stdout. The timeout is twice the
// usual one, because Kubernetes clients back off for up to a minute after an outage of the API
// server.
func (k *kube) eventually(script string) string {
	k.t.Helper()
	for end := time.Now().Add(2 * harness.Patience); time.Now().Before(end); <-time.After(500 * time.Millisecond) {
		if r := k.try(script); r.Code == 0 {
			return strings.TrimSpace(r.Stdout)
		}
	}
	return k.must(script)
}

// docScript returns the commands in a section of a page in docs/deploy as one script. Commands are
// the indented lines outside of fenced blocks.
func docScript(t *testing.T, page, section string) (script string) {
	t.Helper()
	fenced := false
	for line := range strings.Lines(harness.DocSection(t, "deploy/"+page, section)) {
		fenced = fenced != strings.HasPrefix(line, "```")
		if command, ok := strings.CutPrefix(line, "    "); ok && !fenced {
			script += command
		}
	}
	if script == "" {
		t.Fatalf("%s has no commands under %q", page, section)
	}
	return script
}

// commands returns the commands in a section of docs/deploy/kubernetes.md as one script.
func (k *kube) commands(section string) string { return docScript(k.t, "kubernetes.md", section) }

// runSection runs the commands in a section of docs/deploy/kubernetes.md and returns their output.
// The variables are NAME=value assignments that are made first.
func (k *kube) runSection(name string, variables ...string) string {
	k.t.Helper()
	out := k.must("exec 2>&1; " + strings.Join(variables, " ") + "\n" + k.commands(name))
	k.t.Logf("%s %s\n%s", time.Now().Format(time.TimeOnly), name, out)
	return out
}

// prepare creates the namespace, and a PersistentVolume for the namespace's volume claim. It
// enforces the strictest Pod Security Standard, "restricted", in the namespace.
func (k *kube) prepare() {
	k.must(`kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {generateName: shared-}
spec: {accessModes: [ReadWriteMany], capacity: {storage: 100Gi}, hostPath: {path: $HOME/shared}}
END`)
	k.runSection("Prepare the namespace")
	k.must("kubectl label namespace payments pod-security.kubernetes.io/enforce=restricted")
}

// allowOnlyOrders adds an allow-list with the programs of the images orders:1 and orders:2 to the
// JobManagers' Secret. After deleteNamespace, the cluster runs without one.
func (k *kube) allowOnlyOrders() {
	k.must("program=" + harness.Trouble(k.t) + `
		list=$({ sha256sum <$program; { cat $program; echo; } | sha256sum; } | base64 -w0)
		kubectl patch secret weir-jobmanager --type merge -p "data: {binaries: $list}"`)
}

// checkPods checks that the allow-list is in force, that a rollout has left the JobManagers on
// different nodes although these have no zones, and that Kubernetes has not added its own
// tolerations of five minutes.
func (k *kube) checkPods() {
	r := k.try("cp " + harness.Trouble(k.t) + " other; echo other >>other; weir run -d ./other")
	if r.Code == 0 || !strings.Contains(r.Stderr, "may not run on this cluster") {
		k.t.Errorf("a program that is not on the allow-list: %v", r)
	}
	nodes := k.must("kubectl get pods -l app.kubernetes.io/component=jobmanager -o jsonpath='{.items[*].spec.nodeName}'")
	if !strings.Contains(nodes, "node1") || !strings.Contains(nodes, "node2") {
		k.t.Errorf("the JobManagers are on %s", nodes)
	}
	seconds := strings.Fields(k.must("kubectl get pods -o jsonpath='{.items[*].spec.tolerations[*].tolerationSeconds}'"))
	if !slices.Equal(slices.Compact(seconds), []string{"20"}) {
		k.t.Errorf("pods stay on a dead node for %v seconds", seconds)
	}
}

// weirJob returns a script that creates a WeirJob resource.
func weirJob(name, spec string) string {
	return fmt.Sprintf("kubectl create -f - <<END\napiVersion: weir.dev/v1alpha1\nkind: WeirJob\nmetadata: {name: %s}\nspec: %s\nEND", name, spec)
}

// create creates a WeirJob and waits until its status condition has the given reason.
func (k *kube) create(name, spec, reason string) {
	k.t.Helper()
	k.must(weirJob(name, spec))
	k.await(name, reason)
}

// patch merges spec into the spec of a WeirJob, and then calls await.
func (k *kube) patch(name, spec, reason string, words ...string) {
	k.t.Helper()
	k.must(fmt.Sprintf("kubectl patch weirjob %s --type merge -p 'spec: %s'", name, spec))
	k.await(name, reason, words...)
}

// await waits until the status condition of a WeirJob refers to the current generation and has the
// given reason. It checks that the condition's message contains all of words, and returns it.
func (k *kube) await(name, reason string, words ...string) string {
	k.t.Helper()
	message := k.eventually("kubectl get weirjob " + name + ` -o jsonpath='{.metadata.generation} {range .status.conditions[0]}{.observedGeneration} {.reason}: {.message}{end}' |
		grep -zE '^([0-9]+) \1 ` + reason + ":'")
	k.t.Log(time.Now().Format(time.TimeOnly), name, strings.Trim(message, "\x00"))
	if slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(message, w) }) {
		k.t.Errorf("the message lacks one of %q", words)
	}
	return strings.Trim(message, "\x00")
}

// awaitPods waits until all Deployments are rolled out and no pod is terminating.
func (k *kube) awaitPods() {
	k.t.Helper()
	k.eventually("kubectl rollout status deployment --timeout=10s; kubectl get pods >pods; ! grep Terminating pods")
}

// job waits until the job of the named WeirJob is running, and returns its status.
func (k *kube) job(name string) (j *api.Job) {
	k.t.Helper()
	text := k.eventually("id=$(kubectl get weirjob " + name + " -o jsonpath={.status.jobId}); weir wait $id --for=running >&2; weir describe $id -o json")
	if err := json.Unmarshal([]byte(text), &j); err != nil {
		k.t.Fatal(err)
	}
	return j
}

// checkUndisturbed checks that the named WeirJob still has the same job as before, and that the job
// has not restarted since.
func (k *kube) checkUndisturbed(name string, before *api.Job) {
	k.t.Helper()
	if j := k.job(name); j.ID != before.ID || j.Restarts != before.Restarts {
		k.t.Errorf("job %s with %d restarts is now %s with %d: %+v", before.ID, before.Restarts, j.ID,
			j.Restarts, j.Failures)
	}
}

// leader returns the address of the leader's pod.
func (k *kube) leader() string {
	var l api.Leader
	if err := json.Unmarshal([]byte(k.eventually("weir cluster leader -o json")), &l); err != nil {
		k.t.Fatal(err)
	}
	return strings.TrimSuffix(l.RESTAddress, ":8081")
}

// checkSchemas checks that the API server refuses invalid WeirJobs and a second installation of the
// chart. It also checks that the API server accepts the optional parts of the chart, which
// docs/deploy/kubernetes.md does not use.
func (k *kube) checkSchemas() {
	for script, want := range map[string]string{
		weirJob("a", "{}"):                                                                "spec.image: Required",
		weirJob("a", "{image: a, parallelism: 0}"):                                        "greater than or equal to 1",
		weirJob("a", "{image: a, upgrade: fast}"):                                         `"last-state"`,
		weirJob("a", "{image: a, upgrade: stateless, strategy: BlueGreen}"):               "use the strategy Recreate",
		weirJob("a", `{image: a, config: {parallelism.default: "2"}}`):                    "use spec.parallelism",
		weirJob(strings.Repeat("a", 56), "{image: a}"):                                    "55 characters",
		"kubectl patch weirjob orders --type merge -p 'spec: {restoreFrom: /a}'":          "for the first start",
		"helm get values weir -o yaml | helm install second deploy/kubernetes/chart -f -": "exists",
	} {
		if r := k.try(script); r.Code == 0 || !strings.Contains(r.Stderr, want) {
			k.t.Errorf("%s\nwant an error with %q: %v", script, want, r)
		}
	}
	var module struct{ Dir string }
	if err := json.Unmarshal([]byte(harness.MustRun(k.t, "go", "-C", k.dir, "mod", "download", "-json", "github.com/prometheus-operator/prometheus-operator@v0.95.2")), &module); err != nil {
		k.t.Fatal(err)
	}
	k.must("for kind in podmonitors prometheusrules; do kubectl create -f " + module.Dir + "/example/prometheus-operator-crd/monitoring.coreos.com_$kind.yaml; done")
	k.eventually(`helm template deploy/kubernetes/chart --namespace default --set storage.url=s3://bucket/weir,monitoring.enabled=true,taskManager.secrets=passwords \
		--set 'taskManager.pod.nodeSelector.disk=ssd,taskManager.dataVolume.emptyDir.sizeLimit=1Gi,envFrom[0].secretRef.name=s3,env[0].name=A,imagePullSecrets[0].name=a' |
		kubectl create --namespace default --dry-run=server --validate=strict -f -`)
}

// checkBadUpgrades checks that an upgrade which fails validation leaves the running job untouched,
// and that an upgrade to a program which fails at run time is rolled back.
func (k *kube) checkBadUpgrades() {
	before := k.job("orders")
	k.patch("orders", `{image: "localhost/missing:1"}`, "UpgradeBlocked", "localhost/missing:1")
	k.patch("orders", `{image: "localhost/weir:`+buildflags.Version()+`"}`, "UpgradeFailed", "no job program")
	k.patch("orders", `{image: "localhost/orders:2", config: {execution.checkpointing.intervall: 1s}}`,
		"UpgradeFailed", "did you mean")
	k.patch("orders", `{config: {execution.checkpointing.intervall: null}, args: [--uid=other, --output=/shared/orders]}`, "UpgradeFailed", "runs on with its old program", "count")
	k.checkUndisturbed("orders", before)
	k.patch("orders", `{args: [--mode=broken, --output=/shared/orders]}`, "UpgradeFailed",
		"continues with the old program", "is refused, as all are")
	back := k.job("orders")
	k.patch("orders", `{args: [--rate=200, --output=/shared/orders]}`, "Running")
	k.checkUndisturbed("orders", back)
}

// drain drains the leader's node while all slots are in use, and checks that no job restarts. A
// second job, "beat", writes timestamps to measure the pause. Then drain deletes the WeirJob "beat"
// while the Kubernetes operator is scaled to zero, and checks that the operator still takes a
// usable savepoint when it returns. The operator has two replicas for the rest of the test, and a
// pod label that the existing Job of "orders" lacks.
func (k *kube) drain() {
	k.create("beat", `{image: "localhost/orders:1", parallelism: 2, args: [--mode=beat, --rate=200, --output=/shared/beat], config: {execution.checkpointing.interval: 1s}}`, "Running")
	orders, beat := k.job("orders"), k.job("beat")
	for range *drains { // after the first drain, the other node has all pods
		k.runSection("Drain a node", "node="+k.must("kubectl get pods -o jsonpath={.items[0].spec.nodeName} --field-selector status.podIP="+k.leader()))
		k.awaitPods()
	}
	k.checkUndisturbed("orders", orders)
	k.checkUndisturbed("beat", beat)
	k.t.Logf("figure: a drained node: longest pause of a sink: %.2f s",
		harness.LongestPause(k.t, filepath.Join(k.dir, "shared/beat-*")).Seconds())

	k.must("kubectl scale deployment weir-operator --replicas 0")
	k.eventually("kubectl get pods >pods; ! grep weir-operator pods")
	k.must(`kubectl delete weirjob beat
		helm upgrade weir deploy/kubernetes/chart --reuse-values --force-conflicts --set operator.replicas=2,operator.podLabels.team=a,taskManager.scaleDownSeconds=5,taskManager.replicas=1`)
	savepoint := k.eventually("kubectl events | grep " + beat.ID + " | grep -o '/shared/weir/savepoints/.*'")
	k.create("restored", `{image: "localhost/orders:1", args: [--rate=1000000], env: [{name: REGION, value: eu}], restoreFrom: `+savepoint+"}", "Finished")
	k.restoreUnknown(savepoint)
	k.must("kubectl get job restored-upgrade -o yaml | grep 'name: REGION'")
	k.must("weir describe $(kubectl get weirjob restored -o jsonpath={.status.jobId}) -o json | grep " + savepoint + "; kubectl delete weirjob restored")
}

// scale checks that TaskManager pods are added and removed as the job needs more or fewer slots.
func (k *kube) scale() {
	before := k.job("orders")
	k.awaitTaskManagers(1)
	k.runSection("Scale")
	if j := k.job("orders"); j.Parallelism != 5 {
		k.t.Errorf("the parallelism is %d", j.Parallelism)
	}
	k.awaitTaskManagers(3)
	k.patch("orders", "{parallelism: 2}", "Running")
	k.awaitTaskManagers(1)
	k.checkUndisturbed("orders", before)
}

func (k *kube) awaitTaskManagers(n int) {
	k.t.Helper()
	k.eventually(fmt.Sprint("test $(kubectl get pods -l app.kubernetes.io/component=taskmanager -o name | wc -l) = ", n))
}

// turnOnCopies gives the job standby copies and a spare TaskManager. Then it checks that the pod of
// that TaskManager, which has only copies, ends with a complete drain and does not disturb the job.
func (k *kube) turnOnCopies() {
	k.patch("orders", `{config: {`+inlineThreshold+`: "0"}}`, "Running")
	k.runSection("Standby copies")
	before := k.awaitCovered()
	spare := before.Copies.Slots[0].Host
	k.eventually(`pid=$(grep -lsxzF -e --host=` + spare + ` /proc/[0-9]*/cmdline | cut -d/ -f3)
		find /proc/$pid/root/var/lib/weir/cache -type f | grep .`)
	pod := k.must("kubectl get pods -o name --field-selector status.podIP=" + spare)
	began := time.Now()
	log := k.must("kubectl logs -f " + pod + " >spare.log & until test -s spare.log; do sleep 0.1; done\n" +
		"kubectl delete " + pod + "; wait; cat spare.log")
	k.t.Logf("figure: a pod with only copies is deleted: %.1f s", time.Since(began).Seconds())
	if !strings.Contains(log, `"msg":"drained"`) {
		k.t.Errorf("the drain was not complete:\n%s", log)
	}
	k.checkUndisturbed("orders", before)
}

// awaitCovered waits until the standby copies of "orders" cover it, and returns its status.
func (k *kube) awaitCovered() (j *api.Job) {
	k.t.Helper()
	k.awaitPods()
	harness.Until(k.t, "the job is covered", func() bool { j = k.job("orders"); return isCovered(j) })
	return j
}

// killPods kills the processes in the leader's pod, which must not restart the job. Then it kills
// the processes in a TaskManager's pod, and checks that its subtasks go to their standby copies.
func (k *kube) killPods() {
	kill := func(address string) {
		// The script runs in a PID namespace that contains only the processes of the test cluster.
		k.must(`kill -KILL $(grep -lsxzE '(--host|--define=rest.address)=` + address + `' /proc/[0-9]*/cmdline | cut -d/ -f3)
			kubectl delete pod --force --field-selector status.podIP=` + address)
	}
	before := k.job("orders")
	kill(k.leader())
	k.eventually("weir checkpoint " + before.ID)
	k.checkUndisturbed("orders", before)
	before = k.awaitCovered()
	lost := before.Vertices[0].Subtasks[0].Host
	kill(lost)
	harness.Until(k.t, "a restart", func() bool { return k.job("orders").Restarts > before.Restarts })
	checkRunsOnCopies(k.t, before, k.job("orders"), lost)
	k.awaitPods()
	k.await("orders", "Running")
}

// loseAPIServer stops the Kubernetes API server for a while. It checks that the job can take a
// checkpoint during the outage and does not restart.
func (k *kube) loseAPIServer() {
	before := k.job("orders")
	k.nodes.StopAPIServer()
	<-time.After(*apiServerDowntime)
	k.eventually("weir checkpoint " + before.ID)
	k.nodes.StartAPIServer()
	k.checkUndisturbed("orders", before)
}

// deleteNamespace deletes the namespace while the job is running, and installs everything again.
// The output check at the end of TestKubernetes shows that the job has resumed from its state.
func (k *kube) deleteNamespace() {
	k.must("kubectl delete namespace payments")
	k.prepare()
	k.runSection("Install, and run a job")
}
