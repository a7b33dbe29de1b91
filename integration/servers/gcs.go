package servers

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
)

// fakeGCS is a Go module; neither Debian nor conda-forge packages it.
const fakeGCS, fakeGCSVersion = "github.com/fsouza/fake-gcs-server", "v1.56.1"

// GCS is a running emulator of Google Cloud Storage: fake-gcs-server, behind a proxy in this
// process that corrects its deviations from Google's documentation. TestEmulatorDeviates in
// stores/gcs shows each of them:
//   - It has no objects.move, and ignores the preconditions of a copy.
//   - It appends a repeated chunk of a resumable upload again, ignores the checksum that is sent
//     with the last chunk, and forgets a finished upload.
//   - Its 404 does not say whether the object or the bucket is missing.
type GCS struct {
	Endpoint    string // URL of the proxy
	Uncorrected string // URL of fake-gcs-server itself

	buckets   []string
	transport *http.Transport

	mu      sync.Mutex // serializes requests, which makes a move atomic
	uploads map[string]*gcsUpload
}

// gcsUpload is a resumable upload, whose chunks the proxy collects.
type gcsUpload struct {
	data   []byte
	result *gcsResponse // nil until the last chunk has arrived
}

type gcsResponse struct {
	status int
	header http.Header
	body   []byte
}

// StartGCS starts the emulator with these buckets, and waits until it responds. It keeps objects in
// memory and needs no credentials.
func StartGCS(t testing.TB, buckets ...string) *GCS {
	t.Helper()
	dir, address := t.TempDir(), Addresses(t, 1)[0]
	for _, b := range buckets {
		if err := os.MkdirAll(filepath.Join(dir, "buckets", b), 0o777); err != nil {
			t.Fatal(err)
		}
	}
	g := &GCS{Uncorrected: "http://" + address, buckets: buckets, uploads: map[string]*gcsUpload{},
		transport: &http.Transport{DisableCompression: true}}
	t.Cleanup(g.transport.CloseIdleConnections)
	host, port, _ := net.SplitHostPort(address)
	startProcess(t, dir, "fake-gcs-server", nil, buildFakeGCS(t), "-scheme", "http", "-host", host, "-port", port,
		"-backend", "memory", "-data", filepath.Join(dir, "buckets"), "-log-level", "error").await(func() error {
		if r := g.send(http.MethodGet, "/_internal/healthcheck", nil, nil); r.status != http.StatusOK {
			return errors.New(string(r.body))
		}
		return nil
	})
	proxy := httptest.NewServer(http.HandlerFunc(g.serve))
	t.Cleanup(func() {
		proxy.CloseClientConnections()
		proxy.Close()
	})
	g.Endpoint = proxy.URL
	return g
}

// Environ returns the variables with which a process uses the emulator, and looks for no
// credentials.
func (g *GCS) Environ() []string { return []string{"STORAGE_EMULATOR_HOST=" + g.Endpoint} }

// serve handles a request to the proxy. It transfers the bodies outside of the lock, so that a
// stopped client does not block others.
func (g *GCS) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	response := g.correct(r, body)
	maps.Copy(w.Header(), response.header)
	if at := w.Header().Get("Location"); at != "" {
		w.Header().Set("Location", "http://"+r.Host+strings.TrimPrefix(at, g.Uncorrected))
	}
	w.WriteHeader(response.status)
	_, _ = w.Write(response.body) // the client may be gone
}

// gcsPath matches the escaped path of a request: its bucket, object, and the target of a move.
var gcsPath = regexp.MustCompile(`/storage/v1/b/([^/]+)/o(?:/([^/]+))?(?:/moveTo/o/([^/]+))?$`)

func (g *GCS) correct(r *http.Request, body []byte) *gcsResponse {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := gcsPath.FindStringSubmatch(r.URL.EscapedPath())
	var response *gcsResponse
	switch {
	case m != nil && !slices.Contains(g.buckets, m[1]):
		return gcsError(http.StatusNotFound, "notFound", "The specified bucket does not exist.")
	case r.URL.Query().Has("upload_id"):
		return g.chunk(r, body)
	case m != nil && m[3] != "":
		response = g.move(m[1], m[2], m[3], r.URL.Query().Get("ifGenerationMatch") == "0")
	default:
		response = g.send(r.Method, r.URL.RequestURI(), r.Header, body)
	}
	if response.status == http.StatusNotFound && m != nil && m[2] != "" {
		name, _ := url.PathUnescape(m[2])
		return gcsError(http.StatusNotFound, "notFound", "No such object: "+m[1]+"/"+name)
	}
	return response
}

// move implements objects.move. The names are escaped.
func (g *GCS) move(bucket, from, to string, ifFree bool) *gcsResponse {
	objects := "/storage/v1/b/" + bucket + "/o/"
	if source := g.send(http.MethodGet, objects+from, nil, nil); source.status != http.StatusOK {
		return source
	}
	if ifFree && g.send(http.MethodGet, objects+to, nil, nil).status != http.StatusNotFound {
		return gcsError(http.StatusPreconditionFailed, "conditionNotMet", "At least one of the pre-conditions you specified did not hold.")
	}
	copied := g.send(http.MethodPost, objects+from+"/copyTo/b/"+bucket+"/o/"+to, nil, nil)
	if copied.status == http.StatusOK {
		if deleted := g.send(http.MethodDelete, objects+from, nil, nil); deleted.status >= 300 {
			return deleted
		}
	}
	return copied
}

// gcsRange matches the Content-Range of a chunk: its offset unless it is empty, and the size of the
// object if it is the last one.
var gcsRange = regexp.MustCompile(`^bytes (?:(\d+)-\d+|\*)/(?:(\d+)|\*)$`)

// chunk adds a chunk to a resumable upload, and passes all data to the emulator with the last one.
func (g *GCS) chunk(r *http.Request, body []byte) *gcsResponse {
	id := r.URL.Query().Get("upload_id")
	if g.uploads[id] == nil {
		g.uploads[id] = &gcsUpload{}
	}
	u, m := g.uploads[id], gcsRange.FindStringSubmatch(r.Header.Get("Content-Range"))
	if u.result != nil {
		return u.result
	}
	if m == nil {
		return gcsError(http.StatusBadRequest, "invalid", "Failed to parse Content-Range header.")
	}
	offset, _ := strconv.Atoi(m[1])
	if offset > len(u.data) {
		return gcsError(http.StatusBadRequest, "invalid", "The upload offset exceeds the uploaded size.")
	}
	u.data = append(u.data, body[min(len(body), len(u.data)-offset):]...) // persisted bytes are ignored
	if m[2] != strconv.Itoa(len(u.data)) {
		return &gcsResponse{status: http.StatusOK, header: http.Header{
			"X-Http-Status-Code-Override": {"308"}, "Range": {fmt.Sprintf("bytes=0-%d", len(u.data)-1)}}}
	}
	sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(u.data, crc32.MakeTable(crc32.Castagnoli)))
	if sent := r.Header.Get("X-Goog-Hash"); sent != "" && sent != "crc32c="+base64.StdEncoding.EncodeToString(sum) {
		u.result = gcsError(http.StatusBadRequest, "invalid", "Provided CRC32C doesn't match calculated CRC32C.")
	} else {
		u.result = g.send(r.Method, r.URL.RequestURI(), http.Header{"Content-Type": r.Header["Content-Type"]}, u.data)
	}
	u.data = nil
	return u.result
}

// send sends a request to the emulator.
func (g *GCS) send(method, uri string, header http.Header, body []byte) *gcsResponse {
	request, err := http.NewRequest(method, g.Uncorrected+uri, bytes.NewReader(body))
	if err != nil {
		return gcsError(http.StatusBadRequest, "invalid", err.Error())
	}
	maps.Copy(request.Header, header)
	r, err := g.transport.RoundTrip(request)
	if err == nil {
		defer r.Body.Close()
		body, err = io.ReadAll(r.Body)
	}
	if err != nil {
		return gcsError(http.StatusBadGateway, "backendError", err.Error())
	}
	return &gcsResponse{r.StatusCode, r.Header, body}
}

func gcsError(status int, reason, message string) *gcsResponse {
	body, _ := json.Marshal(map[string]any{"error": map[string]any{ // maps of strings can't fail
		"code": status, "message": message, "errors": []any{map[string]string{"reason": reason, "message": message}}}})
	return &gcsResponse{status, http.Header{"Content-Type": {"application/json"}}, body}
}

// buildFakeGCS returns the path of fake-gcs-server, which it compiles on first use. It uses Weir's
// versions of Google's libraries and Weir's build tags, so most packages are in the build cache.
func buildFakeGCS(t testing.TB) string {
	t.Helper()
	return filepath.Join(installOnce(t, "fake-gcs-server-"+fakeGCSVersion, func(dir string) error {
		module, err := runGo("", nil, "list", "-m", "-f", "{{.Dir}}", "github.com/weirstream/weir")
		if err != nil {
			return err
		}
		if err := run(module, "cp", "go.mod", "go.sum", dir); err != nil {
			return err
		}
		if _, err := runGo(dir, nil, "get", fakeGCS+"@"+fakeGCSVersion); err != nil {
			return err
		}
		_, err = runGo(dir, nil, slices.Concat([]string{"build"}, buildflags.Args(), []string{"-o", "fake-gcs-server", fakeGCS})...)
		return err
	}), "fake-gcs-server")
}
