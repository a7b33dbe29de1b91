//go:build deploy

package deploy

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/cluster/config"
)

// manifests holds Kubernetes objects by "Kind/name". The Job that the operator gets as its template
// is "Job/upgrade".
type manifests struct {
	t       *testing.T
	objects map[string]any
}

// The pod templates of the chart, as paths for manifests.at.
const (
	jobManagerPod  = "Deployment/weir-jobmanager spec template "
	taskManagerPod = "Deployment/weir-taskmanager spec template "
	operatorPod    = "Deployment/weir-operator spec template "
	upgradePod     = "Job/upgrade spec template "
)

var allPods = []string{jobManagerPod, taskManagerPod, operatorPod, upgradePod}

// render runs helm template with values in YAML. The storage is a bucket unless they name one.
func render(t *testing.T, values string, args ...string) manifests {
	t.Helper()
	if !strings.Contains(values, "storage: {url") && !strings.Contains(values, "claim:") {
		args = append(args, "--set=storage.url=s3://bucket/weir")
	}
	cmd := exec.Command(filepath.Join(servers.KubernetesPrograms(t), "helm"),
		append([]string{"template", "weir", chart, "--namespace=payments", "--values=-"}, args...)...)
	cmd.Stdin = strings.NewReader(values)
	r := harness.BeginProgram(t, harness.Root, cmd, values).Await()
	if r.Code != 0 {
		t.Fatalf("%s\n%v", values, r)
	}
	return parseManifests(t, r.Stdout)
}

// parseManifests parses a stream of objects. It fails the test if a key or an object is repeated.
func parseManifests(t *testing.T, text string) manifests {
	t.Helper()
	m := manifests{t, map[string]any{}}
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var object any
		if err := d.Decode(&object); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		name := fmt.Sprint(descend(object, "kind"), "/", descend(object, "metadata name"))
		if m.objects[name] != nil {
			t.Fatalf("%s is there twice", name)
		}
		m.objects[name] = object
	}
	if job, ok := m.at(operatorPod + "spec containers 0 env JOB_TEMPLATE value").(string); ok {
		m.objects["Job/upgrade"] = parseYAML(t, job)
	}
	return m
}

func parseYAML(t *testing.T, text string) (v any) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return v
}

// descend returns the part of v at a path, or nil. Each word of the path is the key of a map, or
// the index or the name of an item in a list.
func descend(v any, path string) any {
	for word := range strings.FieldsSeq(path) {
		fields, _ := v.(map[string]any)
		items, _ := v.([]any)
		v = fields[word]
		for i, item := range items {
			if word == strconv.Itoa(i) || descend(item, "name") == word {
				v = item
			}
		}
	}
	return v
}

func (m manifests) at(path string) any { return descend(m.objects, path) }

// check checks that the value at a path equals want, which is YAML. "null" means that it is absent.
func (m manifests) check(path, want string) {
	m.t.Helper()
	if diff := cmp.Diff(parseYAML(m.t, want), m.at(path)); diff != "" {
		m.t.Errorf("%s (-want +got):\n%s", path, diff)
	}
}

// docValues returns the YAML blocks in a section of a page in docs/deploy, which must have n.
func docValues(t *testing.T, page, section string, n int) (blocks []string) {
	t.Helper()
	for block := range strings.SplitSeq(harness.DocSection(t, "deploy/"+page, section), "```") {
		if values, ok := strings.CutPrefix(block, "yaml\n"); ok {
			blocks = append(blocks, values)
		}
	}
	if len(blocks) != n {
		t.Fatalf("%s has %d blocks of values under %q, want %d", page, len(blocks), section, n)
	}
	return blocks
}

// TestChartHasNoDuplicateKeys sets every field, label and annotation that the chart gives a pod in
// the values too, and renders that with each combination of the chart's switches.
func TestChartHasNoDuplicateKeys(t *testing.T) {
	plain, values := render(t, ""), map[string]any{}
	for name, pod := range map[string]string{"jobManager": jobManagerPod, "taskManager": taskManagerPod, "operator": operatorPod} {
		values[name] = map[string]any{
			"pod": plain.at(pod + "spec"), "podLabels": plain.at(pod + "metadata labels"),
			"podAnnotations": plain.at(pod + "metadata annotations"),
			"serviceAccount": map[string]any{"labels": plain.at(pod + "metadata labels")},
		}
	}
	text, err := yaml.Marshal(values)
	if err != nil {
		t.Fatal(err)
	}
	switches := []string{"tls.certManager", "operator.enabled", "networkPolicy.enabled", "monitoring.enabled"}
	for on := range 1 << len(switches) {
		var args []string
		for i, name := range switches {
			args = append(args, fmt.Sprintf("--set=%s=%t", name, on>>i&1 == 1))
		}
		render(t, string(text), args...)
	}

	m := render(t, `
taskManager:
  podLabels: {app.kubernetes.io/component: other, team: a}
  pod: {serviceAccountName: own, terminationGracePeriodSeconds: 7, containers: [{name: proxy}], volumes: [{name: more}]}
operator:
  podLabels: {team: b}
  pod: {serviceAccountName: own, volumes: [{name: more}]}`)
	m.check(taskManagerPod+"metadata labels", "{app.kubernetes.io/name: weir, app.kubernetes.io/component: taskmanager, team: a}")
	m.check(taskManagerPod+"spec serviceAccountName", "own")
	m.check(taskManagerPod+"spec terminationGracePeriodSeconds", "7")
	m.check(taskManagerPod+"spec containers 1", "{name: proxy}")
	m.check(taskManagerPod+"spec volumes more", "{name: more}")
	m.check(operatorPod+"spec serviceAccountName", "weir-operator")
	m.check(operatorPod+"metadata labels team", "b")
	m.check(upgradePod+"metadata labels team", "b")
	m.check(upgradePod+"spec serviceAccountName", "own")
	m.check(upgradePod+"spec volumes tmp", "{name: tmp, emptyDir: {}}")
	m.check(upgradePod+"spec volumes more", "{name: more}")
}

// TestChartSecrets checks which pod gets which token, and that it gets it as a file that the
// kubelet updates.
func TestChartSecrets(t *testing.T) {
	m := render(t, "taskManager: {drainSeconds: 30}")
	for pod, key := range map[string]string{jobManagerPod: "read", operatorPod: "submit", upgradePod: "submit"} {
		container := pod + "spec containers 0 "
		file, _ := m.at(container + "env WEIR_TOKEN_FILE value").(string)
		m.check(container+"env WEIR_TOKEN", "null")
		m.check(container+"volumeMounts weir-token", "{name: weir-token, mountPath: "+filepath.Dir(file)+"}")
		m.check(pod+"spec volumes weir-token secret items", "[{key: "+key+", path: "+filepath.Base(file)+"}]")
	}
	// The weir in the image of a job may be a release that reads only ~/.weir/token.
	m.check(upgradePod+"spec containers 0 env WEIR_TOKEN_FILE value", "/var/lib/weir/.weir/token")

	taskManager := fmt.Sprint(m.at(taskManagerPod))
	if strings.Count(taskManager, "weir-tokens") != 1 || !strings.Contains(taskManager, "taskmanager.drain-timeout=30s") {
		t.Errorf("a TaskManager must drain itself, and get nothing but the hashes of tokens: %s", taskManager)
	}
	m.check(taskManagerPod+"spec volumes tls projected sources 1", "secret: {name: weir-tokens, items: [{key: tokens, path: tokens}]}")
	m.check(taskManagerPod+"spec containers 0 lifecycle", "null")
	m.check(taskManagerPod+"spec terminationGracePeriodSeconds", "40")

	// Either source may lack the allow-list. The copy of tokens in the first one is outdated.
	m.check(jobManagerPod+"spec volumes tls projected sources", `
- secret: {name: weir-jobmanager}
- secret: {name: weir-tokens, items: [{key: tokens, path: tokens}]}
- configMap: {name: weir-binaries, optional: true, items: [{key: binaries, path: binaries}]}`)
}

func TestChartServiceAccounts(t *testing.T) {
	m := render(t, "")
	for pod, name := range map[string]string{jobManagerPod: "weir-jobmanager", taskManagerPod: "weir-taskmanager", operatorPod: "weir-operator"} {
		m.check(pod+"spec serviceAccountName", name)
		m.check("ServiceAccount/"+name+" metadata name", name)
	}
	m.check("ServiceAccount/weir", "null")

	m = render(t, `
jobManager: {serviceAccount: {labels: {team: a}}}
taskManager: {serviceAccount: {create: false, name: jobs}}
operator: {serviceAccount: {name: robot}}`)
	m.check("ServiceAccount/weir-jobmanager metadata labels team", "a")
	m.check("ServiceAccount/jobs", "null")
	m.check(taskManagerPod+"spec serviceAccountName", "jobs")
	m.check(taskManagerPod+"spec automountServiceAccountToken", "false")
	m.check(operatorPod+"spec serviceAccountName", "robot")
	m.check("RoleBinding/weir-operator subjects 0 name", "robot")

	// These are the two ways to keep the shared account without an API server.
	for values, annotations := range map[string]string{
		"serviceAccount: {annotations: {role: old}}":                                                "{role: old}",
		"{jobManager: {serviceAccount: {name: weir}}, taskManager: {serviceAccount: {name: weir}}}": "{}",
	} {
		m = render(t, values)
		m.check(jobManagerPod+"spec serviceAccountName", "weir")
		m.check(taskManagerPod+"spec serviceAccountName", "weir")
		m.check("ServiceAccount/weir metadata annotations", annotations)
	}
}

func TestChartPlacement(t *testing.T) {
	const notReady = "{key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: %d}"
	const unreachable = "{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: %d}"
	m := render(t, "")
	for _, pod := range allPods {
		m.check(pod+"spec tolerations", fmt.Sprintf("["+notReady+", "+unreachable+"]", 20, 20))
		m.check(pod+"spec topologySpreadConstraints 0 topologyKey", "topology.kubernetes.io/zone")
		m.check(pod+"spec topologySpreadConstraints 1 topologyKey", "kubernetes.io/hostname")
		m.check(pod+"spec affinity podAntiAffinity preferredDuringSchedulingIgnoredDuringExecution 0 podAffinityTerm topologyKey",
			"kubernetes.io/hostname")
	}
	m.check(taskManagerPod+"spec containers 0 env WEIR_TASKMANAGER_NODE valueFrom fieldRef fieldPath", "spec.nodeName")
	// GKE Autopilot refuses an anti-affinity for pods with less than half a CPU.
	render(t, "", "--api-versions=auto.gke.io/v1").check(jobManagerPod+"spec affinity", "null")
	render(t, `storage: {url: "gs://bucket/weir"}`).check(jobManagerPod+"spec affinity", "null")

	m = render(t, fmt.Sprintf(`
deadNodeSeconds: 0
spreadOver: [rack]
jobManager: {pod: {tolerations: [{operator: Exists}]}}
taskManager: {pod: {tolerations: [{key: spot, operator: Exists}, `+unreachable+`]}}
operator: {pod: {tolerations: [{operator: Exists, effect: NoSchedule}]}}`, 600))
	m.check(jobManagerPod+"spec tolerations", "[{operator: Exists}]")
	m.check(taskManagerPod+"spec tolerations", fmt.Sprintf("[{key: spot, operator: Exists}, "+unreachable+", "+notReady+"]", 600, 0))
	m.check(operatorPod+"spec tolerations", fmt.Sprintf("[{operator: Exists, effect: NoSchedule}, "+notReady+", "+unreachable+"]", 0, 0))
	m.check(jobManagerPod+"spec topologySpreadConstraints 0 topologyKey", "rack")
	m.check(jobManagerPod+"spec topologySpreadConstraints 1", "null")

	m = render(t, docValues(t, "chart.md", "Placement", 1)[0])
	const apart = taskManagerPod + "spec affinity podAntiAffinity requiredDuringSchedulingIgnoredDuringExecution 0 "
	m.check(apart+"topologyKey", "kubernetes.io/hostname")
	if diff := cmp.Diff(m.at(taskManagerPod+"metadata labels"), m.at(apart+"labelSelector matchLabels")); diff != "" {
		t.Errorf("the anti-affinity does not select the TaskManagers:\n%s", diff)
	}
}

func TestChartDisks(t *testing.T) {
	m := render(t, docValues(t, "chart.md", "Disks", 1)[0], "--set=operator.upgradeResources.limits.memory=3Gi")
	for _, pod := range allPods {
		if m.at(pod+"spec containers 0 resources requests ephemeral-storage") == nil {
			t.Errorf("%srequests no ephemeral storage", pod)
		}
	}
	m.check(upgradePod+"spec containers 0 resources limits", "{memory: 3Gi}")
	m.check(taskManagerPod+"spec volumes data ephemeral volumeClaimTemplate spec accessModes", "[ReadWriteOnce]")
	m.check(taskManagerPod+"spec securityContext fsGroup", "65532")
	m.check(taskManagerPod+"spec securityContext fsGroupChangePolicy", "OnRootMismatch")

	const openShift = "--api-versions=security.openshift.io/v1"
	m = render(t, "", openShift)
	for _, pod := range allPods {
		m.check(pod+"spec securityContext fsGroup", "null")
	}
	render(t, "podSecurityContext: {fsGroup: 5000}", openShift).check(taskManagerPod+"spec securityContext fsGroup", "5000")
	render(t, "podSecurityContext: {fsGroup: null}").check(taskManagerPod+"spec securityContext fsGroup", "null")
}

func TestChartNetworkPolicy(t *testing.T) {
	const scraper = "NetworkPolicy/weir spec ingress 1 from 2 "
	render(t, "").check(scraper, "null")
	render(t, "monitoring: {enabled: true}").check(scraper,
		"{namespaceSelector: {}, podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}}")
	render(t, docValues(t, "chart.md", "Network policy", 1)[0]).check(scraper+"namespaceSelector",
		"matchLabels: {kubernetes.io/metadata.name: observability}")
}

// TestChartInClouds renders the values for EKS, GKE and AKS in docs/deploy/kubernetes.md.
func TestChartInClouds(t *testing.T) {
	blocks := docValues(t, "kubernetes.md", "In a cloud", 3)
	for i, cloud := range []struct{ storage, annotation, label string }{
		{"s3://acme-weir/payments", "eks.amazonaws.com/role-arn", "null"},
		{"gs://acme-weir/payments", "", "null"},
		{"az://weir/payments", "azure.workload.identity/client-id", `"true"`},
	} {
		m := render(t, blocks[i])
		var identities []any
		for pod, account := range map[string]string{jobManagerPod: "weir-jobmanager", taskManagerPod: "weir-taskmanager"} {
			m.check(pod+"spec serviceAccountName", account)
			m.check(pod+"metadata labels azure.workload.identity/use", cloud.label)
			identities = append(identities, m.at("ServiceAccount/"+account+" metadata annotations "+cloud.annotation))
		}
		if cloud.annotation != "" && (identities[0] == nil || identities[1] == nil || identities[0] == identities[1]) {
			t.Errorf("%s: want two identities, got %v", cloud.storage, identities)
		}
		m.check(taskManagerPod+"spec containers 0 args 2", "--jobmanager="+cloud.storage)
		m.check("NetworkPolicy/weir spec policyTypes", "[Ingress]") // the pods must reach their cloud's token service

		var settings []string
		for key, value := range parseYAML(t, m.at("ConfigMap/weir data config.yaml").(string)).(map[string]any) {
			settings = append(settings, fmt.Sprint(key, "=", value))
		}
		layer, err := config.Flags(settings)
		if err == nil {
			_, err = config.Resolve(layer)
		}
		if err != nil {
			t.Errorf("the daemons refuse the settings for %s: %v", cloud.storage, err)
		}
	}
	const long = "abfss://weir@acme.dfs.core.windows.net/payments"
	render(t, blocks[2], "--set=storage.url="+long).check(taskManagerPod+"spec containers 0 args 2", "--jobmanager="+long)
}

// TestChartSavepoints checks the settings that the values of scheduled savepoints give the cluster.
func TestChartSavepoints(t *testing.T) {
	const prefix = "execution.checkpointing.savepoint-"
	for values, want := range map[string]string{
		"":                 "<nil> <nil> s3://bucket/weir/savepoints",
		"savepoints: null": "<nil> <nil> s3://bucket/weir/savepoints",
		docValues(t, "chart.md", "Scheduled savepoints", 1)[0]:              "6h 8 s3://backups/weir",
		"{savepoints: {interval: 1d}, config: {" + prefix + "dir: /other}}": "1d <nil> /other",
	} {
		text, _ := render(t, values).at("ConfigMap/weir data config.yaml").(string)
		c := parseYAML(t, text)
		got := fmt.Sprintf("%v %v %v", descend(c, prefix+"interval"), descend(c, prefix+"retention"), descend(c, prefix+"dir"))
		if got != want {
			t.Errorf("%s: got %s, want %s", values, got, want)
		}
	}
}
