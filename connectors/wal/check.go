package wal

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/operator"
)

// CheckTarget tells weir recover which results of the restored snapshot the target lacks and a
// restore can't write. It opens the target only if it has a question, and never calls Write.
func (w *core) CheckTarget() (lacks string, err error) {
	accepted, waiting := w.Restored()
	var deleted []Batch
	for _, b := range waiting {
		gone, err := w.Gone(b)
		if err != nil {
			return "", err
		}
		if gone {
			deleted = append(deleted, b)
		}
	}
	if len(deleted)+len(accepted) == 0 {
		return "", nil
	}
	if err := w.openTarget(); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, w.Close()) }()

	ctx := w.setup.Runtime().Context
	verifier, verifies := w.target.(Verifier)
	var needed []Batch
	if verifies {
		needed = accepted
	}
	for _, b := range deleted {
		known, err := w.target.Committed(ctx, b)
		switch {
		case err != nil:
			return "", fmt.Errorf("ask whether the target has batch %s: %w", b.ID, err)
		case known:
		case verifies: // such a target may tell only in Write that it has a batch
			needed = append(needed, b)
		default:
			return describeLack(b), nil
		}
	}
	for _, b := range needed {
		err := verifier.Verify(ctx, b)
		if operator.IsFatal(err) {
			return describeLack(b), nil
		}
		if err != nil {
			return "", fmt.Errorf("look for the results of checkpoint %d: %w", b.Checkpoint, err)
		}
	}
	return "", nil
}

func describeLack(b Batch) string {
	return fmt.Sprintf("at least the results of subtask %d for checkpoint %d", b.Subtask, b.Checkpoint)
}
