//go:build cluster

package cluster

import (
	"bytes"
	cryptotls "crypto/tls"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestOneMachine runs the commands that docs/security.md gives for one machine, and checks that
// secrets do not leak into files or output. Then it calls each method of the RPC port with each
// kind of certificate. Only the certificate of a TaskManager of this cluster must be accepted.
func TestOneMachine(t *testing.T) {
	t.Parallel()
	commands := harness.DocCommands(t, "security.md", "One machine")
	if want := []string{"cert", "jobmanager", "taskmanager", "run ./examples/quiet"}; !slices.Equal(commands, want) {
		t.Fatalf("docs/security.md has other commands: %q", commands)
	}
	c := harness.NewEmptyCluster(t)
	ports := servers.Addresses(t, 2)
	rest, rpc := ports[0], ports[1]
	settings := filepath.Join(c.Dir, "weir.yaml")
	port := func(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
	if err := os.WriteFile(settings, []byte("rest.port: "+port(rest)+"\njobmanager.rpc.port: "+port(rpc)+"\ntaskmanager.memory.process.size: 512m\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	with := func(env ...string) []string {
		return append([]string{"env", "-u", "WEIR_TOKEN", "HOME=" + c.Dir}, env...)
	}
	if s := harness.BeginUnder(t, with(), commands[0]).Await(); s.Code != 0 {
		t.Fatal(s)
	}
	for _, daemon := range commands[1:3] {
		p := c.NewProcess(daemon, []string{daemon})
		p.Under = with("WEIR_CONFIG=" + settings)
		p.Start(t)
		c.TaskManagers = append(c.TaskManagers, p)
	}
	c.TaskManagers[1].AwaitLog(t, "registered with JobManager")
	if s := harness.BeginUnder(t, with("WEIR_JOBMANAGER="+rest), "run", harness.Bench(t), "--", "--workload", "count",
		"--n", "1000", "--keys", "10").Await(); s.Code != 0 {
		t.Errorf("run: %v", s)
	}
	if s := harness.BeginUnder(t, with("WEIR_JOBMANAGER="+rest, "WEIR_TOKEN=0123456789abcdef"),
		"list").Await(); s.Code == 0 {
		t.Errorf("a wrong token was accepted: %v", s)
	}

	// A job's secret and the cluster's token must not appear anywhere except in their own files.
	const canary = "canary-4111-1111-1111-1111"
	secrets := filepath.Join(c.Dir, ".weir", "secrets")
	if err := os.Mkdir(secrets, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(secrets, "card"), []byte(canary+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if s := harness.BeginUnder(t, with("WEIR_JOBMANAGER="+rest), "run", harness.Trouble(t), "--", "-n", "2000",
		"-secret", "card").Await(); s.Code != 0 {
		t.Errorf("a job with a secret: %v", s)
	}
	for _, command := range []string{"describe trouble-steady -o json", "events trouble-steady -o json"} {
		if s := harness.BeginUnder(t, with("WEIR_JOBMANAGER="+rest),
			strings.Fields(command)...).Await(); s.Code != 0 || strings.Contains(s.Stdout, canary) {
			t.Errorf("%s: %v", command, s)
		}
	}
	token, err := os.ReadFile(filepath.Join(c.Dir, ".weir", "token"))
	if err != nil {
		t.Fatal(err)
	}
	searched := 0
	err = filepath.WalkDir(c.Dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || filepath.Dir(path) == secrets || filepath.Base(path) == "token" {
			return nil //nolint:nilerr // the file was removed meanwhile
		}
		b, err := os.ReadFile(path)
		if searched++; err == nil && (bytes.Contains(b, []byte(canary)) || bytes.Contains(b, bytes.TrimSpace(token))) {
			t.Errorf("%s contains a secret", path)
		}
		return nil
	})
	if err != nil || searched < 20 {
		t.Errorf("%d files were searched: %v", searched, err)
	}

	tls := filepath.Join(c.Dir, ".weir", "tls")
	// makeIdentity creates a TaskManager certificate. The CA in the folder given by the parameter
	// from signs it, or a new CA if that parameter is empty.
	makeIdentity := func(name, from string, m identity.Request) *identity.Identity {
		t.Helper()
		m.Dir = filepath.Join(c.Dir, name)
		if from != "" {
			if err := os.Mkdir(m.Dir, 0o700); err != nil {
				t.Fatal(err)
			}
			for _, f := range []string{"ca.key", "ca.crt"} {
				b, err := os.ReadFile(filepath.Join(from, f))
				if err == nil {
					err = os.WriteFile(filepath.Join(m.Dir, f), b, 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, err := identity.Make(m); err != nil {
			t.Fatal(err)
		}
		id, err := identity.Open(filepath.Join(m.Dir, "taskmanager"), identity.TaskManager)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	own, err := identity.Open(filepath.Join(tls, "taskmanager"), identity.TaskManager)
	if err != nil {
		t.Fatal(err)
	}
	jm, err := identity.Open(filepath.Join(tls, "jobmanager"), identity.JobManager)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	short := makeIdentity("short", tls, identity.Request{Cluster: "weir", Now: now, Life: 8 * time.Second})
	// trusting returns credentials that present the given certificate and do not verify the server.
	trusting := func(id *identity.Identity) credentials.TransportCredentials {
		o := id.Client(identity.JobManager)
		o.VerifyConnection = nil
		return credentials.NewTLS(o)
	}
	harness.Until(t, "the short-lived certificate has expired", func() bool { return time.Now().After(short.Ends()) })
	for name, x := range map[string]struct {
		creds credentials.TransportCredentials
		may   bool
	}{
		"plain":                {insecure.NewCredentials(), false},
		"no certificate":       {credentials.NewTLS(&cryptotls.Config{InsecureSkipVerify: true}), false},
		"of another authority": {trusting(makeIdentity("foreign", "", identity.Request{Cluster: "weir", Now: now})), false},
		"of another cluster of the same authority": {trusting(makeIdentity("payments", tls,
			identity.Request{Cluster: "payments", Now: now})), false},
		"ended":           {trusting(short), false},
		"a JobManager's":  {trusting(jm), false},
		"a TaskManager's": {credentials.NewTLS(own.Client(identity.JobManager)), true},
	} {
		conn, err := grpc.NewClient(rpc, grpc.WithTransportCredentials(x.creds))
		if err != nil {
			t.Fatal(err)
		}
		d := weirpb.JobManagerService_ServiceDesc
		if len(d.Methods) > 0 || len(d.Streams) < 2 {
			t.Fatal("this test calls streams only")
		}
		for _, m := range d.Streams {
			s, err := conn.NewStream(t.Context(), &m, "/"+d.ServiceName+"/"+m.StreamName)
			if err == nil {
				if err = s.SendMsg(&weirpb.FetchObjectRequest{}); err == nil || errors.Is(err, io.EOF) {
					err = s.RecvMsg(&weirpb.ObjectChunk{})
				}
			}
			// A refused certificate yields Unavailable. Any other status means that the call has
			// reached the method.
			if may := status.Code(err) != codes.Unavailable; may != x.may {
				t.Errorf("%s with the certificate %q: %v", m.StreamName, name, err)
			}
		}
		conn.Close()
	}
}
