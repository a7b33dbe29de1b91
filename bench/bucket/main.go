// Command bucket serves the S3 server of bench/wide to the processes of bench/moves.py, and gives
// each of their hosts a network link of limited bandwidth. The access key of a request names its host.
//
//	bucket ADDRESS FOLDER
//
// Two paths are not S3's:
//
//	POST /-/limit?ms=50&mib=20   sets the time of a request, and the MiB/s of a link in each direction
//	GET  /-/traffic              returns the bytes that each host has downloaded and uploaded, as JSON
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/servers"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: bucket ADDRESS FOLDER")
	}
	log.Fatal(http.ListenAndServe(os.Args[1], newBucket(servers.NewFakeS3(process{folder: os.Args[2]}))))
}

// process is what a FakeS3 needs of a test, for a server that runs until the process ends.
type process struct {
	testing.TB
	folder string
}

func (p process) TempDir() string { return p.folder }
func (process) Cleanup(func())    {}

type bucket struct {
	s3 *servers.FakeS3

	mu    sync.Mutex
	speed float64 // bytes a second; 0 is no limit
	hosts map[string]*host
}

type host struct{ Down, Up link }

// link is one direction of a host's connection.
type link struct {
	Bytes int64
	free  time.Time // when it will have carried all bytes so far
}

func newBucket(s3 *servers.FakeS3) http.Handler {
	b := &bucket{s3: s3, hosts: map[string]*host{}}
	proxy := &httputil.ReverseProxy{
		Transport: &http.Transport{MaxIdleConnsPerHost: 512, DisableCompression: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: strings.TrimPrefix(s3.Endpoint, "http://")})
			if r.Out.Body != nil {
				r.Out.Body = &transfer{ReadCloser: r.Out.Body, bucket: b, link: &b.host(r.In).Up}
			}
		},
		ModifyResponse: func(r *http.Response) error {
			r.Body = &transfer{ReadCloser: r.Body, bucket: b, link: &b.host(r.Request).Down}
			if r.Request.URL.Query().Has("prefix") {
				return addDates(r)
			}
			return nil
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/-/limit":
			b.limit(w, r)
		case "/-/traffic":
			b.traffic(w)
		default:
			proxy.ServeHTTP(w, r)
		}
	})
}

// addDates gives the objects of a listing a date, without which Flink's client fails.
func addDates(r *http.Response) error {
	defer r.Body.Close()
	list, err := io.ReadAll(r.Body)
	dated := strings.ReplaceAll(string(list), "</Size>", "</Size><LastModified>2000-01-01T00:00:00Z</LastModified>")
	r.Body = io.NopCloser(strings.NewReader(dated))
	r.Header.Del("Content-Length")
	return err
}

// accessKey finds the key in a signature of version 4 or 2.
var accessKey = regexp.MustCompile(`(?:Credential=|^AWS )(\w+)`)

func (b *bucket) host(r *http.Request) *host {
	var name string
	if m := accessKey.FindStringSubmatch(r.Header.Get("Authorization")); m != nil {
		name = m[1]
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hosts[name] == nil {
		b.hosts[name] = &host{}
	}
	return b.hosts[name]
}

func (b *bucket) limit(w http.ResponseWriter, r *http.Request) {
	ms, errMS := strconv.Atoi(r.FormValue("ms"))
	mib, errMiB := strconv.ParseFloat(r.FormValue("mib"), 64)
	if err := errors.Join(errMS, errMiB); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	b.s3.Delay(time.Duration(ms)*time.Millisecond, 0)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.speed = mib * (1 << 20)
}

func (b *bucket) traffic(w http.ResponseWriter) {
	b.mu.Lock()
	text, _ := json.Marshal(b.hosts) // it has only numbers
	b.mu.Unlock()
	w.Write(text)
}

// catchUp is how much idle time a link may make up for, because a sleep ends late on a busy machine.
const catchUp = 20 * time.Millisecond

// reserve queues bytes on a link, and returns when they will have passed.
func (b *bucket) reserve(l *link, bytes int, now time.Time) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	l.Bytes += int64(bytes)
	if b.speed == 0 {
		return now
	}
	if now.Sub(l.free) > catchUp {
		l.free = now.Add(-catchUp)
	}
	l.free = l.free.Add(time.Duration(float64(bytes) / b.speed * float64(time.Second)))
	return l.free
}

// burst is the beginning of a transfer that overtakes the queue of its link, and delays the rest.
// Without it, scaling down state and bandwidth together would also slow down the read of one block.
const burst = 64 << 10

// transfer is the body of a request or response on its way over a link.
type transfer struct {
	io.ReadCloser
	bucket *bucket
	link   *link
	passed int
}

func (t *transfer) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	done := t.bucket.reserve(t.link, n, time.Now())
	if t.passed += n; t.passed > burst && n > 0 {
		time.Sleep(time.Until(done))
	}
	return n, err
}
