package s3

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// TestPatience: over a slow connection, all concurrent uploads and reads of a process complete
// within their timeouts.
func TestPatience(t *testing.T) {
	const line = 1 << 20 // bytes a second
	for _, size := range []int64{partSize, 36 << 20, wholeFile} {
		all := time.Duration(size*uploads/line) * time.Second
		if got := new(request).attemptTimeout(size); got < all {
			t.Errorf("uploads of %d bytes take %v, and are given up after %v", size, all, got)
		}
		if got := (&request{reads: size}).attemptTimeout(0); got < all {
			t.Errorf("to read %d bytes takes %v, and is given up after %v", size, all, got)
		}
	}
}

// TestProxyKnowsNoServer: a 404 that is not from S3 does not mean that the object is missing.
func TestProxyKnowsNoServer(t *testing.T) {
	login(t, "key", "secret")
	away := 2 // requests that get this response
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if away--; away >= 0 {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write([]byte("object"))
	}))
	defer server.Close()
	c := New(Options{Endpoint: server.URL})
	s, err := c.Open("s3://bucket")
	if err != nil {
		t.Fatal(err)
	}
	if b, err := objstore.Get(t.Context(), s, "x", 10); err != nil || string(b) != "object" {
		t.Errorf("read %q, %v", b, err)
	}
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	s, away = open(t, New(Options{Endpoint: server.URL}), "s3://bucket"), 2
	if _, err := s.Open(t.Context(), "x"); err == nil || errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("open: %v", err)
	}
	if err := s.Delete(t.Context(), "x"); err == nil {
		t.Error("an object is taken for deleted")
	}
}
