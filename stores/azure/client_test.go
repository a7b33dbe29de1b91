package azure

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"

	"github.com/weirstream/weir/statebackend/objstore"
)

// transport replaces the network.
type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// stalledBody is the body of a response whose connection has stalled.
type stalledBody struct{ r *http.Request }

func (b stalledBody) Read([]byte) (int, error) {
	<-b.r.Context().Done()
	return 0, b.r.Context().Err()
}

// TestFailures checks, in virtual time, how often a request is sent before it fails, and that the
// error does not reveal the SAS.
func TestFailures(t *testing.T) {
	setenv(t, "AZURE_STORAGE_SAS_TOKEN=sv=1&sig=secret")
	respond := func(status int, code, body string) transport {
		return func(r *http.Request) (*http.Response, error) {
			header := http.Header{"X-Ms-Error-Code": {code}, "Location": {"http://127.0.0.1:2/"}}
			return &http.Response{Request: r, StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(body))}, nil
		}
	}
	const expired = "<Error><Message>Refused.\nRequestId:1</Message><AuthenticationErrorDetail>Signed expiry time has passed</AuthenticationErrorDetail></Error>"
	for _, c := range []struct {
		server   transport
		requests int
		want     string
	}{
		{respond(503, "ServerBusy", ""), 1 + maxRetries, "503 ServerBusy"},
		{respond(403, "AuthenticationFailed", expired), 1, "403 AuthenticationFailed: Refused. Signed expiry time has passed: check"},
		{respond(403, "AuthorizationPermissionMismatch", ""), 1, "Storage Blob Data Contributor"},
		{respond(404, "", "a proxy's page"), 1, "404"},
		{respond(307, "", ""), 1, "307"},
		{func(*http.Request) (*http.Response, error) { return nil, io.EOF }, 1 + maxRetries, "no response from http://127.0.0.1:1/weir: EOF"},
		{func(r *http.Request) (*http.Response, error) {
			_, err := stalledBody{r}.Read(nil)
			return nil, err
		}, 1 + maxRetries, "deadline exceeded"},
		{func(r *http.Request) (*http.Response, error) {
			header := http.Header{"Etag": {`"1"`}, "Content-Length": {"5"}, "Content-Range": {"bytes 0-4/5"}}
			return &http.Response{Request: r, StatusCode: 206, Header: header, Body: io.NopCloser(stalledBody{r})}, nil
		}, 1 + maxRetries, "deadline exceeded"},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, requests := newClient(account{endpoint: "http://127.0.0.1:1/weir"}), 0
			client.options.Transport.(*http.Client).Transport = transport(func(r *http.Request) (*http.Response, error) {
				requests++
				return c.server(r)
			})
			s, err := client.open("az://weir")
			if err == nil {
				_, err = s.Open(t.Context(), "x")
			}
			if err == nil || requests != c.requests || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret") ||
				errors.Is(err, objstore.ErrNotFound) || errors.Is(err, fs.ErrPermission) != strings.Contains(err.Error(), "403") {
				t.Errorf("want %q after %d requests; got %v after %d", c.want, c.requests, err, requests)
			}
		})
	}
}

// TestNoCredentials checks the error of a process that has no identity.
func TestNoCredentials(t *testing.T) {
	setenv(t)
	s, err := newClient(account{endpoint: "https://127.0.0.1:1/weir"}).open("az://weir")
	if err == nil {
		err = objstore.Probe(t.Context(), s)
	}
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "AZURE_STORAGE_KEY") || strings.Contains(err.Error(), "\n") {
		t.Error(err)
	}
}

// TestCheckName checks which names the file sink is told to refuse before a checkpoint contains
// them. The store's own folder counts towards the limits, and no request is sent.
func TestCheckName(t *testing.T) {
	setenv(t, "AZURE_STORAGE_SAS_TOKEN=sv=1&sig=secret")
	client := newClient(account{endpoint: "http://127.0.0.1:1/weir"})
	client.options.Transport.(*http.Client).Transport = transport(func(r *http.Request) (*http.Response, error) {
		t.Errorf("request %s %s", r.Method, r.URL.Path)
		return nil, io.EOF
	})
	s, err := client.open("az://weir/out")
	if err != nil {
		t.Fatal(err)
	}
	checker, ok := objstore.Store(s).(interface{ CheckName(string) error })
	if !ok {
		t.Fatalf("%T lacks the method that the file sink looks for", s)
	}
	deepest := strings.Repeat("a/", maxSegments-2) + "a"
	longest := strings.Repeat(strings.Repeat("a", 99)+"/", 10) + strings.Repeat("a", maxKey-1000-len("out/"))
	for name, want := range map[string]string{
		"shop=Acme_Inc/part-0.csv": "", "city=São Paulo/part-0.csv": "", deepest: "", longest: "",
		"shop=Acme_Inc./part-0.csv": "end with a dot", "part-0.": "end with a dot",
		"a/" + deepest: "segments", longest + "a": "characters", "../a": "begins with a dot",
	} {
		err := checker.CheckName(name)
		if want == "" && err != nil || want != "" && (!errors.Is(err, objstore.ErrName) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%.40q: %v, want %q", name, err, want)
		}
	}
}

// TestBlocks checks the size that the docs promise, and the lengths of block ids.
func TestBlocks(t *testing.T) {
	var size int64
	list := blocks{nonce: strings.Repeat("A", 26)}
	for i := range blockblob.MaxBlocks {
		if size += blockSize(i); len(list.id(i)) != len(list.id(0)) {
			t.Fatalf("the ids %s and %s differ in length", list.id(0), list.id(i))
		}
	}
	if size < 23<<40/10 {
		t.Errorf("a blob has at most %d bytes", size)
	}
}
