// Package oldtext derives facts from the failures that the releases up to 0.4 have stored without
// fields for them, and from the last output of a crashed process. Shells call it where such a text
// enters, so that cores see only fields.
//
// The patterns are frozen: they describe stored texts, and do not follow today's wording. A new
// fact gets a field, and no pattern.
package oldtext

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weirstream/weir/proto/metapb"
)

// Operator returns the uid of the operator that has failed, or "".
func Operator(failure string) string {
	if source := quotedAfter("enumerator of ", failure); source != "" {
		return source + "#splits"
	}
	return quotedAfter("operator ", failure)
}

// quotedAfter returns the quoted string that follows prefix at the beginning of text, or "".
func quotedAfter(prefix, text string) string {
	rest, ok := strings.CutPrefix(text, prefix)
	if !ok {
		return ""
	}
	quoted, _ := strconv.QuotedPrefix(rest) // both return "" with an error
	s, _ := strconv.Unquote(quoted)
	return s
}

var (
	damage     = regexp.MustCompile(`run \S+, file |damaged|corrupt|object not found|no such file`)
	runAndFile = regexp.MustCompile(`\brun ([^\s,:]+)(?:, file ([^\s,:]+)|:)`)
	object     = regexp.MustCompile(`\b(?:shared/|taskowned/|inflight-)[^\s,:;"()]+`)
	checkpoint = regexp.MustCompile(`[0-9a-f]{32}/chk-[0-9]+`)
)

// Suspects returns the runs and files that a failure names, or nil if it is not about damage.
func Suspects(failure string) *metapb.Suspects {
	if !damage.MatchString(failure) {
		return nil
	}
	var runs, files []string
	for _, m := range runAndFile.FindAllStringSubmatch(failure, -1) {
		runs = append(runs, m[1])
		if m[2] != "" {
			files = append(files, path.Base(m[2]))
		}
	}
	for _, name := range object.FindAllString(failure, -1) {
		files = append(files, path.Base(name))
	}
	if strings.Contains(failure, "_metadata") {
		for _, folder := range checkpoint.FindAllString(failure, -1) {
			files = append(files, folder+"/_metadata")
		}
	}
	if runs == nil && files == nil {
		return nil
	}
	slices.Sort(runs)
	slices.Sort(files)
	return &metapb.Suspects{Runs: slices.Compact(runs), Files: slices.Compact(files)}
}

// Disk reports whether a failure is about a file below dir, and whether that has found no space. It
// matches only the errors of package os, so it also serves for the last output of a crashed process.
func Disk(failure, dir string) (failed, full bool) {
	dir = filepath.Clean(dir) + string(filepath.Separator)
	if !strings.Contains(failure, dir) {
		return false, false
	}
	noSpace := syscall.ENOSPC.Error() + `|` + syscall.EDQUOT.Error()
	pattern := `(^|\s)` + regexp.QuoteMeta(dir) + `[^:\n]*(: \w+)?: (` + noSpace + `)`
	return true, regexp.MustCompile(pattern).MatchString(failure)
}

var notSkipped = regexp.MustCompile(`(no record is|the record is not) skipped automatically: .*`)

// NotSkipped returns the sentence of a failure that says why its record is not skipped
// automatically, or "".
func NotSkipped(failure string) string { return notSkipped.FindString(failure) }
