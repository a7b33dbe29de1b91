package main

import (
	"slices"
	"strings"
)

// flinkTokens maps other spellings of flags to Weir's. Many are Flink's, which has long flags after one dash: a
// flag parser would read them as several short flags.
var flinkTokens = map[string]string{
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

// optionalValue maps flags whose value may be left out to their long names, by verb: `cancel JOB -s`. A flag
// parser supports only flags that always have a value, or never.
var optionalValue = map[string]map[string]string{
	"cancel": {"-s": "--withSavepoint", "--withSavepoint": "--withSavepoint"},
	"stop":   {"-p": "--savepointPath", "--savepointPath": "--savepointPath"},
}

// verbOf returns the first word that is neither a flag of all verbs nor its value.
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

// fromFlink replaces other spellings in a command line. Arguments after -- are the program's, and stay as they
// are.
func fromFlink(args []string) []string {
	out := slices.Clone(args)
	verb := verbOf(args)
	optional := optionalValue[verb]
	for i, a := range out {
		if a == "--" {
			break
		}
		if i > 0 && slices.Contains([]string{"-a", "--arguments"}, out[i-1]) && slices.Contains(programVerbs, verb) {
			continue // an argument of the program
		}
		name, value, has := strings.Cut(a, "=")
		if strings.HasPrefix(name, "-py") || strings.HasPrefix(name, "--py") { // -pyfs, --pyModule, …
			out[i] = "--python"
			continue
		}
		if ours, ok := flinkTokens[name]; ok {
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
