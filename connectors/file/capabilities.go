package file

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ connector.Bounder = (*Source[string])(nil)

	_ connector.Namer              = (*enumerator)(nil)
	_ connector.Backlogger         = (*enumerator)(nil)
	_ connector.Prober             = (*enumerator)(nil)
	_ connector.AssignmentRestorer = (*enumerator)(nil)

	_ connector.BatchSizer = (*guarded[string])(nil)
	_ operator.SplitReader = (*guarded[string])(nil)
	_ operator.SplitNamer  = (*guarded[string])(nil)

	_ operator.Opener    = (*files)(nil)
	_ operator.Preparer  = (*files)(nil)
	_ operator.Committer = (*files)(nil)
	_ operator.Ender     = (*files)(nil)
	_ operator.Closer    = (*files)(nil)

	_ connector.TargetChecker    = (*files)(nil)
	_ connector.SurplusDescriber = (*files)(nil)
)
