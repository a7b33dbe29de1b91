// Package docs checks the documentation: code on a page is the same as in the source, and links, flags,
// settings and commands exist.
package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/cluster/config"
)

var (
	quote    = regexp.MustCompile("(?s)(?:<!-- ([a-z/_]+\\.go) -->\n)?```go\n(.*?)```")
	link     = regexp.MustCompile(`(?:\]\(|src=")([\w./-]*)(?:#([\w-]+))?[)"]`)
	codeSpan = regexp.MustCompile("`[^`\n]+`")
	heading  = regexp.MustCompile(`(?m)^#+ (.+)$`)
	testName = regexp.MustCompile(`\bTest[A-Z]\w*`)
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
	add("../CHANGELOG.md")
	add("../bench/README.md")
	add("../examples/README.md")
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

// TestQuotes checks that each Go block on a page occurs in the file that the comment above it names,
// where it is compiled and tested. The job in README.md is in example_test.go.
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

// TestLinks checks that relative links and pictures lead to existing files and headings.
func TestLinks(t *testing.T) {
	for page, text := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
			target, anchor := page, m[2]
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link: %v", page, err)
			} else if anchor != "" && !slices.Contains(anchors(read(t, target)), anchor) {
				t.Errorf("%s: link: %s has no heading #%s", page, target, anchor)
			}
		}
	}
}

// anchors returns the anchors that GitHub derives from the headings of a page.
func anchors(text string) (all []string) {
	punctuation := regexp.MustCompile(`[^\w -]`)
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(m[1]), "")
		all = append(all, strings.ReplaceAll(words, " ", "-"))
	}
	return all
}

// TestIndex checks that index.md links to every page.
func TestIndex(t *testing.T) {
	index := read(t, "index.md")
	for page := range pages(t) {
		if page != "index.md" && page != "../README.md" && !strings.Contains(index, "]("+page+")") {
			t.Errorf("index.md has no link to %s", page)
		}
	}
}

// TestEarlierReleases checks that notes on earlier releases stand only in the changelog, so that
// the other pages describe the present one.
func TestEarlierReleases(t *testing.T) {
	// A number that a unit follows, as in "of 0.5 s", is no version.
	note := regexp.MustCompile(`\b(?:Weir|release|version|of|with|[Ss]ince)\s0\.[1-9](?:[.,:;)]|\s\||\s[a-z]{2})` +
		`|(?:earlier|older)\srelease|a\srelease\s(?:that|without)`)
	exempt := []string{
		"../CHANGELOG.md",
		"compatibility.md", // says which versions work together
	}
	for page, text := range pages(t) {
		if m := note.FindString(text); m != "" && !slices.Contains(exempt, page) {
			t.Errorf("%s: move the note with %q to CHANGELOG.md", page, m)
		}
	}
}

// TestCitedTests checks that each test that a page names exists. A command with a stale name in
// -run would pass without testing anything.
func TestCitedTests(t *testing.T) {
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	known := map[string]bool{}
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, "_test.go") {
			for _, m := range declaration.FindAllStringSubmatch(read(t, path), -1) {
				known[m[1]] = true
			}
		}
		return nil // a temporary file of another test may have been deleted
	})
	if err != nil {
		t.Fatal(err)
	}
	for page, text := range pages(t) {
		for _, name := range testName.FindAllString(text, -1) {
			if !known[name] {
				t.Errorf("%s: there is no test %s", page, name)
			}
		}
	}
}

// serverFlags are flags of git, etcd, rabbitmqctl, systemd-run, helm, kubectl and the clouds'
// commands that pages mention.
const serverFlags = "--apply-to --auto-compaction-mode --auto-compaction-retention --bump-revision --mark-compacted --quota-backend-bytes --scope --cert --from-file" +
	" --global --current --namespace --from-literal --set --replicas --ignore-daemonsets --delete-emptydir-data --server-side --force-conflicts --reset-then-reuse-values" +
	" --overwrite --reuse-values --api-versions --cluster-name --service-account --role-arn --member --enable-oidc-issuer --enable-workload-identity"

// TestFlags checks that each flag on a page belongs to a command, a script or an example, or is one
// of serverFlags.
func TestFlags(t *testing.T) {
	known := read(t, "../cmd/weir/testdata/help.txt") + read(t, "../bench/moves.py") + read(t, "../bench/slow.py") + serverFlags
	programs := read(t, "../examples/quiet/main.go") + read(t, "../examples/wordcount/main.go") + read(t, "../examples/sales/main.go") +
		read(t, "../bench/workload.go")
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
		for _, m := range keyName.FindAllStringSubmatch(text, -1) {
			if !known[m[1]] && !strings.HasSuffix(m[1], ".go") && !strings.HasPrefix(page, "../ARCH") {
				t.Errorf("%s: there is no setting %s", page, m[1])
			}
		}
	}
}

// TestVerbs checks that each command on a page exists.
func TestVerbs(t *testing.T) {
	help := read(t, "../cmd/weir/testdata/help.txt")
	command := regexp.MustCompile("(?m)(?:^ {4,}|`)(weir (?:snapshot |cluster |config |yarn )?[a-z][a-z-]+)")
	for page, text := range pages(t) {
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(help, m[1]+" ") {
				t.Errorf("%s: there is no command %s", page, m[1])
			}
		}
	}
}

// TestPageNames checks that a file name means one page.
func TestPageNames(t *testing.T) {
	seen := map[string]string{}
	for page := range pages(t) {
		name := filepath.Base(page)
		if seen[name] != "" && name != "README.md" {
			t.Errorf("%s and %s have the same name", seen[name], page)
		}
		seen[name] = page
	}
}

// TestHold checks that "hold" has only the meaning of the glossary: a cluster holds its jobs.
func TestHold(t *testing.T) {
	allowed := regexp.MustCompile(`\bholds (its jobs|the jobs|them)|held jobs?|-held|\| hold \|`)
	hold := regexp.MustCompile(`(?i).{0,30}\b(holds?|held|holding)\b.{0,30}`)
	texts := pages(t)
	texts["weir --help"] = read(t, "../cmd/weir/testdata/help.txt")
	for page, text := range texts {
		text = codeSpan.ReplaceAllString(text, "")
		text = strings.ReplaceAll(text, "*", "")
		text = allowed.ReplaceAllString(text, "")
		for _, m := range hold.FindAllString(text, -1) {
			t.Errorf("%s: %q: write contain, apply, delay or wait", page, m)
		}
	}
}
