package backend

import (
	"context"
	"slices"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

const (
	// verifyPause is the pause that a background verification makes each time it has read verifyPiece
	// bytes. That limits it to about 100 MB a second, so that records which wait for the same disk are
	// hardly delayed.
	verifyPause = 2500 * time.Microsecond
	verifyPiece = 256 << 10
	// maxPauses is the greatest number of pauses that one long pause counts as. On a busy host a pause
	// may last much longer than verifyPause. A pacedReader then counts that pause as several, and
	// skips the next pauses to make up the time. The value corresponds to 100 ms.
	maxPauses = 40
)

// VerifyInBackground starts to verify the digests of the restored runs. It skips a run if all the
// run's files are fetched, because each fetch verifies its own file. If the verification finds
// damage, the method Damaged reports it. Only one list of a worker verifies at a time.
//
// The verification is needed because ordinary reads check only the tail of a file and the blocks
// that they need. Without it, damage in other blocks could stay unnoticed until the older
// checkpoints, which may be intact, have been subsumed.
func (l *List) VerifyInBackground() {
	var restored []*entry
	l.mu.Lock()
	for _, e := range l.mu.entries {
		if e.copy.Load() != nil { // the run has a local copy, which is already verified
			e.unverified = false
		} else if !e.own && (!e.pinned || e.hasLinkedFile()) {
			restored = append(restored, e)
		}
	}
	l.mu.Unlock()
	if len(restored) == 0 {
		return
	}
	l.background.Go(func() {
		select {
		case l.o.Cache.verifying <- struct{}{}:
			defer func() { <-l.o.Cache.verifying }()
		case <-l.life.Done():
			return
		}
		// Verify the newest runs first, because the job can recover from damage in those runs. Older
		// checkpoints do not list them, so the job can still fall back to such a checkpoint.
		for _, e := range slices.Backward(restored) {
			if !l.retry("verify", e, func() error { return e.run.Verify(l.life, pacedOpener(l.opener(e))) }) {
				return
			}
			l.mu.Lock()
			e.unverified = false
			l.mu.Unlock()
		}
	})
}

// hasLinkedFile reports whether the cold tier reads any file of the restored run e through a hard
// link to the store. Such a file needs a separate verification, because only fetched files are
// verified on arrival. One run can have both linked and fetched files: its last file may be small
// enough for a pack, and a file in a pack is always fetched. The caller holds List.mu.
func (e *entry) hasLinkedFile() bool {
	return slices.ContainsFunc(e.cold, func(f *coldFile) bool { return f.fetch == nil })
}

// retryPause is how long List.retry waits before it repeats a read that has failed because of the
// disk or the store.
const retryPause = 10 * time.Second

// retry calls f until it succeeds. The function f reads the restored run e in the background.
// Repeating a failed read is worthwhile because the store may recover, and it does not delay the
// processing of records.
//
// The result is true if f has succeeded, or if the run has left the list. The result is false if
// the list is being closed, or if the run is damaged or missing. List.Damaged then reports such a
// run. The parameter verb names the operation in messages.
func (l *List) retry(verb string, e *entry, f func() error) bool {
	for {
		err := f()
		switch {
		case l.life.Err() != nil, l.noteDamage(verb, []*entry{e}, err):
			return false
		case err == nil, !l.contains([]*entry{e}):
			return true
		}
		l.o.Log.Warn("a restored run of keyed state can't be read; trying again", "run", e.run.ID, "to", verb, "cause", err)
		select {
		case <-time.After(retryPause):
		case <-l.life.Done():
			return false
		}
	}
}

// pacedOpener returns an Opener whose readers limit their rate. Each reader pauses whenever it has
// read verifyPiece bytes.
func pacedOpener(open run.Opener) run.Opener {
	return func(ctx context.Context, name string) (objstore.Reader, error) {
		r, err := open(ctx, name)
		if err != nil {
			return nil, err
		}
		return paced(ctx, r), nil
	}
}

// paced returns a reader of r that pauses while it reads, until ctx ends.
func paced(ctx context.Context, r objstore.Reader) objstore.Reader {
	return &pacedReader{Reader: r, ctx: ctx, after: time.After}
}

type pacedReader struct {
	objstore.Reader
	ctx   context.Context // cancelling it interrupts a pause and fails that read
	after func(time.Duration) <-chan time.Time
	// read is the number of bytes that were read since the last pause. After a pause that lasted too
	// long it is set to a negative value, so that the next pauses are skipped.
	read int
}

// ReadAt implements io.ReaderAt. To limit the read rate, it pauses after every verifyPiece bytes.
//
// If all CPUs are busy, a pause lasts much longer than requested. ReadAt then makes up for the lost
// time by skipping the next pauses. Otherwise the verification would be very slow on a busy host,
// and the coordinator would have to keep older checkpoints for all that time.
func (r *pacedReader) ReadAt(p []byte, off int64) (int, error) {
	if r.read += len(p); r.read >= verifyPiece {
		begin := time.Now()
		select {
		case <-r.after(verifyPause):
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		}
		pauses := min(max(int(time.Since(begin)/verifyPause), 1), maxPauses)
		r.read = (1 - pauses) * verifyPiece
	}
	return r.Reader.ReadAt(p, off)
}
