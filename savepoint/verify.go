package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// Problem is an error in one file of a snapshot.
type Problem struct {
	Operator string // uid
	Subtask  int
	Run      string
	File     string // object name, "inline", or "" if the error is not in a single file
	Err      error
}

// Error returns the problem in one line.
func (p *Problem) Error() string { return (*snapshot.Problem)(p).Error() }

// Unwrap makes errors.Is(err, ErrDamaged) true for missing and changed data. Other errors
// come from reading the disk.
func (p *Problem) Unwrap() []error { return (*snapshot.Problem)(p).Unwrap() }

// withProblem is an error of package snapshot in which errors.As finds a *Problem.
type withProblem struct {
	err     error
	problem *Problem
}

// Error returns the text of the original error.
func (w withProblem) Error() string { return w.err.Error() }

// Unwrap returns the problem and the original error.
func (w withProblem) Unwrap() []error { return []error{w.problem, w.err} }

// exposeProblem makes the problem that err wraps, if any, available as a *Problem.
func exposeProblem(err error) error {
	if p, ok := errors.AsType[*snapshot.Problem](err); ok {
		return withProblem{err, (*Problem)(p)}
	}
	return err
}

// Verified is the result of Verify.
type Verified struct {
	Location string // folder of the snapshot
	Files    int    // run files that were read, each counted once; an inline run counts as one
	Bytes    int64
	Problems []*Problem // in the order of operators and subtasks
}

// Err returns all problems as one error, nil if the snapshot is intact.
func (v Verified) Err() error {
	errs := make([]error, len(v.Problems))
	for i, p := range v.Problems {
		errs[i] = p
	}
	return errors.Join(errs...)
}

// Verify reads every byte of the snapshot at path, and compares the size, digests and
// identity of each file with _metadata. If the files are intact, it also checks that each entry
// is in the key group of its key. It returns an error if the snapshot can't be read at all.
// Errors in single files and misplaced entries are in Problems.
func Verify(ctx context.Context, path string) (Verified, error) {
	s, err := Open(ctx, path)
	if err != nil {
		return Verified{}, err
	}
	v, err := s.Verify(ctx)
	return v, errors.Join(err, s.Close())
}

// VerifyBeside is Verify next to running jobs: on Linux its threads have low priority, so that jobs on the
// same host keep their speed. It calls see as Progress describes; see may be nil.
func VerifyBeside(ctx context.Context, path string, see func(done, all uint64)) (Verified, error) {
	s, err := Open(ctx, path)
	if err != nil {
		return Verified{}, err
	}
	s.raw.ReportProgress(see)
	v, err := s.verify(ctx, snapshot.LowPriority)
	if err == nil {
		s.raw.FinishProgress()
	}
	return v, errors.Join(err, s.Close())
}

// CheckFiles returns an error if a file that a restore needs is missing or has the wrong size. The
// error wraps a *Problem for the first such file. Unlike Verify it reads no content: it lists each
// folder once.
func (s *Snapshot) CheckFiles(ctx context.Context) error {
	l := listings{s: s, folders: map[[2]string]map[string]int64{}}
	for _, c := range s.checks() {
		for _, f := range c.run.Files {
			c.problem.File = f.Name
			if err := l.check(ctx, c.problem, c.run.BasePath, cmp.Or(f.PackSize, f.Size), false); err != nil {
				return err
			}
		}
	}
	for _, p := range snapshot.ChannelParts(s.raw.Meta) {
		if p.State.File == "" {
			continue
		}
		if err := l.check(ctx, Problem(p.At), "", p.State.Offset+p.State.Size, true); err != nil {
			return err
		}
	}
	for _, p := range snapshot.OwnedParts(s.raw.Meta, s.raw.Meta.SelfContained) {
		if err := l.check(ctx, Problem(p.At), p.File.BasePath, p.File.Size, false); err != nil && (p.Must || !errors.Is(err, objstore.ErrNotFound)) {
			return err
		}
	}
	return nil
}

// listings caches the sizes of the files in the folders of a snapshot.
type listings struct {
	s       *Snapshot
	folders map[[2]string]map[string]int64 // by base path and prefix, then by name
}

// check returns an error unless the file at.File below base has want bytes, or more if orMore is
// set.
func (l listings) check(ctx context.Context, at Problem, base string, want uint64, orMore bool) error {
	size, err := l.size(ctx, cmp.Or(base, l.s.Base()), at.File)
	if got := uint64(size); err == nil && (got < want || got > want && !orMore) {
		err = &run.CorruptError{Run: at.Run, File: at.File, Offset: -1, What: "size in bytes", Want: fmt.Sprint(want), Got: fmt.Sprint(got)}
	}
	if at.Err = err; err != nil {
		return fmt.Errorf("snapshot %s: %w; restore the file from a backup, or use another snapshot", l.s.raw.Folder, &at)
	}
	return nil
}

func (l listings) size(ctx context.Context, base, name string) (int64, error) {
	store, err := l.s.raw.Store(base)
	if err != nil {
		return 0, err
	}
	prefix, _ := path.Split(name)
	sizes := l.folders[[2]string{base, prefix}]
	if sizes == nil {
		sizes = map[string]int64{}
		l.folders[[2]string{base, prefix}] = sizes
		for o, err := range store.List(ctx, prefix) {
			if err == nil {
				sizes[o.Name] = o.Size
			}
		}
	}
	if size, ok := sizes[name]; ok {
		return size, nil
	}
	// A listing omits symbolic links, and a store may allow reading but not listing.
	r, err := store.Open(ctx, name)
	if err != nil {
		return 0, err
	}
	size := r.Size()
	return size, r.Close()
}

// check is a run to verify.
type check struct {
	problem Problem
	run     *metapb.Run
}

// Verify is the function Verify for an open snapshot.
func (s *Snapshot) Verify(ctx context.Context) (Verified, error) {
	return s.verify(ctx, func(f func(i int) error) func(i int) error { return f })
}

// verify reads the files in functions that have passed through with, which decides their priority.
func (s *Snapshot) verify(ctx context.Context, with func(func(i int) error) func(i int) error) (Verified, error) {
	checks := s.checks()
	found := make([][]*Problem, len(checks))
	err := snapshot.Parallel(ctx, len(checks), with(func(i int) error {
		found[i] = s.verifyRun(ctx, checks[i])
		return context.Cause(ctx)
	}))
	// The digest of _metadata, which Open has checked, covers the operator state.
	v := Verified{Location: s.raw.Folder, Bytes: int64(metapb.OperatorStateBytes(s.raw.Meta.Operators...))}
	for i, c := range checks {
		v.Files += max(1, len(c.run.Files))
		v.Bytes += int64(c.run.Bytes)
		v.Problems = append(v.Problems, found[i]...)
	}
	if err == nil {
		err = snapshot.Parallel(ctx, 1, with(func(int) error {
			s.verifyOthers(ctx, &v)
			return context.Cause(ctx)
		}))
	}
	if err == nil && len(v.Problems) == 0 {
		v.Problems, err = s.verifyGroups(ctx, with)
	}
	if err != nil {
		return Verified{}, fmt.Errorf("verify snapshot %s: %w", s.raw.Folder, err)
	}
	return v, nil
}

// verifyGroups returns a problem for each subtask that has entries in a wrong key group.
func (s *Snapshot) verifyGroups(ctx context.Context, with func(func(i int) error) func(i int) error) (all []*Problem, _ error) {
	for _, op := range s.raw.Operators() {
		found := make([]*Problem, len(op.Subtasks))
		if err := snapshot.Parallel(ctx, len(found), with(func(i int) error {
			found[i] = (*Problem)(op.CheckGroups(ctx, i))
			return context.Cause(ctx)
		})); err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(found, func(p *Problem) bool { return p == nil })...)
	}
	return all, nil
}

// verifyOthers verifies the records in flight and the task-owned files.
func (s *Snapshot) verifyOthers(ctx context.Context, v *Verified) {
	for _, p := range snapshot.ChannelParts(s.raw.Meta) {
		if p.State.File != "" {
			v.Files++
			v.Bytes += int64(p.State.Size)
		}
		if p.At.Err = p.Verify(ctx, s.raw.Opener("")); p.At.Err != nil {
			v.Problems = append(v.Problems, (*Problem)(&p.At))
		}
	}
	for _, p := range snapshot.OwnedParts(s.raw.Meta, s.raw.Meta.SelfContained) {
		there, bad := p.Verify(ctx, s.raw.Opener(p.File.BasePath))
		if there {
			v.Files++
			v.Bytes += int64(p.File.Size)
		}
		if p.At.Err = bad; bad != nil {
			v.Problems = append(v.Problems, (*Problem)(&p.At))
		}
	}
}

// checks returns the runs of the snapshot in order, each once.
func (s *Snapshot) checks() []check {
	var all []check
	seen := map[string]*metapb.Run{}
	for _, op := range s.raw.Meta.Operators {
		for _, sub := range op.Subtasks {
			for _, r := range sub.Runs {
				at := r.BasePath + "\x00" + r.Id
				if first := seen[at]; first != nil && sameFiles(first, r) {
					continue
				}
				seen[at] = r
				all = append(all, check{problem: Problem{Operator: op.Uid, Subtask: int(sub.Index), Run: r.Id}, run: r})
			}
		}
	}
	return all
}

// sameFiles reports whether two listings of a run have the same files. Their clips may
// differ.
func sameFiles(a, b *metapb.Run) bool {
	if len(a.Files) != len(b.Files) || string(a.InlineDigest) != string(b.InlineDigest) {
		return false
	}
	for i := range a.Files {
		if a.Files[i].Name != b.Files[i].Name || a.Files[i].Offset != b.Files[i].Offset || string(a.Files[i].Digest) != string(b.Files[i].Digest) {
			return false
		}
	}
	return true
}

func (s *Snapshot) verifyRun(ctx context.Context, c check) (problems []*Problem) {
	problem := func(file string, err error) {
		p := c.problem
		p.File, p.Err = file, err
		problems = append(problems, &p)
	}
	list, err := run.FromProto([]*metapb.Run{c.run})
	if err != nil {
		problem("", err)
		return problems
	}
	r := list[0]
	if r.Inline != nil {
		if err := r.Verify(ctx, nil); err != nil {
			problem("inline", err)
		} else if err := r.Check(ctx, nil); err != nil {
			problem("inline", err)
		}
		return problems
	}
	for i := range r.Files {
		one := r
		one.Files = r.Files[i : i+1]
		err := one.Verify(ctx, s.raw.Opener(c.run.BasePath))
		if err == nil {
			err = r.CheckFile(ctx, i, s.raw.Opener(c.run.BasePath))
		}
		if err != nil {
			problem(r.Files[i].Name, err)
		}
	}
	return problems
}
