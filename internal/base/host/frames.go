package host

import "strings"

// standard are the first elements of the import paths of Go's standard library.
var standard = map[string]bool{}

func init() {
	for _, name := range strings.Fields(`archive bufio bytes cmp compress container context crypto database debug embed encoding errors
		expvar flag fmt go hash html image index internal io iter log maps math mime net os path plugin reflect regexp runtime slices
		sort strconv strings structs sync syscall testing text time unicode unique unsafe uuid vendor weak`) {
		standard[name] = true
	}
}

// IsUserFunction reports whether a function belongs neither to Go nor to Weir. Weir's tests, examples and benchmarks count as programs of
// users.
func IsUserFunction(function, file string) bool {
	first := function
	if i := strings.IndexAny(function, "./"); i >= 0 {
		first = function[:i]
	}
	if first == "" || standard[first] || first == "panic" {
		return false
	}
	rest, ok := strings.CutPrefix(function, "github.com/weirstream/weir")
	if !ok || strings.HasSuffix(file, "_test.go") {
		return true
	}
	return strings.HasPrefix(rest, "/examples/") || strings.HasPrefix(rest, "/bench")
}
