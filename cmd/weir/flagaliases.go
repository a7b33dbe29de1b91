package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// flagAliases maps alternative spellings of flags to Weir's spelling. Many come from Flink, which
// writes long flags with a single dash. Without this table, pflag would parse such a flag as a
// group of short flags.
var flagAliases = map[string]string{
	"-detached":                "--detached",
	"-dcp":                     "--detached",
	"-yd":                      "--detached",
	"-yid":                     "--yarnapplicationId",
	"-parallelism":             "--parallelism",
	"-jobmanager":              "--jobmanager",
	"-restoreMode":             "--restore-mode",
	"-claimMode":               "--restore-mode",
	"-rm":                      "--restore-mode",
	"--restoreMode":            "--restore-mode",
	"--claimMode":              "--restore-mode",
	"--claim-mode":             "--restore-mode",
	"-allowNonRestoredState":   "--allowNonRestoredState",
	"--allow-nonrestored":      "--allowNonRestoredState",
	"--allowNonrestoredState":  "--allowNonRestoredState",
	"--allow-nonrestoredstate": "--allowNonRestoredState",
	"-fromSavepoint":           "--fromSavepoint",
	"--from-savepoint":         "--fromSavepoint",
	"-savepointPath":           "--savepointPath",
	"--savepoint-path":         "--savepointPath",
	"-withSavepoint":           "--withSavepoint",
	"--with-savepoint":         "--withSavepoint",
	"-dispose":                 "--dispose",
	"-type":                    "--type",
	"-drain":                   "--drain",
	"-full":                    "--full",
	"-version":                 "--version",
	"-help":                    "--help",
	"-running":                 "--running",
	"-all":                     "--all",
	"-output":                  "--output",
	"-scheduled":               "--scheduled",
	"-sae":                     "--shutdownOnAttachedExit",
	"-shutdownOnAttachedExit":  "--shutdownOnAttachedExit",
	"-target":                  "--target",
	"-jarfile":                 "--jarfile",
	"-arguments":               "--arguments",
}

// optionalValue lists, for each subcommand, the flags whose value may be omitted, as in `cancel JOB
// -s`. It maps each flag to its long name. In pflag, a flag takes a separate value either always or
// never, so normalizeFlags supplies an empty value if the user omits it.
var optionalValue = map[string]map[string]string{
	"cancel": {"-s": "--withSavepoint", "--withSavepoint": "--withSavepoint"},
	"stop":   {"-p": "--savepointPath", "--savepointPath": "--savepointPath"},
}

// verbOf returns the verb (subcommand) of a command line: the first word that is neither a flag nor
// the value of a global flag.
func verbOf(args []string) string {
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case a == "-m" || a == "-o" || a == "--jobmanager" || a == "--output" || a == "-yid" || a == "--yarnapplicationId":
			i++
		case !strings.HasPrefix(a, "-"):
			return a
		}
	}
	return ""
}

// normalizeFlags rewrites the flag aliases in a command line to Weir's spelling. Arguments after --
// belong to the job program, and are left unchanged, like the values of flags.
func normalizeFlags(args []string) []string {
	out := slices.Clone(args)
	optional := optionalValue[verbOf(args)]
	for i, a := range out {
		if !strings.HasPrefix(a, "-") || i > 0 && strings.HasPrefix(out[i-1], "-") && awaitsValue(out[:i]) {
			continue
		}
		if a == "--" {
			break
		}
		name, value, has := strings.Cut(a, "=")
		// Flink's Python flags, such as -pyfs and --pyModule, all map to one flag.
		if strings.HasPrefix(name, "-py") || strings.HasPrefix(name, "--py") {
			out[i] = "--python"
			continue
		}
		if ours, ok := flagAliases[name]; ok {
			out[i] = ours
			if has {
				out[i] += "=" + value
			}
		}
		if long := optional[out[i]]; long != "" && (i+1 == len(out) || strings.HasPrefix(out[i+1], "-")) {
			out[i] = long + "="
		}
	}
	return out
}

// awaitsValue reports whether the beginning of a command line ends with a flag that needs a value.
func awaitsValue(args []string) bool {
	_, err := parseOnly(args, true)
	_, awaits := errors.AsType[*pflag.ValueRequiredError](err)
	return awaits
}
