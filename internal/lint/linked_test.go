package lint

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
)

// jobLinks are the libraries that every job program links, by what wants them. Each user compiles them
// all before the first job runs: a new one needs a reason.
var jobLinks = map[string][]string{
	"control, and what is persisted": {"google.golang.org/", "golang.org/x/"},
	"keys and digests":               {"github.com/zeebo/xxh3", "github.com/klauspost/cpuid"},
	"runs and the cold tier": {"github.com/cockroachdb/", "github.com/beorn7/perks", "github.com/cespare/xxhash",
		"github.com/getsentry/sentry-go", "github.com/gogo/protobuf", "github.com/golang/snappy", "github.com/klauspost/compress", "github.com/kr/",
		"github.com/minio/minlz", "github.com/munnerz/goautoneg", "github.com/pkg/errors", "github.com/prometheus/", "github.com/rogpeppe/go-internal",
		"go.yaml.in/yaml/v2"},
	"buckets":        {"github.com/aws/"},
	"HDFS, Kerberos": {"github.com/colinmarc/hdfs", "github.com/jcmturner/", "github.com/hashicorp/go-uuid"},
}

// maxPackages is how many packages a job program may link, those of Go included.
const maxPackages = 725

// links returns the packages that a program links as `weir run` builds it.
func links(t *testing.T, program string) []string {
	t.Helper()
	cmd := exec.Command("go", slices.Concat([]string{"list", "-deps"}, buildflags.Args(), []string{program})...)
	cmd.Dir, cmd.Env = repository(t).root, buildflags.Env(cmd.Environ())
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list %s: %v", program, err)
	}
	return strings.Fields(string(out))
}

// within reports whether a package belongs to one of the libraries.
func within(libraries []string, path string) bool {
	return slices.ContainsFunc(libraries, func(l string) bool { return strings.HasPrefix(path, l) })
}

// TestLightJob: a job program links no library that is not needed, and nothing that has the linker keep
// every method there is, as package text/template does.
func TestLightJob(t *testing.T) {
	var chosen []string
	for _, libraries := range jobLinks {
		chosen = append(chosen, libraries...)
	}
	all := links(t, "./examples/quiet")
	for _, path := range all {
		first, _, _ := strings.Cut(path, "/")
		if strings.Contains(first, ".") && !strings.HasPrefix(path, module) && !within(chosen, path) {
			t.Errorf("a job program links %s, which is not in jobLinks", path)
		}
	}
	if slices.Contains(all, "text/template") {
		t.Error("a job program links text/template: it would be a fifth larger")
	}
	if len(all) > maxPackages {
		t.Errorf("a job program links %d packages, and may link %d", len(all), maxPackages)
	}
}

// TestJobsLinkNoFlink checks that the readers of Flink's savepoints are only in the command. A job
// program would link them through any public package that imports them.
func TestJobsLinkNoFlink(t *testing.T) {
	flink := []string{module + "/internal/snapshot/flink/", module + "/internal/snapshot/dynamic", module + "/savepoint/flink"}
	for program, want := range map[string]bool{"./cmd/weir": true, "./examples/quiet": false, "./connectors/...": false, "./weirtest": false} {
		i := slices.IndexFunc(links(t, program), func(path string) bool { return within(flink, path) })
		if got := i >= 0; got != want {
			t.Errorf("%s links one of %s: %t, want %t", program, flink, got, want)
		}
	}
}

// TestJobsLinkNoPostgres checks that a job links pgx only if it imports a connector for PostgreSQL, and
// the source of changes only if it imports that one.
func TestJobsLinkNoPostgres(t *testing.T) {
	const pgx, changes = "github.com/jackc/", module + "/connectors/postgres/cdc"
	for program, want := range map[string][2]bool{
		"./examples/sales": {true, true}, "./connectors/postgres": {true, false},
		".": {}, "./weirtest": {}, "./examples/quiet": {}, "./cmd/weir": {},
		"./connectors/sqltable": {}, "./connectors/mysql": {}, "./connectors/kafka": {}, "./connectors/file": {},
	} {
		all := links(t, program)
		for i, library := range []string{pgx, changes} {
			if got := slices.ContainsFunc(all, func(path string) bool { return strings.HasPrefix(path, library) }); got != want[i] {
				t.Errorf("%s links %s: %t, want %t", program, library, got, want[i])
			}
		}
	}
}

// TestUnwanted: neither the weir command, whose only job is the demo, nor a program that reads files
// links schema registries.
func TestUnwanted(t *testing.T) {
	registries := []string{"github.com/twmb/franz-go", "github.com/twmb/avro", "github.com/bufbuild/"}
	for program, unwanted := range map[string][]string{
		"./cmd/weir":           registries,
		"./examples/wordcount": registries,
	} {
		for _, path := range links(t, program) {
			if within(unwanted, path) {
				t.Errorf("%s links %s", program, path)
			}
		}
	}
}
