package servers

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// runGo runs the go command in dir to build a server that nobody packages, and returns its standard
// output. It uses the toolchain of the tests, so that the compiled standard library is reused, and a
// low priority, so that other tests continue meanwhile.
func runGo(dir string, environ []string, args ...string) (string, error) {
	cmd := exec.Command("nice", append([]string{"-n", "10", "go"}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOTOOLCHAIN="+runtime.Version(), "GOGC=400",
		"GOFLAGS=-trimpath -buildvcs=false -gcflags=all=-dwarf=false")
	cmd.Env = append(cmd.Env, environ...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		text := stderr.String()
		return "", fmt.Errorf("go %s: %w: %s", strings.Join(args, " "), err, text[max(0, len(text)-2000):])
	}
	return strings.TrimSpace(string(out)), nil
}
