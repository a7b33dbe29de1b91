package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// A damage records that at least one of its runs is damaged or missing. The field err is the error
// of the read or the upload that has revealed the damage.
type damage struct {
	err  error
	runs []*entry
}

func isDamage(err error) bool {
	return errors.Is(err, run.ErrCorrupt) || errors.Is(err, run.ErrFormat) || errors.Is(err, objstore.ErrNotFound) ||
		errors.Is(err, objstore.ErrNotSynced)
}

// runError wraps an error of reading or copying the run e. If the error indicates damage, the
// result names the run as suspect, so that the coordinator verifies its files.
func runError(e *entry, err error) error {
	if isDamage(err) || errors.Is(err, fs.ErrNotExist) {
		err = statebackend.Suspect(e.run.ID, "", err)
	}
	return fmt.Errorf("run %s: %w", e.run.ID, err)
}

// noteDamage examines err, the result of reading the given runs. If err means that one of them is
// damaged, noteDamage records the damage and returns true. If all these runs have left the list, it
// records nothing and returns false, because their files may have been deleted on purpose. The
// parameter verb names the failed operation in the error message.
func (l *List) noteDamage(verb string, runs []*entry, err error) bool {
	if !isDamage(err) {
		return false
	}
	d := &damage{fmt.Errorf("%s runs of keyed state: %w", verb, err), slices.Clone(runs)}
	l.mu.Lock()
	listed := l.hasAny(runs)
	first := listed && l.damaged.CompareAndSwap(nil, d)
	l.mu.Unlock()
	if first {
		l.o.Log.Error("a run of keyed state is damaged; no further checkpoint will list it", "error", d.err)
		if l.o.OnDamage != nil {
			l.o.OnDamage(d.err)
		}
	}
	return listed
}

// hasAny reports whether one of runs is in the list. The caller holds mu.
func (l *List) hasAny(runs []*entry) bool {
	return slices.ContainsFunc(runs, func(e *entry) bool { return slices.Contains(l.mu.entries, e) })
}

// Damaged returns the damage that a merge or a background read has found in the list, or nil.
func (l *List) Damaged() error {
	if d := l.damaged.Load(); d != nil {
		return d.err
	}
	return nil
}

// markUnverified sets entry.unverified for the runs that earlier attempts of this job have written.
// A restore calls it if the restore does not read the entries of those runs. While an ack lists an
// unverified run, the coordinator keeps older checkpoints to fall back to. Runs that come from the
// snapshot of another job are not marked, because no older checkpoint of this job could replace
// them.
func (l *List) markUnverified() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.mu.entries {
		e.unverified = e.base == ""
	}
}

// findDamageTimeout limits how long FindDamage may delay the restart of a failed attempt. The
// timeout is ample for reading one file of a run, because such a file has at most 36 MiB.
const findDamageTimeout = 30 * time.Second

// FindDamage checks whether err, with which the attempt has failed, was caused by a restored file
// that is damaged in the checkpoint storage. If so, it returns that file. FindDamage reads the file
// in the storage to confirm the damage. The attempt may have read only a local copy, and a damaged
// local copy is no reason to fall back to an older checkpoint.
//
// The runs that this attempt has written are not checked. The next attempt restores those runs, and
// finds any damage in them then.
func (b *Backend) FindDamage(ctx context.Context, err error) (d statebackend.Damage, found bool) {
	ctx, cancel := context.WithTimeout(ctx, findDamageTimeout)
	defer cancel()
	corrupt, named := errors.AsType[*run.CorruptError](err)
	if !named && !errors.Is(err, objstore.ErrNotFound) {
		return d, false
	}
	l := b.list
	for _, e := range slices.Backward(l.copyEntries()) {
		if e.own || named && e.run.ID != corrupt.Run {
			continue
		}
		// Normally only the file that the error names is checked. But the error may name a local copy,
		// whose name matches no file in the checkpoint storage. Then all files of the run are checked.
		isNamed := func(f run.File) bool { return named && f.Name == corrupt.File }
		anyFile := !slices.ContainsFunc(e.run.Files, isNamed)
		for n, f := range e.run.Files {
			var err error
			switch {
			case !named:
				err = e.run.CheckTail(ctx, n, l.opener(e))
			case anyFile || isNamed(f):
				err = e.run.CopyFile(ctx, n, l.opener(e), io.Discard)
			}
			if isDamage(err) && l.contains([]*entry{e}) {
				return statebackend.Damage{Run: e.run.ID, File: f.Name}, true
			}
		}
	}
	return d, false
}
