package servers

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// StartKubernetes starts a kube-apiserver that stores in the etcd at this address, and cert-manager. It returns the
// environment in which kubectl is found, and finds the server. There are no nodes, so pods are stored and not run.
// cert-manager's webhook is not there: it checks what users write further than the types of the fields.
func StartKubernetes(t testing.TB, etcd string) (environ []string) {
	t.Helper()
	dir, programs := t.TempDir(), kubernetes(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	port := ports(t, 1)[0]
	accounts, tokens, config := filepath.Join(dir, "accounts.key"), filepath.Join(dir, "tokens"), filepath.Join(dir, "config")
	for path, text := range map[string]string{
		accounts: string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})),
		tokens:   "secret,admin,admin,system:masters\n",
		config: fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: test, contexts: [{name: test, context: {cluster: test, user: admin}}],
clusters: [{name: test, cluster: {server: "https://127.0.0.1:%d", certificate-authority: apiserver.crt}}], users: [{name: admin, user: {token: secret}}]}`, port),
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server := start(t, dir, "kube-apiserver", nil, filepath.Join(programs, "kube-apiserver"), "--etcd-servers=http://"+etcd,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", port), "--cert-dir="+dir, "--token-auth-file="+tokens,
		"--service-account-issuer=test", "--service-account-key-file="+accounts, "--service-account-signing-key-file="+accounts,
		"--disable-admission-plugins=ServiceAccount") // a controller that is not there would make the accounts of pods
	kubectl := func(args ...string) error {
		return run(dir, filepath.Join(programs, "kubectl"), append([]string{"--kubeconfig=" + config}, args...)...)
	}
	server.await(func() error { return kubectl("get", "--raw", "/readyz") })
	if err := errors.Join(kubectl("apply", "-f", filepath.Join(programs, "crds")), kubectl("wait", "--for=condition=Established", "crd", "--all")); err != nil {
		t.Fatal(err)
	}
	environ = []string{"KUBECONFIG=" + config, "PATH=" + programs + ":" + os.Getenv("PATH")}
	start(t, dir, "cert-manager", environ, filepath.Join(programs, "cert-manager"))
	return environ
}

// kubernetes is a folder with the programs of testdata/kubernetes, whose go.mod has the versions, and with
// cert-manager's resources.
func kubernetes(t testing.TB) string {
	t.Helper()
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(filepath.Dir(string(mod)), "integration/servers/testdata/kubernetes")
	hash := sha256.New()
	for _, name := range []string{"go.mod", "main.go"} {
		b, err := os.ReadFile(filepath.Join(source, name))
		if err != nil {
			t.Fatal(err)
		}
		hash.Write(b)
	}
	return installed(t, fmt.Sprintf("kubernetes-%.6x", hash.Sum(nil)), func(dir string) error {
		goCommand := func(args ...string) (string, error) {
			cmd := exec.Command("nice", append([]string{"-n", "19", "go"}, args...)...) // other tests go on meanwhile
			cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath -buildvcs=false -gcflags=all=-dwarf=false", "GOTOOLCHAIN="+runtime.Version(), "GOGC=400")
			out, err := cmd.CombinedOutput()
			if err != nil {
				err = fmt.Errorf("go %s: %w: %s", args[0], err, out[max(0, len(out)-2000):])
			}
			return strings.TrimSpace(string(out)), err
		}
		// It runs for half a minute, so it need not be fast. This saves a third of the compiler's time.
		const quick = "-l -dwarf=false"
		if _, err := goCommand("build", "-ldflags=-s -w", "-gcflags=k8s.io/...="+quick, "-gcflags=github.com/...="+quick,
			"-o", filepath.Join(dir, "kubernetes"), "."); err != nil {
			return err
		}
		for _, name := range []string{"kube-apiserver", "kubectl", "cert-manager"} {
			if err := os.Symlink("kubernetes", filepath.Join(dir, name)); err != nil {
				return err
			}
		}
		certManager, err := goCommand("list", "-m", "-f", "{{.Dir}}", "github.com/cert-manager/cert-manager")
		if err != nil {
			return err
		}
		return os.CopyFS(filepath.Join(dir, "crds"), os.DirFS(filepath.Join(certManager, "deploy/crds")))
	})
}
