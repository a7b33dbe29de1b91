package generator

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// The optional methods that the runtime looks for.
var (
	_ operator.SourceInfo = (*Source[int])(nil)

	_ connector.BatchSizer  = (*reader[int])(nil)
	_ connector.EndReporter = (*reader[int])(nil)
	_ operator.SplitPauser  = (*reader[int])(nil)
	_ operator.SplitNamer   = (*reader[int])(nil)

	_ connector.BatchSizer  = (*striped[int])(nil)
	_ connector.EndReporter = (*striped[int])(nil)
	_ operator.SplitPauser  = (*striped[int])(nil)
	_ operator.SplitNamer   = (*striped[int])(nil)
)
