package cdc

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ operator.TableSource  = (*source[Record])(nil)
	_ operator.ChangeSource = (*source[Record])(nil)
	_ connector.Namer       = (*source[Record])(nil)

	_ operator.PhasedEnumerator    = (*enumerator)(nil)
	_ operator.TableLoader         = (*enumerator)(nil)
	_ connector.UnassignedReporter = (*enumerator)(nil)

	_ connector.BatchSizer  = (*typedReader[Record])(nil)
	_ operator.PhasedReader = (*typedReader[Record])(nil)
	_ operator.TableLoader  = (*typedReader[Record])(nil)
	_ operator.ChangeReader = (*typedReader[Record])(nil)
	_ operator.Preparer     = (*typedReader[Record])(nil)
	_ operator.Committer    = (*typedReader[Record])(nil)
)
