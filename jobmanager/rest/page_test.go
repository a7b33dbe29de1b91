package rest

import (
	"compress/gzip"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"testing"
)

// TestPage checks that the files of the web page are served without a token, with and without
// compression, and that the content security policy only allows the cluster's JobManagers.
func TestPage(t *testing.T) {
	s := newTestServer(t, sampleCluster(), func(o *Options) { o.Tokens = tokenFile(t, "0123456789abcdef") })
	w := do(s, "GET", "/", nil)
	policy := w.Header().Get("Content-Security-Policy")
	if w.Code != 200 || !strings.HasPrefix(w.Body.String(), "<!doctype html>") ||
		!strings.HasPrefix(policy, "default-src 'none'; script-src 'self';") {
		t.Errorf("%d %q %.80s", w.Code, policy, w.Body)
	}
	if !strings.Contains(policy, "connect-src 'self';") {
		t.Errorf("the page may send requests to other origins: %s", policy)
	}
	policy = do(s, "GET", "/page/probe.js", nil).Header().Get("Content-Security-Policy")
	if !strings.Contains(policy, "connect-src 'self' http://10.0.0.7:8081 http://10.0.0.8:8081;") {
		t.Errorf("the web worker may not probe the other JobManagers: %s", policy)
	}
	for _, path := range []string{"/page/page.js", "/page/page.css", "/page/layout.js", "/page/probe.js"} {
		plain := do(s, "GET", path, nil)
		compressed := do(s, "GET", path, func(r *http.Request) { r.Header.Set("Accept-Encoding", "gzip, br") })
		z, err := gzip.NewReader(compressed.Body)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if b, err := io.ReadAll(z); err != nil || len(b) == 0 || string(b) != plain.Body.String() {
			t.Errorf("%s: %d bytes compressed, %d not, %v", path, len(b), plain.Body.Len(), err)
		}
		again := do(s, "GET", path, func(r *http.Request) { r.Header.Set("If-None-Match", plain.Header().Get("ETag")) })
		if again.Code != http.StatusNotModified {
			t.Errorf("%s comes again though it has not changed: %d", path, again.Code)
		}
	}
	if w := do(s, "GET", "/page/..%2Fpage.go", nil); w.Code != http.StatusNotFound {
		t.Errorf("a file that the page does not have: %d", w.Code)
	}
}

// pageBudget is the limit for the total compressed size of the page's files. A phone can load that
// much in about a second.
const pageBudget = 120_000 // bytes

func TestPageBudget(t *testing.T) {
	files, err := fs.ReadDir(pageFiles, "page/dist")
	if err != nil {
		t.Fatal(err)
	}
	all := int64(0)
	for _, f := range files {
		i, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%6d %s", i.Size(), f.Name())
		all += i.Size()
	}
	if all == 0 || all > pageBudget {
		t.Errorf("the page has %d bytes, at most %d are allowed", all, pageBudget)
	}
}
