package convert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"strings"

	"github.com/weirstream/weir/internal/flink/checkpoint"
	"github.com/weirstream/weir/internal/flink/javaio"
)

// Magic numbers in the states of sinks.
const (
	bucketMagic    = 0x1e764b79
	localFileMagic = "\x57\x4b\x74\x1e"
	committerMagic = 0xb91f252c
)

// checkSink refuses a sink with pending results, which only Flink can publish. Otherwise the sink's
// states are dropped: the program's sink does not need them, and its files and transactions have
// different names than Flink's.
func checkSink(ctx context.Context, p *pair) error {
	for _, s := range p.from.States {
		var detail string
		var err error
		switch {
		case s.Kind != checkpoint.SplitList && s.Kind != checkpoint.UnionList:
			continue
		case s.Name == "writer_raw_states", s.Name == "bucket-states":
			detail, err = checkWriters(ctx, p, s)
		case s.Name == "streaming_committer_raw_states":
			detail, err = checkCommitter(ctx, p, s)
		case s.Name == "remaining_compact_commit_raw_state", s.Name == "remaining_requests_raw_state":
			detail, err = checkCompactor(ctx, p, s)
		case s.Value != nil && strings.Contains(s.Value.Class, ".TwoPhaseCommitSinkFunction$"):
			detail, err = p.checkCommitted("transactions")
		case s.Name == "max-part-counter" && p.flinkState("bucket-states") != nil, strings.HasPrefix(s.Name, "next-transactional-id-hint"):
			detail = "the program's sink has names of its own"
		default:
			continue
		}
		if err != nil {
			return fmt.Errorf("state %q: %w", s.Name, err)
		}
		p.converted(s, "", detail)
	}
	return nil
}

// checkCommitted returns an error unless Flink can be assumed to have committed what is pending in
// the checkpoint. Flink writes _metadata before it commits, so the only evidence of a failed commit
// is a pending local file that still exists.
func (p *pair) checkCommitted(what string, states ...versioned) (detail string, err error) {
	if p.c.Ending != checkpoint.Stopped && !p.assumeStopped {
		return "", fmt.Errorf("the sink has %s pending, and the savepoint does not show that flink stop took it: if the job ran on, its later results "+
			"would be doubled, and if it failed, these may be lost; use flink stop, or pass --assume-stopped if you did", what)
	}
	var hidden []string
	for _, v := range states {
		for _, f := range localFiles(v.data) {
			if _, err := os.Stat(f.path); err == nil {
				hidden = append(hidden, f.String())
			}
		}
	}
	if len(hidden) > 0 {
		return "", fmt.Errorf("the FileSink has not committed %s: %s; restore the Flink job from this savepoint, which commits them, and stop it again",
			counted(len(hidden), "pending file"), abbreviate(hidden))
	}
	if p.assumeStopped {
		return "assumed to be committed", nil
	}
	p.warn("Flink commits the last results of its sinks after it has written the savepoint, so the import is right only if flink stop " +
		"has succeeded; if it has failed, restore the Flink job from this savepoint, and stop it again")
	return "committed by Flink when it stopped", nil
}

// checkCommitter checks the transactions and files that wait for their commit.
func checkCommitter(ctx context.Context, p *pair, s *checkpoint.State) (string, error) {
	all, err := versionedEntries(ctx, p, s)
	if err != nil {
		return "", err
	}
	pending := 0
	for _, v := range all {
		n, err := countCommits(v)
		if err != nil { // an unknown layout: assume that something is pending
			return p.checkCommitted("transactions or files", all...)
		}
		pending += n
	}
	if pending > 0 {
		return p.checkCommitted(counted(pending, "commit")+" of transactions or files", all...)
	}
	if p.c.Ending != checkpoint.Stopped && !p.assumeStopped {
		p.warn("if the Flink job ran on after the savepoint, the program writes its later results again")
	}
	return "nothing is pending", nil
}

// countCommits returns the number of requests in nested lists of checkpoints and subtasks.
func countCommits(v versioned) (n int, err error) {
	r := javaio.FromBytes(v.data)
	if v.version != 2 || uint32(r.Int32()) != committerMagic {
		r.Unsupported("this committer")
	}
	each := func(r *javaio.Reader, f func(element *javaio.Reader, version int32)) {
		version := r.Int32()
		for left := r.Count(); left > 0 && r.Err() == nil; left-- {
			element := javaio.FromBytes(r.Blob())
			if version < 0 || version > 2 {
				element.Unsupported("version %d", version)
			}
			f(element, version)
			r.Fail(element.Err())
		}
	}
	each(r, func(r *javaio.Reader, version int32) {
		if r.Int64(); version > 0 { // the checkpoint
			r.Int32() // the number of subtasks
		}
		each(r, func(r *javaio.Reader, version int32) {
			if version > 0 {
				r.Int32() // the subtask
			}
			each(r, func(*javaio.Reader, int32) { n++ })
		})
	})
	return n, r.End()
}

// checkCompactor refuses files that wait for their compaction, because they are still hidden.
func checkCompactor(ctx context.Context, p *pair, s *checkpoint.State) (string, error) {
	all, err := versionedEntries(ctx, p, s)
	for _, v := range all {
		if bytes.Contains(v.data, []byte("/.")) { // on every file system, the state contains the file's hidden path
			return "", errors.New("the FileSink has files that wait for their compaction, and only Flink can publish them: " +
				"restore the Flink job with disableCompact, and stop it again after two checkpoints")
		}
	}
	return "no file waits for its compaction", err
}

// checkWriters refuses the writers of a sink if they have records that are not published.
func checkWriters(ctx context.Context, p *pair, s *checkpoint.State) (string, error) {
	all, err := versionedEntries(ctx, p, s)
	if err != nil {
		return "", err
	}
	var hidden []string
	var waiting []versioned
	for _, v := range all {
		if r := javaio.FromBytes(v.data); r.Int32() == bucketMagic {
			file, pending := readBucket(r, v.version)
			if err := r.Err(); err != nil {
				return "", fmt.Errorf("a bucket of the FileSink: %w", err)
			}
			if file != nil && !file.published() {
				hidden = append(hidden, file.String())
			}
			if pending {
				waiting = append(waiting, v)
			}
		} else if !isKafkaWriter(v) && string(v.data) != emptyAsyncWriter {
			return "", errors.New("the sink is neither a KafkaSink nor a FileSink, and its state may have records that it has not written: " +
				"restore the Flink job without input, and stop it when the sink has written everything")
		}
	}
	if len(hidden) > 0 {
		return "", fmt.Errorf("the FileSink has records in %s that only Flink's restore publishes: %s; restore the Flink job with "+
			"OnCheckpointRollingPolicy and stop it again, or cut each local file to that length and rename it", counted(len(hidden), "hidden file"), abbreviate(hidden))
	}
	if len(waiting) > 0 {
		return p.checkCommitted("files", waiting...)
	}
	return "all records are written", nil
}

// abbreviate joins the first few names for a message, and counts the rest.
func abbreviate(names []string) string {
	const most = 10
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// emptyAsyncWriter is the state of an AsyncSinkWriter without buffered requests.
const emptyAsyncWriter = "\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00"

// isKafkaWriter reports whether v is the state of KafkaSink's writer. That state holds the prefix
// of the transactional ids and, from version 2, a copy of the committer's transactions.
func isKafkaWriter(v versioned) bool {
	r := javaio.FromBytes(v.data)
	if r.UTF(); v.version == 2 {
		r.Take(3 * 4)
		for n := r.Count(); n > 0 && r.Err() == nil; n-- {
			r.UTF()
			r.Int64()
		}
	}
	return (v.version == 1 || v.version == 2) && r.End() == nil
}

// hiddenFile is an in-progress file of a FileSink. For a file that is not local, only folder is
// known.
type hiddenFile struct {
	folder       string
	path, target string
	length       int64 // at the checkpoint
}

func (f *hiddenFile) String() string {
	if f.path == "" {
		return fmt.Sprintf("one in %.300q", f.folder)
	}
	return fmt.Sprintf("%.300q (%d bytes, to become %.300q)", f.path, f.length, f.target)
}

// published reports whether the user has already truncated and renamed the file, as Flink's restore
// would.
func (f *hiddenFile) published() bool {
	info, err := os.Stat(f.target)
	_, gone := os.Stat(f.path)
	return f.path != "" && err == nil && info.Size() == f.length && errors.Is(gone, fs.ErrNotExist)
}

// localFiles returns the hidden files of the local file system that a state names. It searches for
// their magic number, because the wrappers around them differ between releases.
func localFiles(b []byte) (all []hiddenFile) {
	for {
		var found bool
		if _, b, found = bytes.Cut(b, []byte(localFileMagic)); !found {
			return all
		}
		r := javaio.FromBytes(b)
		length := int64(bits.ReverseBytes64(uint64(r.Int64())))
		n, m := littleInt32(r), littleInt32(r)
		if target, path := r.Take(n), r.Take(m); r.Err() == nil {
			all, b = append(all, hiddenFile{path: string(path), target: string(target), length: length}), b[r.Offset():]
		}
	}
}

// readBucket reads the state of a bucket after its magic number. It returns the file that is being
// written, if any, and whether others wait for their commit.
func readBucket(r *javaio.Reader, version int32) (file *hiddenFile, pending bool) {
	if version < 1 || version > 3 {
		r.Unsupported("version %d", version)
	}
	readVersioned(r) // the id
	folder := r.UTF()
	if r.Int64(); r.Bool() { // the time of the file's creation
		file = &hiddenFile{folder: folder}
		if local := localFiles(readVersioned(r).data); len(local) > 0 {
			file = &local[0]
		}
	}
	if version < 3 { // StreamingFileSink, which has no committer
		r.Int32()
		return file, r.Count() > 0
	}
	r.Fail(r.End())
	return file, false
}
