package kafka

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ connector.Bounder    = (*SourceOf[int])(nil)
	_ operator.TableSource = (*SourceOf[int])(nil)

	_ connector.Namer         = (*enumerator)(nil)
	_ connector.Backlogger    = (*enumerator)(nil)
	_ connector.ClockFollower = (*enumerator)(nil)
	_ connector.LoadReporter  = (*enumerator)(nil)

	_ connector.BatchSizer       = (*reader[int])(nil)
	_ connector.ReadOnlyReporter = (*reader[int])(nil)
	_ connector.LoadReporter     = (*reader[int])(nil)
	_ operator.SplitPauser       = (*reader[int])(nil)
	_ operator.SplitNamer        = (*reader[int])(nil)
	_ operator.Preparer          = (*reader[int])(nil)
	_ operator.Committer         = (*reader[int])(nil)

	_ operator.Opener   = (*plainWriter[int])(nil)
	_ operator.Preparer = (*plainWriter[int])(nil)
	_ operator.Closer   = (*plainWriter[int])(nil)

	_ operator.Opener    = (*exactWriter[int])(nil)
	_ operator.Preparer  = (*exactWriter[int])(nil)
	_ operator.Committer = (*exactWriter[int])(nil)
	_ operator.Closer    = (*exactWriter[int])(nil)

	_ connector.TargetChecker = (*plainWriter[int])(nil)
	_ connector.TargetChecker = (*exactWriter[int])(nil)
)
