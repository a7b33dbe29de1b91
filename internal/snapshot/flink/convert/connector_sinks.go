package convert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// Magic numbers in the states of sinks.
const (
	bucketMagic     = 0x1e764b79
	localFileMagic  = "\x57\x4b\x74\x1e"
	inProgressMagic = "\xb3\xa4\x07\x3d"
	committerMagic  = 0xb91f252c
)

// twoPhaseCommitState is the name of the state of a TwoPhaseCommitSinkFunction.
const twoPhaseCommitState = "state"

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
			detail, err = checkTransactions(ctx, p, s)
		case s.Hidden != nil && s.Name == twoPhaseCommitState: // it may be one, also if -n drops it
			if _, err = p.checkCommitted("transactions, if it is a TwoPhaseCommitSinkFunction,"); err == nil {
				continue
			}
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
		p.hint(advice.AssumeFlinkStopped())
		return "", fmt.Errorf("the sink has %s pending, and the savepoint does not show that flink stop took it: if the job ran on, its later results "+
			"would be doubled, and if it failed, these may be lost; import a savepoint of flink stop", what)
	}
	var hidden []string
	for _, v := range states {
		for _, f := range localFiles(v.data) {
			// At each checkpoint a committer is also told of the file that is being written, to delete
			// its temporary data. That file is the writer's to publish.
			if _, err := os.Stat(f.path); err == nil && !f.inProgress && !p.rehearsal {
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
	return p.nothingPending(), nil
}

// nothingPending returns the detail for a sink that has nothing to commit.
func (p *pair) nothingPending() string {
	if p.c.Ending != checkpoint.Stopped && !p.assumeStopped {
		p.warn("if the Flink job ran on after the savepoint, the program writes its later results again")
	}
	return "nothing is pending"
}

// checkTransactions checks the transactions of a TwoPhaseCommitSinkFunction that wait for their
// commit. The one that is open has no records from before the checkpoint.
func checkTransactions(ctx context.Context, p *pair, s *checkpoint.State) (string, error) {
	pending := false
	err := p.from.Entries(ctx, s, func(e *checkpoint.Entry) error {
		state, decoded := e.Value.(dynamic.Struct)
		if pending = pending || !decoded; decoded {
			const waiting = 1 // after the open transaction
			pending = pending || slices.ContainsFunc(state.Values[waiting].([]any), needsCommit)
		}
		return nil
	})
	switch {
	case err != nil:
		return "", err
	case pending:
		return p.checkCommitted("transactions")
	}
	return p.nothingPending(), nil
}

// needsCommit reports false for the stand-in of a transaction that a FlinkKafkaProducer keeps unless
// it writes exactly once.
func needsCommit(holder any) bool {
	fields, _ := fieldsOf(holder, "TransactionHolder")
	t, _ := fields[0].(dynamic.Struct)
	return t.Names == nil || t.Names.Type != "KafkaTransaction" || len(t.Values) == 0 || t.Values[0] != nil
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
	var hidden []*hiddenFile
	var waiting []versioned
	for _, v := range all {
		if r := javaio.FromBytes(v.data); r.Int32() == bucketMagic {
			file, pending := readBucket(r, v.version)
			if err := r.Err(); err != nil {
				return "", fmt.Errorf("a bucket of the FileSink: %w", err)
			}
			if file != nil && !file.published() {
				hidden = append(hidden, file)
			}
			if pending {
				waiting = append(waiting, v)
			}
		} else if err := p.checkOtherWriter(v); err != nil {
			return "", err
		}
	}
	if len(hidden) > 0 {
		return p.checkInProgress(hidden)
	}
	if len(waiting) > 0 {
		return p.checkCommitted("files", waiting...)
	}
	return "all records are written", nil
}

// checkOtherWriter checks the state of a writer that is not that of a FileSink.
func (p *pair) checkOtherWriter(v versioned) error {
	switch {
	case isKafkaWriter(v), string(v.data) == emptyAsyncWriter:
	case bytes.HasPrefix(v.data, []byte(asyncWriterMagic)):
		return errors.New("the sink has records in its buffer that it has not written: " +
			"restore the Flink job without input, and stop it when the sink has written everything")
	case p.assumeStopped:
		p.warn("the state of the sink %q is unknown, and is dropped: records that it has not written are lost", p.from)
	default: // it may never be empty, so another stop would not help
		p.hint(advice.AssumeFlinkStopped())
		return errors.New("the sink is neither a KafkaSink nor a FileSink, and its state may have records that it has not written")
	}
	return nil
}

// checkInProgress refuses the files that a FileSink was writing. flink stop leaves them hidden, unless
// the rolling policy closes them at each checkpoint.
func (p *pair) checkInProgress(hidden []*hiddenFile) (detail string, err error) {
	if p.rehearsal {
		p.warn("a FileSink does not publish the files that it is writing when it stops: the import will then say how to do that")
		return "files are being written", nil
	}
	var names []string
	var moves [][2]string
	for _, f := range hidden {
		if names = append(names, f.String()); f.complete() {
			moves = append(moves, [2]string{f.path, f.target})
		}
	}
	text := fmt.Sprintf("the FileSink has records in %s that only Flink's restore publishes: %s", counted(len(hidden), "hidden file"), abbreviate(names))
	// The files of a job that may still be running must be left alone.
	if len(moves) == len(hidden) && (p.c.Ending == checkpoint.Stopped || p.assumeStopped) {
		p.hint(advice.PublishFlinkFiles(moves...))
		return "", errors.New(text)
	}
	return "", fmt.Errorf("%s; give the sink OnCheckpointRollingPolicy, restore the Flink job, and import the savepoint of its next stop; "+
		"or, once the job has ended, cut each local file to that length, rename it, and import on a machine that has these files", text)
}

// abbreviate joins the first few names for a message, and counts the rest.
func abbreviate(names []string) string {
	const most = 10
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// The state of an AsyncSinkWriter is its magic number, a count and the buffered requests.
const (
	asyncWriterMagic = "\xff\xff\xff\xff\xff\xff\xff\xff"
	emptyAsyncWriter = asyncWriterMagic + "\x00\x00\x00\x00"
)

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

// hiddenFile is a pending or in-progress file of a FileSink. For a file that is not local, only folder is
// known.
type hiddenFile struct {
	folder       string
	path, target string
	length       int64 // at the checkpoint
	inProgress   bool  // it was being written, and does not wait for a commit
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

// complete reports whether renaming the file publishes exactly the records of the checkpoint. The
// paths come from the savepoint, so they must also be related as Flink makes them.
func (f *hiddenFile) complete() bool {
	info, err := os.Lstat(f.path)
	_, taken := os.Lstat(f.target)
	folder, name := filepath.Split(f.target)
	return filepath.IsAbs(folder) && filepath.Dir(f.path) == filepath.Dir(f.target) && strings.HasPrefix(f.path, folder+"."+name+".inprogress.") &&
		err == nil && info.Mode().IsRegular() && info.Size() == f.length && errors.Is(taken, fs.ErrNotExist)
}

// localFiles returns the hidden files of the local file system that a state names. It searches for
// their magic number, because the wrappers around them differ between releases.
func localFiles(b []byte) (all []hiddenFile) {
	for {
		wrapper, rest, found := bytes.Cut(b, []byte(localFileMagic))
		if b = rest; !found {
			return all
		}
		r := javaio.FromBytes(b)
		length := int64(bits.ReverseBytes64(uint64(r.Int64())))
		n, m := littleInt32(r), littleInt32(r)
		if target, path := r.Take(n), r.Take(m); r.Err() == nil {
			f := hiddenFile{path: string(path), target: string(target), length: length, inProgress: bytes.Contains(wrapper, []byte(inProgressMagic))}
			all, b = append(all, f), b[r.Offset():]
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
