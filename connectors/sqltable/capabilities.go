package sqltable

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ connector.Bounder = (*source[int])(nil)

	_ connector.Namer      = (*enumerator)(nil)
	_ connector.Backlogger = (*enumerator)(nil)

	_ connector.BatchSizer = (*reader[int])(nil)
	_ operator.SplitReader = (*reader[int])(nil)

	_ operator.Opener    = (*writer[int])(nil)
	_ operator.Preparer  = (*writer[int])(nil)
	_ operator.Committer = (*writer[int])(nil)
	_ operator.Ender     = (*writer[int])(nil)
	_ operator.Closer    = (*writer[int])(nil)

	_ connector.SurplusDescriber = (*writer[int])(nil)

	_ operator.TransactionWriter = (*transactionWriter)(nil)
	_ connector.TargetChecker    = (*transactionWriter)(nil)
)
