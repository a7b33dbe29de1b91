package cdc

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ connector.Loader       = (*source[Record])(nil)
	_ connector.Reloader     = (*source[Record])(nil)
	_ connector.SlotReader   = (*source[Record])(nil)
	_ connector.CommitSource = (*source[Record])(nil)
	_ connector.Namer        = (*source[Record])(nil)

	_ connector.PhasedEnumerator   = (*enumerator)(nil)
	_ connector.LoadReporter       = (*enumerator)(nil)
	_ connector.Repeater           = (*enumerator)(nil)
	_ connector.UnassignedReporter = (*enumerator)(nil)

	_ connector.BatchSizer     = (*typedReader[Record])(nil)
	_ connector.PhasedReader   = (*typedReader[Record])(nil)
	_ connector.LoadReporter   = (*typedReader[Record])(nil)
	_ connector.Repeater       = (*typedReader[Record])(nil)
	_ connector.CommitReporter = (*typedReader[Record])(nil)
	_ operator.Preparer        = (*typedReader[Record])(nil)
	_ operator.Committer       = (*typedReader[Record])(nil)
)
