package lint

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// layerRow matches a row of the table "Layers" in ARCHITECTURE.md: its number and its folders.
var layerRow = regexp.MustCompile(`(?m)^\| (\d+) \| (.+?) \|`)

// part is a folder in the table of layers. Folders that the table joins with "and" are one part.
type part struct {
	name  string
	layer int
}

// layers maps folders to their parts. The folder of the root package is ".".
type layers map[string]part

func parseLayers(architecture string) layers {
	_, section, _ := strings.Cut(architecture, "\n## Layers\n")
	section, _, _ = strings.Cut(section, "\n## ")
	all := layers{}
	for _, row := range layerRow.FindAllStringSubmatch(section, -1) {
		layer, _ := strconv.Atoi(row[1]) // the pattern allows only digits
		for name := range strings.SplitSeq(row[2], ", ") {
			for _, span := range codeSpan.FindAllStringSubmatch(name, -1) {
				all[span[1]] = part{name, layer}
			}
		}
	}
	return all
}

// partOf returns the part with the longest folder that contains dir. The root package contains no
// other package, so that a new folder needs a place in the table.
func (l layers) partOf(dir string) (part, bool) {
	for {
		p, ok := l[dir]
		if dir = path.Dir(dir); ok || dir == "." {
			return p, ok
		}
	}
}

// mayImport reports whether the package in from may import the package in to.
func (l layers) mayImport(from, to string) bool {
	importer, _ := l.partOf(from)
	imported, known := l.partOf(to)
	return known && (imported == importer || imported.layer < importer.layer)
}

// TestLayers checks that imports between folders run in one direction, as ARCHITECTURE.md shows
// them. TestImports has the finer rules for single packages.
func TestLayers(t *testing.T) {
	r := repository(t)
	architecture, err := os.ReadFile(filepath.Join(r.root, "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	l := parseLayers(string(architecture))
	for _, p := range r.sorted() {
		if _, ok := l.partOf(p.dir); !ok {
			t.Errorf("package %s is in no layer: move it into a folder of the table in ARCHITECTURE.md, or add its folder there", p.dir)
			continue
		}
		for _, imported := range p.imports {
			if dir, ours := own(imported); ours && !l.mayImport(p.dir, dir) {
				t.Errorf("%s must not import %s, which is not in a lower layer of ARCHITECTURE.md", p.dir, dir)
			}
		}
	}
}

func TestParseLayers(t *testing.T) {
	l := parseLayers("\n## Layers\n| 3 | `.` | |\n| 2 | `a` and `b`, `c` | `x` |\n| 1 | `a/low` | |\n\n## Other\n| 1 | `x` | |\n")
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{".", "a/x", true}, {"a/x", ".", false},
		{"a", "b/x", true}, {"b", "a", true}, {"a", "c", false}, {"c", "a", false},
		{"c", "a/low/x", true}, {"a/low", "a", false},
		{".", "x", false},
	} {
		if got := l.mayImport(c.from, c.to); got != c.want {
			t.Errorf("%s may import %s: %v, want %v", c.from, c.to, got, c.want)
		}
	}
}
