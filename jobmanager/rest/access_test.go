package rest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/base/network"
)

// tokenFile writes text to a temporary token file and returns the tokens in it.
func tokenFile(t *testing.T, text string) *identity.Tokens {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return &identity.Tokens{Path: path}
}

// certificates creates the certificates of a cluster and returns the JobManager's identity.
func certificates(t *testing.T) *identity.Identity {
	t.Helper()
	dir := t.TempDir()
	if _, err := identity.Make(identity.Request{Dir: dir, Cluster: "weir", Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	id, err := identity.Open(filepath.Join(dir, "jobmanager"), identity.JobManager)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestRights requests every route with every kind of token, over HTTP and over TLS. A request must
// be refused unless its token has the right (permission) that the route table declares.
func TestRights(t *testing.T) {
	id := certificates(t)
	var file strings.Builder
	token := func(r identity.Right, name string, ends time.Time) string {
		text, line := identity.NewToken(r, name, id.Pin(), ends)
		file.WriteString(line)
		return text
	}
	type sender struct {
		name, token string
		right       identity.Right
	}
	other, _ := identity.NewToken(submit, "other", id.Pin(), time.Time{})
	senders := []sender{
		{"nobody", "", 0},
		{"a wrong token", "0123456789abcdef", 0},
		{"a token of another cluster", other, 0},
		{"an expired token", token(submit, "old", at(9)), 0}, // the server's clock is at(10)
		{"read", token(read, "grafana", at(11)), read},
		{"operate", token(operate, "ops", time.Time{}), operate},
		{"submit", token(submit, "alice", time.Time{}), submit},
	}
	senders = append(senders, sender{"a token that was cut short", senders[6].token[:60], 0})
	tokens := tokenFile(t, file.String())
	open := func(secure bool) (base string, client *http.Client) {
		s := newTestServer(t, sampleCluster(), func(o *Options) {
			o.Tokens = tokens
			if secure {
				o.TLS = id.RESTConfig(nil)
			}
		})
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- s.Serve(ctx, l) }()
		client = &http.Client{Transport: &http.Transport{TLSClientConfig: identity.Pinned(id.Pin())}}
		t.Cleanup(func() {
			client.CloseIdleConnections()
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
		if secure {
			return "https://" + l.Addr().String(), client
		}
		return "http://" + l.Addr().String(), client
	}
	for _, secure := range []bool{false, true} {
		base, client := open(secure)
		for _, rt := range allRoutes() {
			for _, from := range senders {
				r, err := http.NewRequestWithContext(t.Context(), rt.method, base+fillIn(rt.path), nil)
				if err != nil {
					t.Fatal(err)
				}
				if from.token != "" {
					r.Header.Set("Authorization", "Bearer "+from.token)
				}
				a, err := client.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				a.Body.Close()
				want := "success"
				switch {
				case rt.right == probe:
				case from.right == 0:
					want = "401"
				case from.right < rt.right:
					want = "403"
				}
				if got := fmt.Sprint(a.StatusCode); (got == "401" || got == "403" || want != "success") && got != want {
					t.Errorf("%s %s from %s, TLS %v: %s, want %s", rt.method, rt.path, from.name, secure, got, want)
				}
			}
		}
		if secure { // the TLS port must refuse plain HTTP
			a, err := client.Get(strings.Replace(base, "https", "http", 1) + "/livez")
			if err != nil {
				t.Fatal(err)
			}
			a.Body.Close()
			if a.StatusCode != http.StatusBadRequest {
				t.Errorf("plain HTTP to a TLS port: %d", a.StatusCode)
			}
		}
	}
}

// TestFolders checks where a token may write savepoints: with the operate right only below the
// cluster's savepoint folder, and with the submit right anywhere.
func TestFolders(t *testing.T) {
	ops, opsLine := identity.NewToken(operate, "ops", "", time.Time{})
	all, allLine := identity.NewToken(submit, "all", "", time.Time{})
	s := newTestServer(t, sampleCluster(), func(o *Options) {
		o.Tokens = tokenFile(t, opsLine+allLine)
		o.SavepointDir = "s3://bank/savepoints"
	})
	for folder, want := range map[string]int{
		"": 202, "s3://bank/savepoints": 202, "s3://bank/savepoints/today": 202,
		"s3://bank/savepoints-of-others": 403, "s3://bank/savepoints/../ha": 403, "s3://other/savepoints": 403,
		"/tmp/x": 403,
	} {
		for token, want := range map[string]int{ops: want, all: 202} {
			for path, field := range map[string]string{"savepoints": "target-directory", "stop": "targetDirectory"} {
				r, err := http.NewRequest("POST", "/jobs/"+jobA+"/"+path,
					strings.NewReader(fmt.Sprintf(`{%q: %q}`, field, folder)))
				if err != nil {
					t.Fatal(err)
				}
				w := do(s, "POST", r.URL.Path, func(q *http.Request) {
					q.Body = r.Body
					q.Header.Set("Authorization", "Bearer "+token)
				})
				if w.Code != want {
					t.Errorf("%s to %q: %d, want %d: %s", path, folder, w.Code, want, w.Body)
				}
			}
		}
	}
}

// TestAudit checks that changes and refusals are logged with token name, address and route, and
// that refusals are logged at most once per second.
func TestAudit(t *testing.T) {
	var log bytes.Buffer
	text, line := identity.NewToken(operate, "ops", "", time.Time{})
	s := newTestServer(t, sampleCluster(), func(o *Options) {
		o.Tokens = tokenFile(t, line)
		o.Log = slog.New(slog.NewTextHandler(&log,
			&slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if a.Key == slog.TimeKey {
					return slog.Attr{}
				}
				return a
			}}))
	})
	as := func(token string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
	}
	do(s, "PATCH", "/jobs/"+jobA, as(text))
	do(s, "GET", "/jobs", as(text)) // a read is not logged
	for range 5 {
		do(s, "PATCH", "/jobs/"+jobA, as("0123456789abcdef"))
	}
	s.now = func() time.Time { return at(12) }
	do(s, "POST", "/jobs", as(text))
	want := `level=INFO msg=audit who=ops right=operate from=192.0.2.1 did="PATCH /jobs/{id}" status=202 id=` + jobA + `
level=WARN msg=audit refused="PATCH /jobs/` + jobA + `" from=192.0.2.1 cause="the token is missing or wrong" times=1
level=WARN msg=audit refused="POST /jobs" from=192.0.2.1 cause="this needs the right submit; token \"ops\" has operate" times=5
`
	if got := log.String(); got != want {
		t.Errorf("log:\n%s\nwant:\n%s", got, want)
	}
}

// TestBinaries checks that only listed programs may run once the allow-list exists.
func TestBinaries(t *testing.T) {
	list := filepath.Join(t.TempDir(), "binaries")
	s := newTestServer(t, sampleCluster(), func(o *Options) { o.Binaries = list })
	sum := sha256.Sum256([]byte("program"))
	r := httptestRequest(t)
	if err := s.checkBinaryAllowed(r, sum[:]); err != nil {
		t.Errorf("without the file: %v", err)
	}
	if err := os.WriteFile(list,
		[]byte("# of the build server\n"+strings.ToUpper(hex.EncodeToString(sum[:]))+"  orders\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.checkBinaryAllowed(r, sum[:]); err != nil {
		t.Errorf("a listed program: %v", err)
	}
	if err := s.checkBinaryAllowed(r, make([]byte, 32)); err == nil || !strings.Contains(err.Error(), "may not run") {
		t.Errorf("another program: %v", err)
	}
	restarted := newTestServer(t, sampleCluster(), func(o *Options) { o.Binaries = list })
	if err := os.Remove(list); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*Server{s, restarted} {
		if err := s.checkBinaryAllowed(r, make([]byte, 32)); err == nil || !strings.Contains(err.Error(), "is gone") {
			t.Errorf("after the file has disappeared: %v", err)
		}
	}
}

// TestMalformedTokenLine checks that a deleted token is refused although the file has a malformed
// line, and that the line is logged once.
func TestMalformedTokenLine(t *testing.T) {
	kept, keptLine := identity.NewToken(read, "kept", "", time.Time{})
	deleted, deletedLine := identity.NewToken(read, "deleted", "", time.Time{})
	var log strings.Builder
	tokens := tokenFile(t, keptLine+deletedLine)
	s := newTestServer(t, sampleCluster(), func(o *Options) {
		o.Tokens, o.Log = tokens, slog.New(slog.NewTextHandler(&log, nil))
	})
	accepts := func(token string) bool {
		r := httptestRequest(t)
		r.Header.Set("Authorization", "Bearer "+token)
		_, err := s.authenticate(r)
		return err == nil
	}
	if !accepts(deleted) {
		t.Fatal("a valid token is refused")
	}
	if err := os.WriteFile(tokens.Path, []byte("oops\n"+keptLine), 0o600); err != nil {
		t.Fatal(err)
	}
	if accepts(deleted) || !accepts(kept) || strings.Count(log.String(), "line 1 is not") != 1 {
		t.Errorf("deleted: %v, kept: %v, log: %s", accepts(deleted), accepts(kept), &log)
	}
}

func httptestRequest(t *testing.T) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "POST", "/jobs", nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestStalledClients checks that the server closes a connection within responseTimeout if the
// header of a request never ends, or if the body of a refused request never arrives.
func TestStalledClients(t *testing.T) {
	for name, text := range map[string]string{
		"no body":   "POST /jobs HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n\r\n",
		"no header": "GET /jobs HTTP/1.1\r\nHost: loc",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var wire network.Memory
				l, err := wire.Listen("tcp", "rest")
				if err != nil {
					t.Fatal(err)
				}
				s := newTestServer(t, sampleCluster(), func(o *Options) { o.Tokens = tokenFile(t, "0123456789abcdef") })
				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan error)
				go func() { ended <- s.Serve(ctx, l) }()
				c, err := wire.Dial(ctx, "tcp", "rest")
				if err != nil {
					t.Fatal(err)
				}
				if _, err := io.WriteString(c, text); err != nil {
					t.Fatal(err)
				}
				begin := time.Now()
				if _, err := io.Copy(io.Discard, c); err != nil {
					t.Error(err)
				}
				if took := time.Since(begin); took > responseTimeout+time.Second {
					t.Errorf("the connection was open for %v", took)
				}
				cancel()
				if err := <-ended; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
