package file

import (
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// unfinishedName matches the names of a sink's unfinished files, their markers and its probes
// (name.go), and those of objstore.TempName.
var unfinishedName = regexp.MustCompile(`(?s)^\.(.+-[0-9a-f]{12}-\d+-\d+-\d+.*|tmp-[A-Z2-7]{26})$`)

// leftoverKind reports whether a file or folder with this name is a known leftover of a writer. A
// pattern that contains word is about such names.
func leftoverKind(name string, folder bool) (word string, ok bool) {
	switch {
	case folder && name == "_temporary":
		return "temp", true
	case folder && name == surplusFolder:
		return "surplus", true
	case folder:
		return "held", name == ".weir-held" // in a copy of a bucket; stores do not list it
	case name == "_SUCCESS":
		return "SUCCESS", true
	case !strings.HasPrefix(name, "."):
		return "", false
	case strings.HasSuffix(name[1:], ".crc"):
		return "crc", true
	}
	return closedSuffix, unfinishedName.MatchString(name)
}

// asksFor reports whether a part of a pattern matches name on purpose: it spells out the name's first
// character, a dot or an underscore, or contains word.
func asksFor(part, name, word string) bool {
	matched, _ := filepath.Match(shellClasses(part), name) // the listing reports a malformed pattern
	anyFirst := strings.HasPrefix(part, "*") || strings.HasPrefix(part, "?") || strings.HasPrefix(shellClasses(part), "[^")
	return matched && (!anyFirst || word != "" && strings.Contains(part, word))
}

// isLeftover reports whether a file that matches pattern is skipped. rest is its path below the parts
// of the pattern that have no wildcards.
func isLeftover(pattern, rest string) bool {
	if !strings.HasPrefix(rest, ".") && !strings.HasPrefix(rest, "_") && !strings.Contains(rest, "/.") && !strings.Contains(rest, "/_") {
		return false
	}
	parts, names := strings.Split(pattern, "/"), strings.Split(rest, "/")
	for _, name := range names[:len(names)-1] {
		// Any part may ask for a folder, because Hadoop has _temporary below _temporary.
		word, ok := leftoverKind(name, true)
		if ok && !slices.ContainsFunc(parts, func(part string) bool { return asksFor(part, name, word) }) {
			return true
		}
	}
	name := names[len(names)-1]
	word, ok := leftoverKind(name, false)
	return ok && !asksFor(parts[len(parts)-1], name, word)
}

// isHidden reports whether Watch skips a file that matches pattern, because it may be renamed later.
func isHidden(pattern, path string) bool {
	name := filepath.Base(path)
	word, _ := leftoverKind(name, false)
	return name[0] == '.' && !asksFor(pattern[strings.LastIndexByte(pattern, '/')+1:], name, word)
}

// maxLogged is how many leftovers an attempt logs. The folder of a running sink has new ones at each
// checkpoint.
const maxLogged = 20

// leftoverLog has the leftovers that were logged.
type leftoverLog map[string]bool

// add logs the leftovers of a listing.
func (l leftoverLog) add(log *slog.Logger, paths []string) {
	for _, path := range paths {
		if l[path] || len(l) > maxLogged {
			continue
		}
		if l[path] = true; len(l) > maxLogged {
			log.Info("further leftovers are skipped, and not logged")
			continue
		}
		log.Info("file is skipped as the leftover of a writer; to read it, name it in a pattern", "file", path)
	}
}
