package identity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestRevocation checks that a token stops working when its line is gone, whatever else happens to
// the file, and that a malformed line affects no other token.
func TestRevocation(t *testing.T) {
	alice, aliceLine := NewToken(Submit, "alice", "", time.Time{})
	bob, bobLine := NewToken(Submit, "bobby", "", time.Time{})
	tokens := &Tokens{Path: filepath.Join(t.TempDir(), "tokens")}
	check := func(step string, wantAlice, wantBob bool, problem string) {
		t.Helper()
		all, err := tokens.All()
		_, hasAlice := Find(all, alice)
		_, hasBob := Find(all, bob)
		if hasAlice != wantAlice || hasBob != wantBob || (err == nil) != (problem == "") ||
			err != nil && (!strings.Contains(err.Error(), problem) || strings.Contains(err.Error(), bob[10:])) {
			t.Errorf("%s: alice %v, bob %v, %v", step, hasAlice, hasBob, err)
		}
	}
	write(t, tokens.Path, "\ufeff"+strings.ReplaceAll(aliceLine+bobLine, "\n", "\r\n"))
	check("saved on Windows", true, true, "")
	write(t, tokens.Path, "submit bobby "+bob+" -\n"+aliceLine)
	check("a malformed line", true, false, "line 1 has no SHA-256")
	for _, line := range []string{aliceLine, bobLine} {
		write(t, tokens.Path, line)
		if err := os.Chtimes(tokens.Path, now, now); err != nil {
			t.Fatal(err)
		}
		check("the same size and time", line == aliceLine, line == bobLine, "")
	}
	if err := os.Remove(tokens.Path); err != nil {
		t.Fatal(err)
	}
	check("no file", false, false, "no such file")
}

// TestHalfWrittenTokens checks that no part of a line counts as a token whose text is that part.
func TestHalfWrittenTokens(t *testing.T) {
	_, line := NewToken(Operate, "taskmanager", "", now)
	damaged := []string{"operat" + line[len("operate"):len(line)-len(" 2027-01-31T12:00:00Z\n")], line[:len(line)-1] + " # ours"}
	for n := range len(line) - 1 {
		damaged = append(damaged, line[:n])
	}
	for _, text := range damaged {
		if all, _ := parseTokens(text); len(all) > 0 {
			t.Errorf("%q gives the right %v", text, all[0].Right)
		}
	}
}

// TestAddTokenKeepsOthers checks that a new token revokes neither a token that was written by hand
// nor a comment with its name.
func TestAddTokenKeepsOthers(t *testing.T) {
	id := open(t, cluster(t, nil), JobManager)
	tokens := &Tokens{Path: filepath.Join(id.Dir, TokensFile)}
	for _, before := range []string{"# alice is on leave\n", "0123456789abcdef\n"} {
		write(t, tokens.Path, before)
		if _, c, err := id.AddToken(Read, "alice", 0, true); err != nil || c != (TokenChange{}) {
			t.Errorf("after %q: %+v, %v", before, c, err)
		}
	}
	all, err := tokens.All()
	if found, _ := Find(all, "0123456789abcdef"); found.Right != Submit || len(all) != 2 || err != nil {
		t.Errorf("%+v, %v", all, err)
	}
}

// TestDroppedCAWithBadFiles checks that a CA that was removed from ca.crt is not trusted any longer,
// even if the other files can't be used.
func TestDroppedCAWithBadFiles(t *testing.T) {
	dir := cluster(t, nil)
	old := open(t, dir, TaskManager).files().chain()
	if _, err := Make(Request{Dir: dir, Now: now, NewCA: true}); err != nil {
		t.Fatal(err)
	}
	jm, current := open(t, dir, JobManager), open(t, dir, TaskManager).files().chain()
	if _, err := Make(Request{Dir: dir, Now: now, DropOld: true}); err != nil {
		t.Fatal(err)
	}
	for _, damaged := range []string{keyFile, caFile} {
		write(t, filepath.Join(jm.Dir, damaged), "-----BEGIN")
		f := jm.files()
		if f.verify(old, TaskManager, "weir", now) == nil {
			t.Errorf("with half of %s, the dropped CA is trusted", damaged)
		}
		if err := f.verify(current, TaskManager, "weir", now); err != nil {
			t.Errorf("with half of %s, the current certificate %v", damaged, err)
		}
	}
}

// TestClustersWithOneCA checks that clusters with different ids refuse each other's processes,
// although the same CA has signed their certificates.
func TestClustersWithOneCA(t *testing.T) {
	payments, staging := cluster(t, func(m *Request) { m.Cluster = "payments" }), t.TempDir()
	if err := os.CopyFS(staging, os.DirFS(payments)); err != nil {
		t.Fatal(err)
	}
	if _, err := Make(Request{Dir: staging, Cluster: "staging", Now: now}); err != nil {
		t.Fatal(err)
	}
	jm, tm := open(t, payments, JobManager), open(t, staging, TaskManager)
	if jm.Pin() != tm.Pin() {
		t.Fatal("the CAs differ")
	}
	client := tm.Client(JobManager)
	client.VerifyConnection = nil // so that the JobManager has to refuse
	if err, _ := handshake(t, jm.Server(TaskManager), client); err == nil || !strings.Contains(err.Error(), `of cluster "staging"`) {
		t.Errorf("the JobManager: %v", err)
	}
}
