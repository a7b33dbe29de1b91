package weir

import (
	"fmt"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file connects the joiners of both joins of tables with their joining.Backlog.

// linkBacklog lets a joiner join its rows in steps. F is the type of the join key. resume does the
// next step for a row of the backlog, and reports whether that was the last. on is the current key.
func linkBacklog[F comparable](l *task.Linker, backlog *joining.Backlog, keys codec.Key[F], cursor *operator.KeyCursor[F],
	resume func(on F, row joining.Row, step *joining.Step) (done bool, err error),
) {
	resumeRow := func(row joining.Row, step *joining.Step) (bool, error) {
		on, err := decodeKey(keys, row.JoinKey)
		if err != nil || !cursor.Set(row.Hash, on) {
			return false, err
		}
		return resume(on, row, step)
	}
	backlog.Link(resumeRow, l.HasBacklog(backlog))
}

// backlogRow returns the row of a backlog that has the join key on.
func backlogRow[F comparable](keys codec.Key[F], on F) joining.Row {
	return joining.Row{Hash: keys.Hash(on), JoinKey: string(keys.Append(nil, on))}
}

func decodeKey[K comparable](keys codec.Key[K], encoded string) (K, error) {
	key, _, err := keys.Decode([]byte(encoded))
	if err != nil {
		err = fmt.Errorf("decode a key in the backlog of a join: %w", err)
	}
	return key, err
}
