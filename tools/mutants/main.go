package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	tiers := flag.Bool("tiers", false, "run all tests of each mutant")
	through := flag.String("through", "", "a command to run go test through, such as nice")
	flag.Parse()
	survivors, err := run(flag.Args(), *tiers, strings.Fields(*through))
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(2)
	}
	if survivors > 0 {
		os.Exit(1)
	}
}

func run(names []string, tiers bool, through []string) (survivors int, err error) {
	all, err := All()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "weir-mutants")
	if err != nil {
		return 0, fmt.Errorf("make a folder for changed files: %w", err)
	}
	defer os.RemoveAll(dir)
	killed := map[string]int{}
	n := 0
	var errs []error
	for _, m := range all {
		if len(names) > 0 && !slices.Contains(names, m.Name) {
			continue
		}
		n++
		by, err := hunt(dir, m, tiers, through, killed)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("mutant %s: %w", m.Name, err))
			by = "  ERROR"
		case by == "":
			survivors++
			by = "  NOT FOUND"
		}
		fmt.Printf("%-24s%s\n", m.Name, by)
	}
	fmt.Printf("mutants: %d, found %d (T0 %d, T1 %d, T2 %d, T3 %d, T4 %d)\n",
		n, n-survivors-len(errs), killed["T0"], killed["T1"], killed["T2"], killed["T3"], killed["T4"])
	return survivors, errors.Join(errs...)
}

// hunt runs the tests of m up to the first that finds it, or all, and says which did.
func hunt(dir string, m Mutant, tiers bool, through []string, killed map[string]int) (by string, err error) {
	overlay, err := write(dir, m)
	if err != nil {
		return "", err
	}
	for _, t := range m.Tests {
		begin := time.Now()
		found, err := finds(overlay, t, through)
		if err != nil {
			return "", err
		}
		if found == "" {
			continue
		}
		by += fmt.Sprintf("  %s %s (%s, %.0f s)", t.Tier(), strings.TrimPrefix(t.Package, "./"), found, time.Since(begin).Seconds())
		killed[t.Tier()]++
		if !tiers {
			break
		}
	}
	return by, nil
}

// write makes the overlay for m, and returns its path.
func write(dir string, m Mutant) (string, error) {
	source, err := m.Apply(".")
	if err != nil {
		return "", err
	}
	original, err := filepath.Abs(m.File)
	if err != nil {
		return "", err
	}
	changed, overlay := filepath.Join(dir, m.Name+".go"), filepath.Join(dir, m.Name+".json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	if err != nil {
		return "", err
	}
	return overlay, errors.Join(os.WriteFile(changed, source, 0o600), os.WriteFile(overlay, replace, 0o600))
}

var failed = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)

// finds runs the tests with the overlay and returns the name of the first that fails, "" if
// all pass. A mutant that does not compile is an error.
func finds(overlay string, t Test, through []string) (string, error) {
	args := append(slices.Clone(through), "go", "test", "-overlay="+overlay, "-vet=off", "-timeout=4m", "-failfast")
	args = append(args, t.Package)
	if t.Run != "" {
		args = append(args, strings.Fields("-run="+t.Run)...)
	}
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	text := string(out)
	switch {
	case err == nil:
		return "", nil
	case strings.Contains(text, "[build failed]") || strings.Contains(text, "[setup failed]"):
		return "", fmt.Errorf("it does not build:\n%s", text)
	}
	if names := failed.FindAllStringSubmatch(text, -1); len(names) > 0 {
		return names[len(names)-1][1], nil
	}
	if strings.Contains(text, "panic: ") || strings.Contains(text, "fatal error: ") {
		return "a crash", nil
	}
	return "", fmt.Errorf("go test %s: %w\n%s", t.Package, err, text)
}
