//go:build deploy

package deploy

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/identity"
)

// apiServer is a Kubernetes without nodes, in which helm installs releases of the chart.
type apiServer struct {
	t       *testing.T
	dir     string
	environ []string
}

// TestChartReleases checks what takes an API server: that it accepts the values in the docs, and
// what helm makes of an installed release.
func TestChartReleases(t *testing.T) {
	s := apiServer{t: t, dir: harness.Folder(t)}
	s.environ = append(servers.StartKubernetes(t, harness.StartEtcd(t, filepath.Join(s.dir, "etcd"))),
		"HOME="+s.dir, "chart="+filepath.Join(harness.Root, chart))
	s.must("kubectl label namespace default pod-security.kubernetes.io/warn=restricted", "")
	for _, values := range append(docValues(t, "kubernetes.md", "In a cloud", 3),
		docValues(t, "chart.md", "Disks", 1)[0]+"storage: {claim: weir}") {
		s.must("helm template $chart --values values.yaml >all.yaml\n"+
			"kubectl create --dry-run=server --validate=strict --warnings-as-errors -f all.yaml", values)
	}
	s.checkUpgrades()
	s.checkIssuer()
	s.checkTwoNamespaces()
}

// try runs a shell script in the server's folder, in which the file values.yaml holds values.
func (s apiServer) try(script, values string) harness.Result {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, "values.yaml"), []byte(values), 0o600); err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command("sh", "-ec", "PATH="+filepath.Dir(harness.Weir(s.t))+":$PATH\n"+script)
	cmd.Env = s.environ
	return harness.BeginProgram(s.t, s.dir, cmd, script).Await()
}

// must is like try, but fails the test if the script fails. It returns the stdout.
func (s apiServer) must(script, values string) string {
	s.t.Helper()
	r := s.try(script, values)
	if r.Code != 0 {
		s.t.Fatalf("%s\n%s\n%v", script, values, r)
	}
	return r.Stdout
}

// upgrade upgrades the release in a namespace to the chart of this source, and returns the objects
// that the API server then has.
func (s apiServer) upgrade(namespace, flag, values string) manifests {
	s.t.Helper()
	return parseManifests(s.t, s.must("helm upgrade weir $chart --values values.yaml -n "+namespace+" "+flag+" >&2\n"+
		"kubectl get deployments,serviceaccounts -n "+namespace+` -o jsonpath='{range .items[*]}{"---\n"}{@}{"\n"}{end}'`, values))
}

// checkUpgrades checks that the daemons of a released chart keep the service account to which their
// cloud identity is bound, until their own values name another.
func (s apiServer) checkUpgrades() {
	s.must("git -C "+harness.Root+" archive --prefix=released/ 9f1c307:"+chart+" | tar -x", "")
	for namespace, flag := range map[string]string{"reuse": "--reuse-values", "reset": "--reset-then-reuse-values"} {
		s.must("helm install weir ./released --create-namespace --set storage.url=s3://bucket/weir -n "+namespace, "")
		m := s.upgrade(namespace, flag, "")
		m.check(jobManagerPod+"spec serviceAccountName", "weir")
		m.check(taskManagerPod+"spec serviceAccountName", "weir")
		m.check(jobManagerPod+"spec containers 0 env WEIR_HIGH_AVAILABILITY_OWNER value", namespace)
		m.check(taskManagerPod+"spec containers 0 lifecycle", "null")
		m.check(taskManagerPod+"spec containers 0 env WEIR_TOKEN", "null")
		m.check(taskManagerPod+"spec tolerations 1 tolerationSeconds", "20")
		m.check(taskManagerPod+"spec topologySpreadConstraints 0 topologyKey", "topology.kubernetes.io/zone")

		if notes := s.must("helm get notes weir -n "+namespace, ""); !strings.Contains(notes, "share the service account weir") {
			s.t.Errorf("the notes after %s:\n%s", flag, notes)
		}

		m = s.upgrade(namespace, flag, "{jobManager: {serviceAccount: {name: weir-jobmanager}}, taskManager: {serviceAccount: {name: weir-taskmanager}}}")
		m.check(jobManagerPod+"spec serviceAccountName", "weir-jobmanager")
		m.check(taskManagerPod+"spec serviceAccountName", "weir-taskmanager")
		m.check("ServiceAccount/weir metadata name", "weir") // the old pods still run with it
	}
}

// checkIssuer runs the section "Your own issuer" of docs/deploy/chart.md with cert-manager.
func (s apiServer) checkIssuer() {
	const section = "Your own issuer"
	// The cert-manager of the tests serves only issuers in a namespace.
	values := strings.Replace(docValues(s.t, "chart.md", section, 1)[0], "ClusterIssuer", "Issuer", 1)
	s.must(`weir cert --cluster-id company company
		kubectl create secret tls company --cert company/ca.crt --key company/ca.key
		echo '{"apiVersion": "cert-manager.io/v1", "kind": "Issuer", "metadata": {"name": "company"}, "spec": {"ca": {"secretName": "company"}}}' |
			kubectl create -f -
		helm install weir $chart --values values.yaml --set storage.claim=weir`, values)
	s.must(docScript(s.t, "chart.md", section), "")
	id, err := identity.Open(filepath.Join(s.dir, "jobmanager"), identity.JobManager)
	if err != nil {
		s.t.Fatal(err)
	}
	token := s.must(`kubectl get secret weir-tokens -o 'go-template={{.data.submit | base64decode}}'`, "")
	settings := parseYAML(s.t, s.must(`kubectl get configmap weir -o 'jsonpath={.data.config\.yaml}'`, ""))
	if cluster := descend(settings, "high-availability.cluster-id"); cluster != "payments-prod" || id.Cluster() != cluster {
		s.t.Errorf("the cluster is %v, and its certificate is for %s", cluster, id.Cluster())
	}
	if identity.PinIn(token) != id.Pin() {
		s.t.Error("the operator's token is not for the issuer's CA")
	}

	s.upgrade("default", "--reuse-values", "").check(taskManagerPod+"spec serviceAccountName", "weir-taskmanager")
	r := s.try("helm upgrade weir $chart --set storage.claim=weir", "")
	if r.Code == 0 || !strings.Contains(r.Stderr, "set it to payments-prod") {
		s.t.Errorf("an upgrade has changed the cluster's id: %v", r)
	}
}

// checkTwoNamespaces follows docs/deploy/kubernetes.md for two namespaces, and checks that their
// clusters share neither CA, id nor tokens, and that the chart is installed only with the id of the
// certificates. It then adds a token as a colleague whose own file is out of date, which must revoke
// none.
func (s apiServer) checkTwoNamespaces() {
	t := s.t
	secret := func(namespace, name, key string) string {
		return s.must("kubectl get secret -n "+namespace+" "+name+` -o 'go-template={{index .data "`+key+`" | base64decode}}'`, "")
	}
	accepts := func(namespace, token string) bool {
		sum := sha256.Sum256([]byte(strings.TrimSpace(token)))
		return strings.Contains(secret(namespace, "weir-tokens", "tokens"), hex.EncodeToString(sum[:]))
	}
	for _, name := range []string{"staging", "payments"} {
		s.must(strings.Replace(docScript(t, "kubernetes.md", "Prepare the namespace"), "payments", name, 1), "")
		id, err := identity.Open(filepath.Join(s.dir, ".weir", name, "taskmanager"), identity.TaskManager)
		if err != nil || id.Cluster() != name {
			t.Fatalf("the certificate of %s: %v", name, err)
		}
	}
	if secret("payments", "weir-jobmanager", "ca.crt") == secret("staging", "weir-taskmanager", "ca.crt") {
		t.Error("the namespaces have one CA")
	}
	if accepts("payments", secret("staging", "weir-tokens", "submit")) {
		t.Error("payments accepts the token of staging")
	}
	const setID = `--set 'config.high-availability\.cluster-id=%s'`
	const install = "helm install weir $chart --dry-run=server --set storage.claim=weir "
	for _, other := range []string{"", fmt.Sprintf(setID, "staging")} {
		if r := s.try(install+other, ""); r.Code == 0 || !strings.Contains(r.Stderr, fmt.Sprintf(setID, "payments")) {
			t.Errorf("%s: want an error that names the id: %s", install+other, r.Stderr)
		}
	}
	s.must(install+fmt.Sprintf(setID, "payments"), "")

	added := s.must("rm ~/.weir/payments/jobmanager/tokens\n"+docScript(t, "kubernetes.md", "Add a token"), "")
	added, _, _ = strings.Cut(added, "\n")
	for name, token := range map[string]string{
		"grafana": added, "the user": s.must("cat ~/.weir/payments/token", ""),
		"the operator": secret("payments", "weir-tokens", "submit"), "Prometheus": secret("payments", "weir-tokens", "read"),
	} {
		if !accepts("payments", token) {
			t.Errorf("the token of %s is not listed", name)
		}
	}
}
