//go:build cluster && deploy

package deploy

import (
	cryptotls "crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// TestCertManager runs the commands in the Kubernetes section of docs/security.md. It checks that
// the daemons work with certificates from cert-manager, and that renewing the certificates does not
// restart a running job.
func TestCertManager(t *testing.T) {
	t.Parallel()
	c := harness.NewEmptyCluster(t)
	ports := servers.Addresses(t, 3)
	rest, rpc, metrics := ports[0], ports[1], ports[2]
	environ := append(servers.StartKubernetes(t, harness.StartEtcd(t, filepath.Join(c.Dir, "etcd"))), "HOME="+c.Dir)
	shell := func(text string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", "export WEIR_TOKEN_FILE=$HOME/.weir/payments/token; PATH="+filepath.Dir(harness.Weir(t))+":$PATH\n"+text)
		cmd.Env = environ
		s := harness.BeginProgram(t, c.Dir, cmd, text).Await()
		if s.Code != 0 {
			t.Fatalf("%s: %v", text, s)
		}
		return s.Stdout
	}

	// Splitting at the code fences gives the setup commands (parts[0]), certificates.yaml
	// (parts[1]) and the volume definition of a pod (parts[3]). The section also has the command
	// line of each pod.
	parts := strings.Split(harness.DocSection(t, "security.md", "Kubernetes"), "```")
	pods := harness.DocCommands(t, "security.md", "Kubernetes")[1:] // skip the first command, `weir cert`
	if len(parts) != 5 || len(pods) != 2 {
		t.Fatalf("unexpected code blocks or pod commands in docs/security.md: %q", pods)
	}
	if err := os.WriteFile(filepath.Join(c.Dir, "certificates.yaml"), []byte(strings.TrimPrefix(parts[1], "yaml")), 0o600); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(parts[0]) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			shell(command)
		}
	}
	shell("kubectl wait --timeout=3m --for=condition=Ready certificate --all")
	roles := []string{"jobmanager", "taskmanager"}
	for i, role := range roles {
		volumes := strings.NewReplacer("\n", "\n  ", "weir-jobmanager", "weir-"+role).Replace(strings.TrimPrefix(parts[3], "yaml"))
		shell("kubectl apply -f - <<END\napiVersion: v1\nkind: Pod\nmetadata: {name: " + role + "}\nspec:\n" +
			"  containers: [{name: weir, image: weir, volumeMounts: [{name: tls, mountPath: /tls}]}]" + volumes + "\nEND")
		mounted := filepath.Join(c.Dir, role)
		mountVolume(t, mounted, role, shell)
		args := strings.NewReplacer("/tls", mounted, "/shared", c.Dir, "$POD_IP", "127.0.0.1",
			"0.0.0.0:8081", rest, "0.0.0.0:6123", rpc, "weir.payments.svc:6123", rpc).Replace(pods[i])
		p := c.NewProcess(role+"-0", append(strings.Fields(args), "--data", filepath.Join(c.Dir, role+"-0")))
		c.JobManagers = append(c.JobManagers, p)
		if role == "taskmanager" {
			p.Args = append(p.Args, "--metrics", metrics, "-D", "taskmanager.memory.process.size=512m")
		}
		for _, setting := range harness.LongTimeouts {
			p.Args = append(p.Args, "-D", setting)
		}
		p.Start(t)
	}
	c.JobManagers[1].AwaitLog(t, "registered with JobManager")
	id := strings.TrimSpace(shell("weir -m " + rest + " run -d -D execution.checkpointing.interval=200ms " + harness.Trouble(t) + " -- -n 100000000 -rate 2000"))
	job := func(checkpoint uint64) (j *api.Job) {
		t.Helper()
		harness.Until(t, "a checkpoint", func() bool {
			j = new(api.Job)
			if err := json.Unmarshal([]byte(shell("weir -m "+rest+" describe "+id+" -o json")), j); err != nil {
				t.Fatal(err)
			}
			return harness.HasCheckpoint(checkpoint)(j)
		})
		return j
	}
	job(1)

	// Trigger a renewal in the same way as `cmctl renew`.
	shell(`kubectl patch certificate weir-jobmanager weir-taskmanager --subresource=status --type=merge -p '{"status": {"conditions": [{"type": "Issuing", "status": "True"}]}}'`)
	shell("kubectl wait --timeout=3m --for=jsonpath='{.status.revision}'=2 certificate --all")
	for i, address := range []string{rest, metrics} {
		mounted := filepath.Join(c.Dir, roles[i])
		old := servedSerial(t, address, mounted)
		mountVolume(t, mounted, roles[i], shell)
		harness.Until(t, "the new certificate is used", func() bool { return servedSerial(t, address, mounted) != old })
	}
	if j := job(job(1).LastCheckpoint.ID + 2); j.Restarts != 0 {
		t.Errorf("%d restarts: %+v", j.Restarts, j.Failures)
	}
}

// mountVolume writes the secrets of a pod's first volume to dir, or updates them, as the kubelet
// does. Each file is a symlink through the symlink "..data", so swapping "..data" replaces all
// files atomically.
func mountVolume(t *testing.T, dir, pod string, shell func(string) string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.MkdirAll(dir, 0o755))
	files, err := os.MkdirTemp(dir, "..")
	must(err)
	for _, name := range strings.Fields(shell("kubectl get pod " + pod + " -o jsonpath='{.spec.volumes[0].projected.sources[*].secret.name}'")) {
		var secret struct{ Data map[string][]byte }
		must(json.Unmarshal([]byte(shell("kubectl get secret "+name+" -o json")), &secret))
		for file, content := range secret.Data {
			must(os.WriteFile(filepath.Join(files, file), content, 0o644))
			if err := os.Symlink("..data/"+file, filepath.Join(dir, file)); !os.IsExist(err) {
				must(err)
			}
		}
	}
	data := filepath.Join(dir, "..data")
	old, _ := filepath.EvalSymlinks(data) // does not exist on the first call
	must(os.Symlink(filepath.Base(files), data+"_tmp"))
	must(os.Rename(data+"_tmp", data))
	if old != "" {
		must(os.RemoveAll(old))
	}
}

// servedSerial returns the serial number of the certificate that the server at address presents.
// The certificate must be signed by the CA in mounted/ca.crt.
func servedSerial(t *testing.T, address, mounted string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(mounted, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(b)
	name := map[string]string{"jobmanager": "weir.payments.svc", "taskmanager": "taskmanager.payments.weir"}[filepath.Base(mounted)]
	conn, err := cryptotls.Dial("tcp", address, &cryptotls.Config{RootCAs: roots, ServerName: name})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
}
