package file

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/weirstream/weir/operator"
)

// Names of files. Unfinished files have a dot before the name:
//
//	{uid}-{first 12 digits of the job's id}-{incarnation}-{subtask}-{number}{suffix}
//
// If the uid begins with a dot, a "_" is put before it. Each incarnation number is used once in the
// life of a job, so each name is too.
//
// NB: later versions find old unfinished files by this format.

// namer makes the names of the files of one writer.
type namer struct {
	owner       string // common prefix of the names of one sink of one job
	incarnation uint64
	subtask     int
	number      int // number of the next file
	suffix      string
}

// jobDigits is how many digits of the job's id are in the names. They separate jobs that share a
// folder and a uid.
const jobDigits = 12

func newNamer(uid, suffix string, rt *operator.Runtime) namer {
	id := cmp.Or(rt.RunID, rt.JobID, "0") // a test harness has neither
	return namer{owner: ownerOf(uid, id), incarnation: rt.Incarnation, subtask: rt.Subtask, suffix: suffix}
}

// ownerOf returns the common prefix of the names of one sink of one job.
func ownerOf(uid, job string) string {
	if strings.HasPrefix(uid, ".") {
		uid = "_" + uid
	}
	return uid + "-" + shortID(job) + "-"
}

// shortID returns what the names have of a job's id.
func shortID(job string) string { return job[:min(len(job), jobDigits)] }

// splitOwner returns the uid and the job in a result of ownerOf.
func splitOwner(owner string) (uid, job string) {
	uid, job, _ = strings.CutLast(strings.TrimSuffix(owner, "-"), "-")
	return uid, job
}

// next returns the name of the next finished file.
func (n *namer) next() string {
	n.number++
	return fmt.Sprintf("%s%d-%d-%d%s", n.owner, n.incarnation, n.subtask, n.number-1, n.suffix)
}

// nameNumbers matches incarnation, subtask and number, and the dot of a suffix.
var nameNumbers = regexp.MustCompile(`-\d+-\d+-\d+(\.|$)`)

// partName returns the name for the first size bytes of the file name: "-{size}" is inserted before
// the suffix. It does not depend on the job or the options of the sink that publishes the part.
//
// NB: other jobs and later versions recognize a published part by this name.
func partName(name string, size int64) string {
	end := len(name)
	if m := nameNumbers.FindStringSubmatchIndex(name); m != nil {
		end = m[2]
	}
	return fmt.Sprintf("%s-%d%s", name[:end], size, name[end:])
}

// leftover reports whether name is the name of an unfinished file from an older incarnation of this
// job and sink.
func (n *namer) leftover(name string) bool {
	rest, ok := strings.CutPrefix(name, "."+n.owner)
	if !ok {
		return false
	}
	rest, ended := strings.CutSuffix(rest, n.suffix)
	parts := strings.Split(rest, "-")
	if len(parts) != 3 || !ended {
		return false
	}
	var numbers [3]uint64
	for i, p := range parts {
		v, err := strconv.ParseUint(p, 10, 64)
		if err != nil || strconv.FormatUint(v, 10) != p {
			return false
		}
		numbers[i] = v
	}
	return numbers[0] < n.incarnation
}

// fileID identifies a file of a sink in any folder. A growing file and its parts have the same id.
type fileID struct {
	series
	serial
}

// series is what the names of one sink of one job have in common.
type series struct{ Owner, Suffix string }

func (s series) compare(t series) int {
	return cmp.Or(strings.Compare(s.Owner, t.Owner), strings.Compare(s.Suffix, t.Suffix))
}

// serial has the numbers in a name.
type serial struct{ Incarnation, Subtask, Number uint64 }

func (s serial) compare(t serial) int {
	return cmp.Or(cmp.Compare(s.Incarnation, t.Incarnation), cmp.Compare(s.Subtask, t.Subtask), cmp.Compare(s.Number, t.Number))
}

// name returns the name of the whole file.
func (a fileID) name() string {
	return fmt.Sprintf("%s%d-%d-%d%s", a.Owner, a.Incarnation, a.Subtask, a.Number, a.Suffix)
}

func (a fileID) compare(b fileID) int {
	return cmp.Or(a.series.compare(b.series), a.serial.compare(b.serial))
}

// finishedNames match the name of a finished file. The second is for the short job ids of test
// harnesses; it may take a number at the end of a uid for the id.
var finishedNames = []*regexp.Regexp{
	regexp.MustCompile(`(?s)^(.+-[0-9a-f]{12}-)(\d+)-(\d+)-(\d+)(-\d+)?(\..*)?$`),
	regexp.MustCompile(`(?s)^(.+?-[^-]+-)(\d+)-(\d+)-(\d+)(-\d+)?(\..*)?$`),
}

// identifyFile returns the id of a finished file, and whether it has a partName. A file with another
// kind of name is a series of its own.
func identifyFile(file string) (id fileID, part bool) {
	name := path.Base(file)
	for _, pattern := range finishedNames {
		m := pattern.FindStringSubmatch(name)
		if m == nil {
			continue
		}
		number := func(digits string) uint64 {
			n, _ := strconv.ParseUint(digits, 10, 64) // no sink writes a number that overflows
			return n
		}
		return fileID{series{m[1], m[6]}, serial{number(m[2]), number(m[3]), number(m[4])}}, m[5] != ""
	}
	return fileID{series: series{Owner: name}}, false
}
