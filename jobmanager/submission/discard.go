package submission

import (
	"context"
	"errors"

	"github.com/weirstream/weir/savepoint"
)

// DiscardCopy deletes the folder of an interrupted copy, which may have written all of it.
func DiscardCopy(ctx context.Context, folder string) error {
	err := DeleteUnfinished(ctx, folder)
	if errors.Is(err, savepoint.ErrTarget) {
		_, err = savepoint.Delete(ctx, folder)
	}
	return err
}
