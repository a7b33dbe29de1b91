// Package docs checks the documentation: code on a page is the same as in the source, and links, flags,
// settings and commands exist.
package docs

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/buildflags"
	"github.com/weirstream/weir/internal/config"
)

var (
	quote    = regexp.MustCompile("(?s)(?:<!-- ([a-z/_]+\\.go) -->\n)?```go\n(.*?)```")
	link     = regexp.MustCompile(`\]\(([\w./-]+(?:\.md|/|LICENSE))\)`)
	flagName = regexp.MustCompile(`(?:^|[\s\x60\[|(])--([a-z][a-z-]+)`)
	keyName  = regexp.MustCompile("`(?:-D )?((?:execution|state|restart-strategy|high-availability|jobmanager|jobstore|process|rest|taskmanager|heartbeat|log|parallelism)\\.[a-zA-Z.-]+[a-zA-Z])")
)

// pages returns the text of all pages, by path relative to this folder.
func pages(t *testing.T) map[string]string {
	all := map[string]string{}
	add := func(path string) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all[path] = string(text)
	}
	add("../README.md")
	add("../ARCHITECTURE.md")
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".md") {
			add(path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 8 {
		t.Fatalf("only %d pages found", len(all))
	}
	return all
}

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestQuotes: code on a page is in the file that the comment above it names, where it is compiled and tested.
// The job in README.md is in example_test.go.
func TestQuotes(t *testing.T) {
	for page, text := range pages(t) {
		for _, m := range quote.FindAllStringSubmatch(text, -1) {
			from := m[1]
			if page == "../README.md" {
				from = "docs/example_test.go"
				m[2] = m[2][strings.Index(m[2], "func build("):]
			}
			if from == "" {
				t.Errorf("%s: code without a file name:\n%s", page, m[2])
				continue
			}
			if !strings.Contains(read(t, "../"+from), m[2]) {
				t.Errorf("%s: %s does not contain:\n%s", page, from, m[2])
			}
		}
	}
}

func TestLinks(t *testing.T) {
	for page, text := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(page), m[1])); err != nil {
				t.Errorf("%s: link: %v", page, err)
			}
		}
	}
}

// serverFlags are flags of etcd, rabbitmqctl, systemd-run, helm and kubectl that pages mention.
const serverFlags = "--apply-to --auto-compaction-mode --auto-compaction-retention --bump-revision --mark-compacted --quota-backend-bytes --scope --cert --from-file" +
	" --current --namespace --from-literal --set --replicas --ignore-daemonsets --delete-emptydir-data --server-side --force-conflicts --reset-then-reuse-values"

// TestFlags: each flag on a page belongs to a command, a script, an example, or one of serverFlags.
func TestFlags(t *testing.T) {
	known := read(t, "../cmd/weir/testdata/help.txt") + read(t, "../bench/recovery.py") + serverFlags
	programs := read(t, "../examples/quiet/main.go") + read(t, "../examples/wordcount/main.go") + read(t, "../bench/workload.go")
	for page, text := range pages(t) {
		for _, m := range flagName.FindAllStringSubmatch(text, -1) {
			if m[1] != "plan" && !strings.Contains(known, "--"+m[1]) && !strings.Contains(programs, `"`+m[1]+`"`) {
				t.Errorf("%s: there is no flag --%s", page, m[1])
			}
		}
	}
}

func TestSettings(t *testing.T) {
	known := map[string]bool{}
	for _, o := range config.Options() {
		known[o.Key] = true
	}
	for page, text := range pages(t) {
		if page == "configuration.md" { // generated from the options, with older names
			continue
		}
		for _, m := range keyName.FindAllStringSubmatch(text, -1) {
			if !known[m[1]] && !strings.HasSuffix(m[1], ".go") && !strings.HasPrefix(page, "../ARCH") {
				t.Errorf("%s: there is no setting %s", page, m[1])
			}
		}
	}
}

// TestVerbs: cli.md has all commands of the help.
func TestVerbs(t *testing.T) {
	page := read(t, "cli.md")
	for _, m := range regexp.MustCompile(`(?m)^\$ weir ([a-z ]+) --help$`).FindAllStringSubmatch(read(t, "../cmd/weir/testdata/help.txt"), -1) {
		if !strings.Contains(page, "`weir "+m[1]) {
			t.Errorf("cli.md does not have weir %s", m[1])
		}
	}
}

// TestShippedModule: the commands in first-job.md create a module in which a job builds, with the toolchain of this
// module.
func TestShippedModule(t *testing.T) {
	page := read(t, "first-job.md")
	_, after, _ := strings.Cut(page, "<!-- commands of TestShippedModule -->\n```sh\n")
	commands, _, found := strings.Cut(after, "```")
	if !found {
		t.Fatal("first-job.md does not contain the commands")
	}
	version := regexp.MustCompile(`(?m)^toolchain (\S+)$`).FindStringSubmatch(read(t, "../go.mod"))
	if len(version) != 2 || !strings.Contains(commands, "-toolchain="+version[1]+"\n") {
		t.Errorf("go.mod has toolchain %q, first-job.md another one", version)
	}
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(root, filepath.Join(dir, "weir")); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("bash", "-ec", commands+`
		printf 'package main\n\nimport "github.com/weirstream/weir"\n\nfunc main() { weir.Main(func(*weir.Env) error { return nil }) }\n' >main.go
		go mod tidy
		go build "$@" -o job .`, "bash")
	cmd.Args = append(cmd.Args, buildflags.Args()...) // so that libraries are not compiled again
	cmd.Env = buildflags.Env(os.Environ())
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}
