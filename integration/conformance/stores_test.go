package conformance

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/s3"
)

var withoutSecret = because("the keys of a store are those of the TaskManager's process, not a secret of the job", "password")

// storeAdapters returns the adapters of package file in object stores. Each store has a sink and a
// source, and together they have each format and each option. The slowest store comes first.
func storeAdapters(owner *testing.T) []adapter {
	return slices.Concat(
		fileAdapters("hdfs", []string{"sink-gzip", "source-csv"}, openStore(owner, startHDFS), withoutSecret),
		fileAdapters("azure", []string{"sink-lines", "source-parquet"}, openStore(owner, startAzure), withoutSecret),
		fileAdapters("s3", []string{
			"sink-gzip-roll", "sink-csv-roll-subfolders", "sink-parquet-subfolders", "sink-parquet-roll",
			"source-gzip", "source-parquet-watch",
		}, openS3(owner), withoutSecret),
		fileAdapters("gcs", []string{"sink-csv-subfolders", "source-lines-watch"}, openStore(owner, startGCS), withoutSecret))
}

// storeProxies has the proxy of each run, by its id. A process has one endpoint for each kind of
// store, so an outage of one run would otherwise hit all.
var storeProxies sync.Map

var runID = regexp.MustCompile(`r[0-9a-f]{8}s\d+`)

// startRouter returns the URL of an endpoint that passes each request to the proxy of the run that
// it names. Other requests go to the address server, or fail if that is empty.
func startRouter(t testing.TB, server string) string {
	router := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = server
			if p, ok := storeProxies.Load(runID.FindString(r.In.RequestURI)); ok {
				r.Out.URL.Host = p.(*servers.Proxy).Address()
			}
		},
		Transport:    &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	t.Cleanup(router.Close)
	return router.URL
}

func openS3(owner *testing.T) func(*testing.T, string) place {
	start := shared(owner, func(t testing.TB) *servers.S3 { return servers.StartS3(t, "unused") })
	return func(t *testing.T, bucket string) place {
		server := start(t)
		check(t, os.MkdirAll(server.Bucket(bucket), 0o777))
		store, err := s3.New(s3.Options{Endpoint: server.Endpoint}).Open("s3://" + bucket)
		check(t, err)
		at := folderAt(server.Bucket(bucket))
		at.path = "s3://" + bucket
		at.uploads = true
		at.put = func(name string, content []byte) {
			check(t, objstore.Put(t.Context(), store, name, bytes.NewReader(content)))
		}
		at.proxy = servers.NewProxy(t, hostOf(server.Endpoint))
		storeProxies.Store(bucket, at.proxy)
		return at
	}
}

// storeServer is a running store, in which each run has a folder.
type storeServer struct {
	address string // host:port
	root    string // the location for connectors, which the environment directs to a router
	// The test reaches the same files without a proxy, at directRoot and with these settings.
	directRoot string
	settings   map[string]string
}

func startAzure(t testing.TB) *storeServer {
	endpoint := servers.StartAzure(t, "weir").Endpoint
	routed := servers.Azure{Endpoint: startRouter(t, hostOf(endpoint)) + "/" + servers.AzureAccount}
	setEnviron(t, routed.Environ())
	return &storeServer{hostOf(endpoint), "az://weir", "az://weir", map[string]string{"azure.endpoint": endpoint}}
}

func startGCS(t testing.TB) *storeServer {
	endpoint := servers.StartGCS(t, "weir").Endpoint
	routed := servers.GCS{Endpoint: startRouter(t, hostOf(endpoint))}
	setEnviron(t, routed.Environ())
	return &storeServer{hostOf(endpoint), "gs://weir", "gs://weir", map[string]string{"gs.endpoint": endpoint}}
}

// startHDFS gives the file system two names for WebHDFS. An outage hits only the NameNode.
func startHDFS(t testing.TB) *storeServer {
	server := servers.StartHDFS(t)
	t.Setenv("HADOOP_USER_NAME", "hdfs")
	t.Setenv("HADOOP_CONF_DIR", server.ConfWith(
		"dfs.namenode.rpc-address.routed", server.Address,
		"dfs.namenode.http-address.routed", hostOf(startRouter(t, server.Web))))
	return &storeServer{server.Web, "hdfs://routed", "hdfs://" + server.Address, nil}
}

func openStore(owner *testing.T, startServer func(testing.TB) *storeServer) func(*testing.T, string) place {
	start := shared(owner, startServer)
	return func(t *testing.T, id string) place {
		server := start(t)
		openers, err := stores.Openers(server.settings)
		check(t, err)
		scheme, _, _ := strings.Cut(server.root, ":")
		store, err := openers[scheme](server.directRoot + "/" + id)
		check(t, err)
		proxy := servers.NewProxy(t, server.address)
		storeProxies.Store(id, proxy)
		return place{
			path: server.root + "/" + id, proxy: proxy, uploads: true,
			put: func(name string, content []byte) {
				check(t, objstore.Put(t.Context(), store, name, bytes.NewReader(content)))
			},
			get: func(name string) ([]byte, error) { return objstore.Get(t.Context(), store, name, 1<<20) },
			list: func(target string) (all []listed, _ error) {
				for o, err := range store.List(t.Context(), target+"/") {
					if err != nil {
						return nil, err
					}
					all = append(all, listed{o.Name, fmt.Sprint(o.Size)})
				}
				return all, nil
			},
		}
	}
}

// hostOf returns the host:port of an HTTP URL.
func hostOf(url string) string {
	host, _, _ := strings.Cut(strings.TrimPrefix(url, "http://"), "/")
	return host
}

func setEnviron(t testing.TB, variables []string) {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}
