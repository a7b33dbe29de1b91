package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/integration/servers"
)

// TestLink checks in virtual time that large transfers share a link, and that a small one overtakes them.
func TestLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mib = 1 << 20
		b, l, begin := &bucket{speed: mib}, &link{}, time.Now()
		send := func(size int) {
			body := io.NopCloser(bytes.NewReader(make([]byte, size)))
			if _, err := io.Copy(io.Discard, &transfer{ReadCloser: body, bucket: b, link: l}); err != nil {
				t.Error(err)
			}
		}
		var large sync.WaitGroup
		for range 4 {
			large.Go(func() { send(mib) })
		}
		time.Sleep(time.Second)
		for range mib / burst {
			send(burst)
		}
		if took := time.Since(begin); took != time.Second {
			t.Errorf("small transfers have waited for %v", took-time.Second)
		}
		large.Wait()
		if took := time.Since(begin).Round(100 * time.Millisecond); took != 5*time.Second {
			t.Errorf("5 MiB at 1 MiB/s took %v", took)
		}
	})
}

func TestTraffic(t *testing.T) {
	b := newBucket(servers.NewFakeS3(t))
	request := func(method, path, authorization, body string) string {
		r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Authorization", authorization)
		if b.ServeHTTP(w, r); w.Code != http.StatusOK {
			t.Fatalf("%s %s: status %d", method, path, w.Code)
		}
		return w.Body.String()
	}
	request("PUT", "/bucket/file", "AWS4-HMAC-SHA256 Credential=tm0/20270101/us-east-1/s3/aws4_request", "state")
	if got := request("GET", "/bucket/file", "AWS tm1:signature", ""); got != "state" {
		t.Errorf("read %q", got)
	}
	var hosts map[string]host
	if err := json.Unmarshal([]byte(request("GET", "/-/traffic", "", "")), &hosts); err != nil {
		t.Fatal(err)
	}
	if hosts["tm0"] != (host{Up: link{Bytes: 5}}) || hosts["tm1"] != (host{Down: link{Bytes: 5}}) {
		t.Errorf("traffic is %+v", hosts)
	}
	if list := request("GET", "/bucket?prefix=f", "", ""); !strings.Contains(list, "<LastModified>") {
		t.Errorf("the listing has no date: %s", list)
	}
}
