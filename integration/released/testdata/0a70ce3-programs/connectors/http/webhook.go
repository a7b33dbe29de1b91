package http

import (
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

type poster[T any] struct{ flush func() error }

var _ operator.Preparer = (*poster[Event])(nil)

// Prepare implements operator.Preparer: a checkpoint contains no record that was not posted.
func (p *poster[T]) Prepare(stream.CheckpointID) error { return p.flush() }
