package advice

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
)

// SetAsideSurplus moves results from the folder dir of a file sink into its hidden subfolder aside. They
// are the files whose names match patterns, and what the files in tails have beyond those lengths.
// It deletes nothing, because Weir can't tell whether their input was replicated.
func SetAsideSurplus(dir, aside string, subfolders bool, patterns []string, tails map[string]int64) Hint {
	steps := []string{exit.Quote("cd", dir), exit.Quote("mkdir", "-p", aside)}
	var tests []string
	for _, p := range patterns {
		tests = append(tests, exit.Quote("-name", p))
	}
	named := `-type f \( ` + strings.Join(tests, " -o ") + ` \)`
	switch {
	case len(patterns) == 0:
	case subfolders:
		const move = `for f; do mkdir -p "$0/${f%/*}" && mv "$f" "$0/$f" || exit; done`
		steps = append(steps, fmt.Sprintf("find . -path './.*' -prune -o %s -exec sh -c %s {} +", named, exit.Quote(move, aside)))
	default:
		const move = `mv "$@" "$0"`
		steps = append(steps, fmt.Sprintf("find . -maxdepth 1 %s -exec sh -c %s {} +", named, exit.Quote(move, aside)))
	}
	if len(tails) > 0 {
		pairs := []string{"set", "--"}
		for _, file := range slices.Sorted(maps.Keys(tails)) {
			pairs = append(pairs, fmt.Sprint(tails[file]), "./"+file)
		}
		// The end is appended, so that a repeated command does not replace it with nothing.
		const cut = `while [ $# -gt 0 ]; do tail -c +$(($1+1)) "$2" >>%s/"${2##*/}.end" && truncate -s "$1" "$2" || exit; shift 2; done`
		steps = append(steps, exit.Quote(pairs...), fmt.Sprintf(cut, exit.Quote(aside)))
	}
	return Hint{
		Loss:    "this also takes out results whose input has not reached the other site, so keep what it moves",
		Purpose: "to move them into the subfolder " + aside + " once their jobs have ended and the job continues from this snapshot",
		Command: "(" + strings.Join(steps, " && ") + ")",
	}
}
