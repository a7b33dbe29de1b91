package client

import (
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// accepting returns an HTTP client whose server accepts only the token that valid returns.
func accepting(valid func() string) *http.Client {
	return &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
		a := httptest.NewRecorder()
		if r.Header.Get("Authorization") == "Bearer "+valid() {
			respond(a, 200, api.Overview{})
		} else {
			respond(a, 401, api.NewError(api.ErrDenied, "TOKEN_REQUIRED", "the token is missing or wrong"))
		}
		return a.Result(), nil
	})}
}

// TestTokenFile checks that each request has the token that is in the file, however it was saved,
// and the last token while the file is being rewritten.
func TestTokenFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, valid := filepath.Join(t.TempDir(), "token"), ""
		writeFile(t, path, "first")
		c := client(t, Options{Token: "ignored", TokenFile: path, HTTP: accepting(func() string { return valid })})
		for _, step := range [][2]string{
			{"a", "a"}, {"b\n", "b"}, {"c\r\n", "c"}, {"\ufeffd\r\n", "d"}, {"\xff\xfee\x00\r\x00\n\x00", "e"},
			{"\xfe\xff\x00f", "f"}, {"", "f"}, {"weir1.half", "f"},
		} {
			writeFile(t, path, step[0])
			valid = step[1]
			if _, err := c.Overview(t.Context()); err != nil {
				t.Errorf("with the file %q: %v", step[0], err)
			}
		}
	})
}

// TestBadTokenFile checks that New refuses a file without a token, and does not show its content.
func TestBadTokenFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for _, c := range [][2]string{
		{"", "no such file"}, {"\n", "empty"}, {"s3cret\ns3cret\n", "one line"}, {"weir1..s3cret", "not complete"},
	} {
		if c[0] != "" {
			writeFile(t, path, c[0])
		}
		_, err := New(Options{Token: "ignored", TokenFile: path})
		if !errors.Is(err, api.ErrInvalid) || !strings.Contains(err.Error(), c[1]) ||
			!strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("with the file %q: %v", c[0], err)
		}
	}
}

// TestTokenOfNewPod checks that a pod whose Secret is newer than the JobManager's copy waits for it.
func TestTokenOfNewPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, synced := t.TempDir(), time.Now().Add(90*time.Second)
		writeFile(t, filepath.Join(dir, "..data"), "")
		writeFile(t, filepath.Join(dir, "token"), "new")
		c := client(t, Options{TokenFile: filepath.Join(dir, "token"), HTTP: accepting(func() string {
			if time.Now().Before(synced) {
				return "old"
			}
			return "new"
		})})
		if _, err := c.Overview(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestTokenReplacedLate checks that a client waits while only one side has the new token, and that
// it does not wait for a token that never worked or that stays refused.
func TestTokenReplacedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, valid := filepath.Join(t.TempDir(), "token"), func() string { return "old" }
		writeFile(t, path, "wrong")
		c := client(t, Options{TokenFile: path, HTTP: accepting(func() string { return valid() })})
		request := func(want error, takes time.Duration) {
			t.Helper()
			begin := time.Now()
			_, err := c.Overview(t.Context())
			if took := time.Since(begin); !errors.Is(err, want) || took < takes || took > takes+maxRetryPause {
				t.Fatalf("%v after %v, want %v after %v", err, took, want, takes)
			}
		}
		request(api.ErrDenied, 0)
		writeFile(t, path, "old")
		request(nil, 0)

		writeFile(t, path, "new")
		later := time.Now().Add(time.Minute)
		valid = func() string {
			if time.Now().Before(later) {
				return "old"
			}
			return "new"
		}
		request(nil, time.Minute)

		valid = func() string { return "newer" }
		time.AfterFunc(time.Minute, func() { writeFile(t, path, "newer") })
		request(nil, time.Minute)

		valid = func() string { return "another" }
		request(api.ErrDenied, tokenFileWait)
		request(api.ErrDenied, 0)
	})
}

// TestTokenFileWithNewPin checks that the JobManager is verified with the pin of the current token,
// also if a connection is open.
func TestTokenFileWithNewPin(t *testing.T) {
	dir := t.TempDir()
	if _, err := identity.Make(identity.Request{Dir: dir, Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	id, err := identity.Open(filepath.Join(dir, "jobmanager"), identity.JobManager)
	if err != nil {
		t.Fatal(err)
	}
	own, _ := identity.NewToken(identity.Read, "a", id.Pin(), time.Time{})
	other, _ := identity.NewToken(identity.Read, "a", strings.Repeat("A", len(id.Pin())), time.Time{})
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+own {
			t.Error("the JobManager got the token of another cluster")
		}
		respond(w, 200, api.Overview{})
	}))
	s.TLS, s.Config.ErrorLog = id.RESTConfig(nil), log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	path, notice := filepath.Join(dir, "token"), ""
	writeFile(t, path, own)
	c := client(t, Options{Address: s.Listener.Addr().String(), TokenFile: path, Notice: func(line string) {
		notice = line
		writeFile(t, path, own)
	}})
	for range 2 {
		if _, err := c.Overview(t.Context()); err != nil {
			t.Fatal(err)
		}
		writeFile(t, path, other)
	}
	if !strings.Contains(notice, "another cluster") {
		t.Errorf("the notice is %q", notice)
	}
}
