// Package oldtext derives facts from the messages of the releases up to fb66def3, which had no fields
// for them. Shells call it where a message without the field enters, so that cores see only fields.
//
// The patterns are frozen: they describe released programs, and do not follow today's wording. A new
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

// Peer returns the id of the worker to which a data connection has failed, or 0.
func Peer(failure string) uint64 {
	_, rest, _ := strings.Cut(failure, "exchange records with worker ")
	digits, _, _ := strings.Cut(rest, ":")
	id, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return 0
	}
	return id
}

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

var repeatedJob = regexp.MustCompile(`again what job (\S+) published`)

// RepeatedJobs returns the jobs whose results are published again, according to the warnings of a
// submission.
func RepeatedJobs(warnings []string) (ids []string) {
	for _, w := range warnings {
		if m := repeatedJob.FindStringSubmatch(w); m != nil {
			ids = append(ids, m[1])
		}
	}
	return ids
}

// RepublishingSinks returns the uids of the sinks that would publish results twice if an upgrade
// were rolled back. This affects the file sink of release 0.1, which publishes an unfinished file
// again in every job that restores the file. Such a sink is recognized by the field NoSwitch, which
// only plans from release 0.1 set.
func RepublishingSinks(before, next *metapb.Plan) (uids []string) {
	growing := func(op *metapb.Operator) bool { return strings.Contains(op.NoSwitch, "file.RollInterval") }
	for _, op := range next.GetOperators() {
		if growing(op) && slices.ContainsFunc(before.GetOperators(), growing) {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}

// AwaitsSourceCommit reports whether the server of a wait stands for a commit of the sink's source.
func AwaitsSourceCommit(server string) bool { return server == "a commit of its source" }

// AwaitsRowCorrection reports whether the server of a wait stands for the correction of a refused
// row. Only builds between 7a579c82 and the field Wait.Awaits send this text without the field.
func AwaitsRowCorrection(server string) bool { return server == "the correction of a row" }
