package lint

import (
	"slices"
	"strings"
	"testing"
)

const everyone = "*"

// outside lists the external libraries, with the packages that may import them. The longest matching prefix
// counts. Before you use another library, add it here with its reason.
var outside = map[string][]string{
	// One package reads and writes runs, so their format has one owner.
	"github.com/cockroachdb/pebble/v2/sstable":    {"statebackend/run", "bench"},
	"github.com/cockroachdb/pebble/v2/bloom":      {"statebackend/run", "bench"},
	"github.com/cockroachdb/pebble/v2/objstorage": {"statebackend/run"},
	"github.com/cockroachdb/pebble/v2/vfs":        {"statebackend/run", "bench"},
	// Only bench/pebble opens a database, to compare the run list with it.
	"github.com/cockroachdb/pebble/v2": {"bench"},
	// Only one package uses etcd. Its client returns gRPC codes and logs with zap.
	"go.etcd.io/etcd":               {"coordinator/ha/etcdha"},
	"go.uber.org/zap":               {"coordinator/ha/etcdha"},
	"google.golang.org/grpc/codes":  {"internal/cluster/inspect", "coordinator/ha/etcdha", "proto/weirpb", "jobmanager/session", "taskmanager", "taskmanager/worker"},
	"google.golang.org/grpc/status": {"internal/cluster/inspect", "coordinator/ha/etcdha", "proto/weirpb", "jobmanager/session", "taskmanager", "taskmanager/worker"},
	// gRPC is for control messages, never for records. etcdha intercepts the logins of etcd's client.
	"google.golang.org/grpc": {"proto/weirpb", "internal/cluster/inspect", "jobmanager", "jobmanager/session", "taskmanager", "taskmanager/worker", "internal/minicluster", "cmd/weir", "weir", "integration", "bench", "coordinator/ha/etcdha"},

	// External systems: each library is used by its connector.
	"github.com/twmb/franz-go":         {"connectors", "integration"},
	"github.com/go-sql-driver/mysql":   {"connectors"},
	"github.com/jackc/pgx/v5":          {"connectors"},
	"github.com/rabbitmq/amqp091-go":   {"connectors", "integration"},
	"github.com/gorilla/websocket":     {"connectors"}, // etcd uses it, too
	"github.com/twmb/avro":             {"connectors"},
	"github.com/bufbuild/protocompile": {"connectors"}, // schema registries return .proto files as text
	"github.com/jszwec/csvutil":        {"connectors"},
	"github.com/parquet-go/parquet-go": {"connectors", "internal/snapshot/tables", "internal/base/parquetcheck"},
	"github.com/klauspost/compress":    {"connectors", "internal/snapshot/extsort", "internal/snapshot/flink/sst", "internal/base/snappy"},
	"golang.org/x/text":                {"connectors"}, // files in UTF-16 and code pages

	// Object stores: each client is used by its store.
	"github.com/aws/aws-sdk-go-v2": {"statebackend/objstore/s3"},
	"github.com/aws/smithy-go":     {"statebackend/objstore/s3"},
	"github.com/colinmarc/hdfs/v2": {"statebackend/objstore/hdfs"},
	"github.com/jcmturner/gokrb5":  {"statebackend/objstore/hdfs"},

	"cloud.google.com/go":          {"stores/gcs"},
	"google.golang.org/api":        {"stores/gcs"},
	"github.com/googleapis/gax-go": {"stores/gcs"},

	"github.com/golang/snappy": {"statebackend/run", "internal/snapshot/flink/checkpoint", "internal/snapshot/flink/sst"}, // which Pebble uses too

	// RocksDB's files in Flink's snapshots.
	"github.com/cockroachdb/pebble/v2/record": {"internal/snapshot/flink/sst"},
	"github.com/cespare/xxhash/v2":            {"internal/snapshot/flink/sst"},
	"github.com/pierrec/lz4/v4":               {"internal/snapshot/flink/sst"},

	"github.com/Azure/azure-sdk-for-go": {"stores/azure", "integration"},

	"google.golang.org/protobuf": {everyone},
	"github.com/zeebo/xxh3":      {"codec", "statebackend/table", "statebackend/run", "statebackend/backend", "stream", "internal/cluster/poison", "internal/snapshot/flink/sst", "internal/snapshot/tables"}, // the hash of keys, and digests
	"golang.org/x/sync":          {"internal/snapshot"},                                                                                                                                                       // weighted semaphores
	"golang.org/x/sys":           {everyone},                                                                                                                                                                  // locks, process groups, fsync

	"github.com/google/pprof": {"jobmanager/profiles", "jobmanager/rest", "cmd/weir"}, // profiles in the format of Go's tools

	// Command line, configuration and metrics.
	"github.com/spf13/cobra":              {"cmd/weir"},
	"github.com/spf13/pflag":              {"cmd/weir", "weir", "internal/cluster/config"},
	"github.com/vbauerster/mpb/v8":        {"cmd/weir"},
	"golang.org/x/term":                   {"cmd/weir", "weir"},
	"github.com/knadh/koanf":              {"cmd/weir"},
	"github.com/prometheus/client_golang": {"jobmanager/metrics"},
	"github.com/prometheus/client_model":  {"jobmanager/metrics", "jobmanager/rest", "cmd/weir"},
	"github.com/twmb/murmur3":             {"jobmanager/metrics", "internal/snapshot/flink/checkpoint"}, // ids of operators in Flink

	// Packages that only tests import.
	"github.com/cockroachdb/datadriven": {"coordinator/ha/hatest", "integration", "weirtest"},
	"github.com/google/go-cmp":          {"coordinator/ha/hatest", "integration", "weirtest"},
	"pgregory.net/rapid":                {"integration"},
	"go.yaml.in/yaml/v3":                {"integration"}, // reads what helm renders, and refuses duplicate keys
	"go.uber.org/goleak":                {"integration"},
	"github.com/anishathalye/porcupine": {"integration"}, // checks linearizability
	"github.com/chromedp":               {"integration"}, // drives the browser that shows a dashboard
}

// allowed returns the packages that may import path. The longest matching prefix that ends at a slash counts.
func allowed(path string) []string {
	for p := path; ; {
		if importers, ok := outside[p]; ok {
			return importers
		}
		i := strings.LastIndexByte(p, '/')
		if i < 0 {
			return nil
		}
		p = p[:i]
	}
}

func TestOutsideWorld(t *testing.T) {
	for _, p := range repository(t).sorted() {
		if outOfPolicy[p.dir] != "" {
			continue
		}
		for _, imported := range p.imports {
			first, _, _ := strings.Cut(imported, "/")
			if _, ours := own(imported); ours || !strings.Contains(first, ".") {
				continue
			}
			importers := allowed(imported)
			switch {
			case importers == nil:
				t.Errorf("%s imports %s, which is not in the list of internal/lint/outside_test.go", p.dir, imported)
			case importers[0] != everyone && !slices.Contains(importers, node(p.dir)):
				t.Errorf("%s must not import %s: only %s may", p.dir, imported, strings.Join(importers, ", "))
			}
		}
	}
}

func TestLongestPrefix(t *testing.T) {
	for path, want := range map[string]string{
		"github.com/cockroachdb/pebble/v2/sstable/block": "statebackend/run",
		"go.etcd.io/etcd/client/v3/concurrency":          "coordinator/ha/etcdha",
		"google.golang.org/grpc/credentials/insecure":    "proto/weirpb",
		"google.golang.org/protobuf/encoding/protojson":  everyone,
		"google.golang.org/grpc/codes2/not/ours":         "proto/weirpb",
	} {
		if importers := allowed(path); len(importers) == 0 || importers[0] != want {
			t.Errorf("%s: allowed to %v, want %s first", path, importers, want)
		}
	}
	if importers := allowed("example.com/x"); importers != nil {
		t.Errorf("unknown library allowed to %v", importers)
	}
}
