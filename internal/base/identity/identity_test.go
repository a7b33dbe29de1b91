package identity

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var now = time.Now()

// cluster makes certificates in a new folder.
func cluster(t *testing.T, change func(*Request)) string {
	t.Helper()
	m := Request{Dir: t.TempDir(), Cluster: "weir", Now: now}
	if change != nil {
		change(&m)
	}
	if _, err := Make(m); err != nil {
		t.Fatal(err)
	}
	return m.Dir
}

func open(t *testing.T, dir string, r Role) *Identity {
	t.Helper()
	i, err := Open(filepath.Join(dir, string(r)), r)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// handshake connects a TLS client to a TLS server and returns the error of each side.
func handshake(t *testing.T, server, client *tls.Config) (atServer, atClient error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error)
	go func() {
		c, err := l.Accept()
		if err != nil {
			served <- err
			return
		}
		defer c.Close()
		s := tls.Server(c, server)
		if err = s.Handshake(); err == nil {
			_, err = s.Write([]byte("hello"))
		}
		served <- err
	}()
	c, err := tls.Dial("tcp", l.Addr().String(), client)
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, 5))
		c.Close()
	}
	return <-served, err
}

// TestPeers checks that a JobManager and a TaskManager of one cluster accept each other and no
// other peer.
func TestPeers(t *testing.T) {
	ours := cluster(t, nil)
	jm := open(t, ours, JobManager)
	if s, c := handshake(t, jm.Server(TaskManager), open(t, ours, TaskManager).Client(JobManager)); s != nil ||
		c != nil {
		t.Fatalf("of one cluster: %v, %v", s, c)
	}
	if s, _ := handshake(t, jm.Server(TaskManager), jm.Client(JobManager)); s == nil ||
		!strings.Contains(s.Error(), "is a JobManager's, not a TaskManager's") {
		t.Errorf("a JobManager as a TaskManager: %v", s)
	}
	other := open(t, cluster(t, nil), TaskManager)
	s, c := handshake(t, jm.Server(TaskManager), other.Client(JobManager))
	if c == nil || !strings.Contains(c.Error(), "signed by another CA") {
		t.Errorf("of another cluster: %v, %v", s, c)
	}
	if s, _ := handshake(t, jm.Server(TaskManager), &tls.Config{InsecureSkipVerify: true}); s == nil {
		t.Error("without a certificate")
	}
	// A different cluster that uses the same CA.
	second := filepath.Join(ours, "second")
	if err := os.Mkdir(second, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, f := range []string{caFile, caKeyFile} {
		b, err := os.ReadFile(filepath.Join(ours, f))
		if err == nil {
			err = os.WriteFile(filepath.Join(second, f), b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Make(Request{Dir: second, Cluster: "payments", Now: now}); err != nil {
		t.Fatal(err)
	}
	if _, c := handshake(t, jm.Server(TaskManager), open(t, second, TaskManager).Client(JobManager)); c == nil ||
		!strings.Contains(c.Error(), `is of cluster "weir", this is cluster "payments"`) {
		t.Errorf("of another cluster with the same CA: %v", c)
	}
}

// TestOpen checks that each problem of a certificate folder is reported in one line.
func TestOpen(t *testing.T) {
	ours, others := cluster(t, nil), cluster(t, nil)
	copied := func(from, to string) {
		b, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(to, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		dir  string
		role Role
		want string
	}{
		"missing": {
			filepath.Join(ours, "nowhere"), JobManager, "has no file ca.crt; copy the whole folder, or make the certificates",
		},
		"wrong role": {
			filepath.Join(ours, "taskmanager"), JobManager,
			"is a TaskManager's; a JobManager needs jobmanager.weir.weir",
		},
		"expired": {
			filepath.Join(cluster(t, func(m *Request) { m.Now = now.AddDate(-2, 0, 0) }), "jobmanager"), JobManager,
			"ended on ",
		},
		"not yet valid": {
			filepath.Join(cluster(t, func(m *Request) { m.Now = now.Add(26 * time.Hour) }), "jobmanager"), JobManager,
			"begins on ",
		},
		"other key": {func() string {
			dir := filepath.Join(cluster(t, nil), "jobmanager")
			copied(filepath.Join(others, "jobmanager", keyFile), filepath.Join(dir, keyFile))
			return dir
		}(), JobManager, "do not fit together"},
		"other CA": {func() string {
			dir := filepath.Join(cluster(t, nil), "jobmanager")
			copied(filepath.Join(others, "jobmanager", caFile), filepath.Join(dir, caFile))
			return dir
		}(), JobManager, "was signed by another CA"},
	} {
		if _, err := Open(c.dir, c.role); err == nil || !strings.Contains(err.Error(), c.want) ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestRotation replaces the CA and the certificates, one process at a time. After each step both
// ends must accept each other without reopening their folders, and in the end the first CA must be
// rejected.
func TestRotation(t *testing.T) {
	made := cluster(t, nil)
	hosts := map[Role]string{JobManager: t.TempDir(), TaskManager: t.TempDir()}
	copyTo := func(r Role) {
		for _, f := range []string{keyFile, caFile, certificateFile} {
			b, err := os.ReadFile(filepath.Join(made, string(r), f))
			if err == nil {
				err = os.WriteFile(filepath.Join(hosts[r], f), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	copyTo(JobManager)
	copyTo(TaskManager)
	jm, err := Open(hosts[JobManager], JobManager)
	if err != nil {
		t.Fatal(err)
	}
	tm, err := Open(hosts[TaskManager], TaskManager)
	if err != nil {
		t.Fatal(err)
	}
	pin, first := jm.Pin(), tm.files()
	check := func(step string) {
		t.Helper()
		if s, c := handshake(t, jm.Server(TaskManager), tm.Client(JobManager)); s != nil || c != nil {
			t.Fatalf("%s: %v, %v", step, s, c)
		}
	}
	check("at first")
	if w, err := Make(Request{Dir: made, Cluster: "weir", Now: now.AddDate(0, 1, 0)}); err != nil || len(w) != 0 {
		t.Fatalf("nothing was to be done: %v, %v", w, err)
	}
	if w, err := Make(Request{Dir: made, Cluster: "weir", Now: now, NewCA: true}); err != nil || len(w) != 8 {
		t.Fatalf("a new CA: %v, %v", w, err)
	}
	if _, err := Make(Request{Dir: made, Cluster: "weir", Now: now, NewCA: true}); err == nil {
		t.Error("a third CA while the first one counts")
	}
	copyTo(JobManager)
	check("new files at the JobManager only")
	if s, c := handshake(t, jm.RESTConfig(nil), Pinned(pin)); c != nil {
		t.Errorf("a token of the first CA: %v, %v", s, c)
	}
	if err := jm.Watch(first.chain(), TaskManager)(); err != nil {
		t.Errorf("the first certificate, while both CAs count: %v", err)
	}
	copyTo(TaskManager)
	check("new files at both")
	if _, err := Make(Request{Dir: made, Cluster: "weir", Now: now, DropOld: true}); err != nil {
		t.Fatal(err)
	}
	copyTo(TaskManager)
	check("one CA at the TaskManager")
	copyTo(JobManager)
	check("one CA at both")
	if err := jm.Watch(first.chain(), TaskManager)(); err == nil {
		t.Error("the first certificate is still accepted")
	}
	// A partly written file is ignored.
	if err := os.WriteFile(filepath.Join(hosts[JobManager], keyFile), []byte("-----BEGIN"), 0o600); err != nil {
		t.Fatal(err)
	}
	check("half of the files")
}

// TestPinned checks that a client with a pin connects only to a JobManager of its own cluster, so
// that no other server receives its token.
func TestPinned(t *testing.T) {
	ours, others := cluster(t, nil), cluster(t, nil)
	jm := open(t, ours, JobManager)
	if s, c := handshake(t, jm.RESTConfig(nil), Pinned(jm.Pin())); s != nil || c != nil {
		t.Errorf("its own cluster: %v, %v", s, c)
	}
	for name, server := range map[string]*tls.Config{
		"another cluster":               open(t, others, JobManager).RESTConfig(nil),
		"a TaskManager of this cluster": open(t, ours, TaskManager).RESTConfig(nil),
	} {
		if _, c := handshake(t, server, Pinned(jm.Pin())); !errors.As(c, new(*PeerError)) {
			t.Errorf("%s: %v", name, c)
		}
	}
}

// TestTokens checks the parsing of token files, both written by `weir token` and written by hand.
func TestTokens(t *testing.T) {
	text, line := NewToken(Operate, "ops", "", now)
	for name, c := range map[string]struct{ file, token, want string }{
		"made by weir":   {"# people\n\n" + line, text, "operate"},
		"one word":       {"0123456789abcdef\n", "0123456789abcdef", "submit"},
		"some words":     {"correct horse battery staple now", "correct horse battery staple now", "submit"},
		"another":        {line, "0123456789abcdef", "none"},
		"too short":      {"0123\n", "0123", "it has 4 characters"},
		"no right":       {"root a " + strings.Repeat("0", 64) + " -\n#\n", "", "line 1 does not begin with read"},
		"a digest of 63": {"read a " + strings.Repeat("0", 63) + " -\n#\n", "", "has no SHA-256"},
		"no time":        {"read a " + strings.Repeat("0", 64) + " soon\n#\n", "", "nor a time"},
	} {
		path := filepath.Join(t.TempDir(), "tokens")
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		all, err := (&Tokens{Path: path}).All()
		found, _ := Find(all, c.token)
		if got := found.Right.String(); err != nil && !strings.Contains(err.Error(), c.want) ||
			err == nil && got != c.want {
			t.Errorf("%s: %s, %v; want %s", name, got, err, c.want)
		}
	}
	pinned, _ := NewToken(Read, "a", strings.Repeat("p", pinLength), now)
	for _, cut := range []int{7, 30, len(pinned) - 1} {
		if CheckToken(pinned[:cut]) == nil {
			t.Errorf("%d of %d characters are accepted", cut, len(pinned))
		}
	}
	if CheckToken(pinned) != nil || PinIn(pinned) != strings.Repeat("p", pinLength) {
		t.Error("the whole token is not accepted")
	}
}

// TestRenewal checks that a certificate close to expiry is renewed, and keeps the cluster name and
// the host names for browsers.
func TestRenewal(t *testing.T) {
	dir := cluster(t, func(m *Request) {
		m.Cluster, m.Names, m.Now = "payments", []string{"weir.example", "10.0.0.1"}, now.AddDate(0, -10, 0)
	})
	before := open(t, dir, JobManager)
	if w, err := Make(Request{Dir: dir, Now: now}); err != nil || len(w) != 4 {
		t.Fatalf("keys and certificates of both roles: %v, %v", w, err)
	}
	after := open(t, dir, JobManager)
	if after.Cluster() != "payments" || !slices.Equal(after.Names(), before.Names()) ||
		!slices.Contains(after.Names(), "10.0.0.1") || time.Until(after.Ends()) < 364*24*time.Hour {
		t.Errorf("%v until %v", after.Names(), after.Ends())
	}
}

// TestPairFile checks that a new certificate takes effect as soon as both of its files are
// replaced.
func TestPairFile(t *testing.T) {
	first, second := filepath.Join(cluster(t, nil), "jobmanager"), filepath.Join(cluster(t, nil), "jobmanager")
	p, err := OpenPair(filepath.Join(first, certificateFile), filepath.Join(first, keyFile))
	if err != nil {
		t.Fatal(err)
	}
	at := func() string {
		c, err := p.Certificate(nil)
		if err != nil {
			t.Fatal(err)
		}
		return string(c.Certificate[0])
	}
	before := at()
	for i, f := range []string{certificateFile, keyFile} {
		if err := os.Rename(filepath.Join(second, f), filepath.Join(first, f)); err != nil {
			t.Fatal(err)
		}
		if changed := at() != before; changed != (i == 1) {
			t.Errorf("after %s: changed %v", f, changed)
		}
	}
}

// FuzzTokens checks that if a token file parses, a token that `weir token` appends to it is found.
func FuzzTokens(f *testing.F) {
	_, line := NewToken(Read, "a", "", now)
	f.Add(line + "# b\n")
	f.Add("0123456789abcdef")
	f.Add("submit a  -\n\n")
	f.Fuzz(func(t *testing.T, text string) {
		all, err := parseTokens(text)
		if _, single := Find(all, strings.TrimSpace(text)); err != nil || single {
			return
		}
		token, line := NewToken(Operate, "new", "", time.Time{})
		all, err = parseTokens(text + "\n" + line)
		if found, ok := Find(all, token); err != nil || !ok || found.Right != Operate {
			t.Errorf("%v, %v", found, err)
		}
	})
}

// TestClockBehind checks that hosts accept certificates that were just made on a machine whose
// clock is hours ahead of theirs.
func TestClockBehind(t *testing.T) {
	dir := cluster(t, func(m *Request) { m.Now = now.Add(2 * time.Hour) })
	if err := errors.Join(handshake(t, open(t, dir, JobManager).Server(TaskManager),
		open(t, dir, TaskManager).Client(JobManager))); err != nil {
		t.Error(err)
	}
}
