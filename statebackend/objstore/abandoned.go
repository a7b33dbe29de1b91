package objstore

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"
)

// AbandonedAfter is the time without a write after which a temporary file counts as abandoned.
// It is generous because the file's timestamp comes from another host, whose clock may be hours
// behind.
const AbandonedAfter = 24 * time.Hour

// tempPrefixes begin the names of all temporary files in a storage folder: unfinished objects,
// uploaded binaries, probes and restore guards.
var tempPrefixes = []string{tempPrefix, ".put-", ".ready-", ".mark-"}

func isTemporary(base string) bool {
	return slices.ContainsFunc(tempPrefixes, func(prefix string) bool { return strings.HasPrefix(base, prefix) })
}

// SweepTree removes the abandoned temporary files in and below a local folder. It ignores a missing
// folder, and the locations of other stores.
func SweepTree(ctx context.Context, location string) error { return sweepAbandoned(ctx, location, "") }

// SweepFolder is like SweepTree, but leaves out the folders below, which may belong to someone else.
func SweepFolder(ctx context.Context, location string) error {
	return sweepAbandoned(ctx, location, tempPrefixes...)
}

func sweepAbandoned(ctx context.Context, location string, prefixes ...string) error {
	at, err := Locate(location)
	if err != nil || !IsLocal(at) {
		return err
	}
	s, err := openRoot(at)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, prefix := range prefixes {
		_, failed := s.Sweep(ctx, prefix, time.Now().Add(-AbandonedAfter))
		err = errors.Join(err, failed)
	}
	return errors.Join(err, s.Close())
}
