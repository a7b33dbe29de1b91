package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/base/identity"
)

// TestTokenReplaced checks that the command says so when it revokes a token of the same name.
func TestTokenReplaced(t *testing.T) {
	dir := t.TempDir()
	if r := weirCommand(t, nil, nil, "cert", dir); r.exit != 0 {
		t.Fatalf("%+v", r)
	}
	for i, name := range []string{"grafana", "alice", "grafana"} {
		r := weirCommand(t, nil, nil, "token", "read", name, "--tls", filepath.Join(dir, "jobmanager"))
		if r.exit != 0 || strings.Contains(r.stderr, "replaces the earlier token of grafana") != (i == 2) {
			t.Errorf("token %d, of %s: %+v", i+1, name, r)
		}
	}
}

// TestTokenFileVariable checks that WEIR_TOKEN_FILE comes before WEIR_TOKEN, and that a missing file
// is an error.
func TestTokenFileVariable(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer from-file" {
			t.Errorf("the request has %q", got)
		}
		w.Write([]byte("[]"))
	}))
	defer s.Close()
	path := filepath.Join(t.TempDir(), "token")
	environ := []string{"WEIR_TOKEN=from-variable", "WEIR_TOKEN_FILE=" + path}
	if r := weirCommand(t, nil, environ, "-m", s.URL, "list"); r.exit != exitUsage || !strings.Contains(r.stderr, path) {
		t.Errorf("without the file: %+v", r)
	}
	if err := os.WriteFile(path, []byte("\ufefffrom-file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := weirCommand(t, nil, environ, "-m", s.URL, "list"); r.exit != 0 || strings.Contains(r.stderr, "WEIR_TOKEN") {
		t.Errorf("%+v", r)
	}
}

// TestTokensTogether checks that commands that run at the same time keep each other's tokens.
func TestTokensTogether(t *testing.T) {
	dir := t.TempDir()
	weirCommand(t, nil, nil, "cert", dir)
	dir = filepath.Join(dir, "jobmanager")
	var commands sync.WaitGroup
	for i := range 16 {
		commands.Go(func() { weirCommand(t, nil, nil, "token", "read", fmt.Sprint("user", i), "--tls", dir) })
	}
	commands.Wait()
	if all, err := (&identity.Tokens{Path: filepath.Join(dir, identity.TokensFile)}).All(); len(all) != 17 || err != nil {
		t.Errorf("%d tokens, %v", len(all), err)
	}
}

// TestNewAuthorityKeepsOwnToken replaces the CA of a JobManager on another host. The caller's token
// must work before and after each copy of the folder, and the first one must be revoked in the end.
func TestNewAuthorityKeepsOwnToken(t *testing.T) {
	dir, host := t.TempDir(), ""
	copyFolder := func() {
		host = t.TempDir()
		if err := os.CopyFS(host, os.DirFS(filepath.Join(dir, "jobmanager"))); err != nil {
			t.Fatal(err)
		}
	}
	own := func() string {
		token, err := identity.ReadToken(filepath.Join(dir, tokenFile))
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	check := func(token string) (works, listed bool) {
		id, err := identity.Open(host, identity.JobManager)
		if err != nil {
			t.Fatal(err)
		}
		all, _ := (&identity.Tokens{Path: filepath.Join(host, identity.TokensFile)}).All()
		_, listed = identity.Find(all, token)
		return listed && id.HasPin(identity.PinIn(token)), listed
	}
	weirCommand(t, nil, nil, "cert", dir)
	copyFolder()
	first := own()
	for _, flag := range []string{"--new-authority", "--name=renewed", "--drop-old-authority"} {
		r := weirCommand(t, nil, nil, "cert", dir, flag)
		before, _ := check(own())
		copyFolder()
		after, _ := check(own())
		if r.exit != 0 || !before || !after || strings.Contains(r.stderr, "replaces the earlier") != (flag == "--drop-old-authority") {
			t.Errorf("%s: the token works before the copy: %v, after it: %v; %+v", flag, before, after, r)
		}
	}
	if _, listed := check(first); listed {
		t.Error("the first token is still listed")
	}
}

// TestCertKeepsOtherToken checks that new certificates do not destroy the token of another cluster.
func TestCertKeepsOtherToken(t *testing.T) {
	dir := t.TempDir()
	other, _ := identity.NewToken(identity.Read, "alice", "", time.Time{})
	if err := os.WriteFile(filepath.Join(dir, tokenFile), []byte(other), 0o600); err != nil {
		t.Fatal(err)
	}
	r := weirCommand(t, nil, nil, "cert", dir)
	weirCommand(t, nil, nil, "cert", dir)
	kept, _ := filepath.Glob(filepath.Join(dir, "token.old-*"))
	if r.exit != 0 || len(kept) != 1 || !strings.Contains(r.stderr, kept[0]) {
		t.Fatalf("%q are kept: %+v", kept, r)
	}
	if token, err := identity.ReadToken(kept[0]); token != other {
		t.Errorf("the copy has another token: %v", err)
	}
}

// TestCertNamesRevokedToken checks that the command says when the caller's token is revoked, and
// that its advice helps.
func TestCertNamesRevokedToken(t *testing.T) {
	dir := t.TempDir()
	warns := func() bool {
		return strings.Contains(weirCommand(t, nil, nil, "cert", dir).stderr, "your token is not in")
	}
	for i, remove := range []string{"", "", filepath.Join("jobmanager", identity.TokensFile), tokenFile, ""} {
		if remove != "" {
			if err := os.Remove(filepath.Join(dir, remove)); err != nil {
				t.Fatal(err)
			}
		}
		if got := warns(); got != (i == 2) {
			t.Errorf("run %d warns: %v", i+1, got)
		}
	}
}

// TestTokenDays checks that an expiry is either refused or can be read back.
func TestTokenDays(t *testing.T) {
	dir := t.TempDir()
	weirCommand(t, nil, nil, "cert", dir)
	for days, want := range map[int]int{-1: exitUsage, maxTokenDays: 0, 999_999_999: exitUsage} {
		r := weirCommand(t, nil, nil, "token", "read", "x", fmt.Sprint("--days=", days), "--tls", filepath.Join(dir, "jobmanager"))
		if r.exit != want || strings.Contains(r.stderr, "malformed") {
			t.Errorf("%d days: %+v", days, r)
		}
	}
}
