package wal

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ connector.TargetChecker = (*writer[int])(nil)
	_ connector.CommitMarker  = (*transactionWriter[int])(nil)

	_ operator.Opener    = (*writer[int])(nil)
	_ operator.Preparer  = (*writer[int])(nil)
	_ operator.Committer = (*writer[int])(nil)
	_ operator.Ender     = (*writer[int])(nil)
	_ operator.Closer    = (*writer[int])(nil)
)
