package rest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/entries"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/savepoint"
)

// These limit what a request for entries costs the JobManager.
const (
	// readTime includes the wait for other requests. It leaves time to respond within responseTimeout.
	readTime = 20 * time.Second
	// maxText is the length in bytes at which a key or a value is cut.
	maxText = 16 << 10
	// maxResponse is the size in bytes of the texts in a response, after which no more are added.
	maxResponse = 4 << 20
)

var (
	errOutOfTime = errors.New("out of time")
	errFull      = errors.New("the response is full")
)

// storeReader is the entryReader that reads from the stores.
type storeReader struct {
	// turn has an element while a snapshot is scanned, so that scans use one core at most. Reading one
	// key is quick, and has its own so that it does not wait for them.
	turn, keyTurn chan struct{}
}

func newStoreReader() storeReader { return storeReader{make(chan struct{}, 1), make(chan struct{}, 1)} }

// inTurn calls read when no other request has turn. If read runs out of time or room, incomplete
// says so and names the verb of the command that has no limits.
func inTurn(ctx context.Context, turn chan struct{}, verb string, read func(context.Context) error) (incomplete string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, readTime, errOutOfTime)
	defer cancel()
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return "", api.NewError(api.ErrUnavailable, "BUSY", "the JobManager is reading snapshots for other requests", "try again")
	}
	var known *api.Error
	unlimited := advice.Help("snapshot", verb).For("the command can read the snapshots itself, without this limit")
	switch err := read(ctx); {
	case err == nil, errors.As(err, &known):
		return "", err
	case errors.Is(err, errFull):
		return fmt.Sprintf("the response is limited to %d MiB; %v", maxResponse>>20, unlimited), nil
	case context.Cause(ctx) == errOutOfTime:
		return fmt.Sprintf("the JobManager has stopped reading after %v; %v", readTime, unlimited), nil
	default:
		return "", submission.SnapshotError(err)
	}
}

// room counts the bytes of the texts in a response.
type room int

// take cuts the texts to maxText and counts them. It reports whether there was room for them.
func (r *room) take(texts ...*string) bool {
	had := *r < maxResponse
	for _, s := range texts {
		if len(*s) > maxText {
			*s = strings.ToValidUTF8((*s)[:maxText], "") + "…"
		}
		*r += room(len(*s) + 16) // with the name of its field
	}
	return had
}

func (s storeReader) diff(ctx context.Context, from, to string, q api.EntryQuery) (api.EntryChanges, error) {
	d := api.EntryChanges{From: from, To: to, Changes: []api.EntryChange{}}
	counts := map[string]*int64{savepoint.Added: &d.Added, savepoint.Changed: &d.Changed, savepoint.Removed: &d.Removed}
	var used room
	turn := s.turn
	if q.Key != "" {
		turn = s.keyTurn
	}
	var err error
	d.Incomplete, err = inTurn(ctx, turn, "diff", func(ctx context.Context) error {
		return entries.Diff(ctx, from, to, q, func(c api.EntryChange) error {
			if *counts[c.Change]++; len(d.Changes) < q.Limit && used.take(&c.Key, &c.MapKey, &c.From, &c.To) {
				d.Changes = append(d.Changes, c)
			}
			return nil
		})
	})
	return d, err
}

func (s storeReader) history(ctx context.Context, of api.Snapshots, folder string, q api.EntryQuery) (api.KeyHistory, error) {
	h := api.KeyHistory{Snapshots: []api.KeyVersion{}}
	var used room
	var err error
	h.Incomplete, err = inTurn(ctx, s.keyTurn, "history", func(ctx context.Context) (err error) {
		if folder != "" {
			if of.Snapshots, err = entries.Below(ctx, folder); err != nil {
				return err
			}
		}
		return entries.History(ctx, of.Snapshots, q, func(v api.KeyVersion) error {
			if !used.take(&v.Path, &v.Problem) {
				return errFull
			}
			for i := range v.Entries {
				if e := &v.Entries[i]; i == q.Limit || !used.take(&e.Key, &e.MapKey, &e.Value) {
					v.Entries, v.More = slices.Clone(v.Entries[:i]), v.More+int64(len(v.Entries)-i)
					break
				}
			}
			h.Snapshots = append(h.Snapshots, v)
			return nil
		})
	})
	if slices.Reverse(h.Snapshots); of.More && h.Incomplete == "" {
		h.Incomplete = "the JobManager could not list all snapshots; " +
			advice.Help("snapshot", "history").For("the command can read all snapshots in a folder").String()
	}
	return h, err
}

func (s storeReader) largest(ctx context.Context, path string, q api.EntryQuery) (api.LargestKeys, error) {
	l := api.LargestKeys{Path: path, Keys: []api.KeySize{}}
	var err error
	l.Incomplete, err = inTurn(ctx, s.turn, "state", func(ctx context.Context) error {
		keys, err := entries.Largest(ctx, path, q)
		var used room
		for _, k := range keys {
			if !used.take(&k.Key) {
				return errFull
			}
			l.Keys = append(l.Keys, k)
		}
		return err
	})
	return l, err
}
