package gcs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestEndpoint sends no request.
func TestEndpoint(t *testing.T) {
	for _, c := range []struct {
		setting, variable, api string
		emulator               bool
	}{
		{"", "", "", false},
		{"https://private.example", "emulator.example:1", "https://private.example/storage/v1/", false},
		{"https://private.example/storage/v1", "", "https://private.example/storage/v1/", false},
		{"http://emulator.example:1/", "", "http://emulator.example:1/storage/v1/", true},
		{"", "https://emulator.example:1", "https://emulator.example:1/storage/v1/", true},
	} {
		t.Setenv("STORAGE_EMULATOR_HOST", c.variable)
		if api, emulator, err := newClient(c.setting).server(); err != nil || api != c.api || emulator != c.emulator {
			t.Errorf("%+v: got %q, %v, %v", c, api, emulator, err)
		}
	}
	for _, bad := range []string{"private.example", "gs://weir", "https://", "https://a:secret@private.example", "https://private.example/x"} {
		_, err := newClient(bad).open("gs://weir")
		if wantError(t, err, nil, "gs.endpoint is not the URL of a server"); strings.Contains(err.Error(), "secret") {
			t.Errorf("%q has the password", err)
		}
	}
}

func TestFlinkSettings(t *testing.T) {
	resolve := func(key string) (*config.Effective, error) {
		return config.Resolve(config.Layer{Origin: "test", Values: map[string]string{key: "https://private.example"}})
	}
	if e, err := resolve("gs.storage.root.url"); err != nil || e.Get(config.GSEndpoint) != "https://private.example" {
		t.Errorf("gs.storage.root.url does not set gs.endpoint: %v", err)
	}
	for key, hint := range map[string]string{"gs.retry.max-attempt": "gs.endpoint", "gs.writer.temporary.bucket.name": ".weir-held/",
		"gs.auth.service.account.json.keyfile": "GOOGLE_APPLICATION_CREDENTIALS", "fs.gs.project.id": "gs.endpoint"} {
		_, err := resolve(key)
		wantError(t, err, nil, hint)
	}
}

// TestRefusals checks the error and the number of attempts for the responses that Google documents.
func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		code            int
		reason, message string
		kind            error
		hint            string
		attempts        int32
	}{
		{400, "invalid", "The specified object name is not valid", nil, "", 1},
		{400, "invalid", `Provided CRC32C "a" doesn't match calculated CRC32C "b"`, nil, "", maxAttempts},
		{400, "resourceIsEncryptedWithCustomerEncryptionKey", "The target object is encrypted by a customer-supplied encryption key", errors.ErrUnsupported, "; Weir can't supply keys", 1},
		{403, "forbidden", "a@example.com does not have storage.objects.create access", fs.ErrPermission, "; grant the role roles/storage.objectUser", 1},
		{403, "forbidden", "Permission denied on Cloud KMS key", fs.ErrPermission, "", 1},
		{403, "retentionPolicyNotMet", "Object is subject to bucket's retention policy", fs.ErrPermission, "", 1},
		{404, "notFound", "The specified bucket does not exist", fs.ErrPermission, "; check the bucket's name", 1},
		{409, "conflict", "The request conflicts with another", nil, "", maxAttempts},
		{412, "orgPolicyConstraintFailed", "Request violates constraint 'constraints/gcp.restrictNonCmekServices'", fs.ErrPermission, "", 1},
		{429, "rateLimitExceeded", "The object exceeded the rate limit for object mutation operations", nil, "", maxAttempts},
		{503, "backendError", "We encountered an internal error", nil, "", maxAttempts},
	} {
		t.Run(fmt.Sprint(c.code, c.reason), func(t *testing.T) {
			var attempts atomic.Int32
			b := &bucket{testClient(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
				attempts.Add(1)
				io.Copy(io.Discard, r.Body)
				refuse(w, c.code, c.reason, c.message+".\n")
			})), "weir"}
			wantError(t, b.Put(t.Context(), "x", "tag", []byte("data")), c.kind, c.message+c.hint)
			if n := attempts.Swap(0); n != c.attempts {
				t.Errorf("Put made %d attempts, want %d", n, c.attempts)
			}
			wantError(t, b.Upload(t.Context(), "x", "tag", strings.NewReader("data")), c.kind, c.message+c.hint)
			if n := attempts.Load(); n > c.attempts {
				t.Errorf("Upload made %d attempts, want %d", n, c.attempts)
			}
			_, err := b.Open(t.Context(), "x", 10)
			wantError(t, err, c.kind, c.message+c.hint)
		})
	}
}

// TestTextErrors: Google refuses a download with text, and not with JSON.
func TestTextErrors(t *testing.T) {
	b := &bucket{testClient(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/none") {
			http.Error(w, "No such object: weir/none", http.StatusNotFound)
		} else {
			http.Error(w, "Request is prohibited by organization's policy.", http.StatusForbidden)
		}
	})), "weir"}
	_, err := b.Open(t.Context(), "none", 10)
	wantError(t, err, objstore.ErrNotFound, "")
	_, err = b.Open(t.Context(), "x", 10)
	wantError(t, err, fs.ErrPermission, "gs://weir: 403 Forbidden: Request is prohibited by organization's policy")
}

// TestStalls: a request fails by itself if the server stops before or within its response, and
// earlier if its context ends.
func TestStalls(t *testing.T) {
	for _, within := range []bool{false, true} {
		arrived := make(chan struct{}, 2*maxAttempts)
		server := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if within {
				w.Header().Set("X-Goog-Generation", "1")
				w.Header().Set("Content-Length", "4")
				io.WriteString(w, "da")
				w.(http.Flusher).Flush()
			}
			arrived <- struct{}{}
			<-r.Context().Done()
		})
		ctx, cancel := context.WithCancel(t.Context())
		go func() { <-arrived; cancel() }()
		b := &bucket{testClient(t, server), "weir"}
		if _, err := b.Open(ctx, "x", 10); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
		b = &bucket{testClient(t, server), "weir"}
		b.transport = newTransport(20 * time.Millisecond)
		_, err := b.Open(t.Context(), "x", 10)
		wantError(t, err, nil, "gs://weir: ")
	}
}

// TestEmptyObject: no range of an empty object can be satisfied.
func TestEmptyObject(t *testing.T) {
	b := &bucket{testClient(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") != "" {
			http.Error(w, "Request range not satisfiable", http.StatusRequestedRangeNotSatisfiable)
		} else {
			io.WriteString(w, `{"generation": "1", "size": "0"}`)
		}
	})), "weir"}
	if o, err := b.Open(t.Context(), "x", 10); err != nil || o.Size != 0 {
		t.Errorf("%d bytes, %v", o.Size, err)
	}
}

// TestPages: a listing continues after an empty page and after an error, and repeats no object.
func TestPages(t *testing.T) {
	var failed atomic.Bool
	var want []string
	for i := range pageSize + 1 {
		want = append(want, fmt.Sprint(i))
	}
	b := &bucket{testClient(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch token := r.FormValue("pageToken"); {
		case token == "":
			fmt.Fprintf(w, `{"nextPageToken": "empty", "items": [{"name": "%s"}]}`, strings.Join(want[:pageSize], `"}, {"name": "`))
		case token == "empty":
			io.WriteString(w, `{"nextPageToken": "last"}`)
		case !failed.Swap(true):
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprintf(w, `{"items": [{"name": %q}]}`, want[pageSize])
		}
	})), "weir"}
	var got []string
	for o, err := range b.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, o.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d objects are listed, want %d", len(got), len(want))
	}
}

// TestNoMove: if a server that is no emulator lacks objects.move, the staged file must not count as
// consumed, and is not copied.
func TestNoMove(t *testing.T) {
	b := tlsBucket(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.Contains(r.URL.Path, "/moveTo/"):
			http.NotFound(w, r)
		case r.Method != http.MethodGet:
			t.Errorf("%s %s", r.Method, r.URL)
		case strings.Contains(r.URL.Path, ".weir-held/"):
			io.WriteString(w, "{}")
		default:
			refuse(w, http.StatusNotFound, "notFound", "No such object: weir/x")
		}
	})
	metadataServer(t, func(w http.ResponseWriter, r *http.Request) { writeToken(w, "pod", 3600) })
	err := openStore(t, b.client, "gs://weir").Publish(t.Context(), ".weir-held/x,tag")
	wantError(t, err, errors.ErrUnsupported, "refuses objects.move")
}

// TestSmallObjectsAreNotBuffered: the SDK's smallest buffer has 256 KiB.
func TestSmallObjectsAreNotBuffered(t *testing.T) {
	b := &bucket{testClient(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		io.WriteString(w, `{"crc32c": "4waSgw=="}`)
	})), "weir"}
	const n = 50
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range n {
		if err := b.Put(t.Context(), "x", "tag", []byte("123456789")); err != nil {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / n; each >= 256<<10 {
		t.Errorf("writing 9 bytes allocates %d", each)
	}
}
