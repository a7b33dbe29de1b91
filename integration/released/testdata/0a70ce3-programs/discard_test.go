package weir_test

import "github.com/weirstream/weir"

type discard[T any] struct{}

func (discard[T]) NewWriter(*weir.Setup) (weir.Writer[T], error) { return discard[T]{}, nil }
func (discard[T]) Write(T) error                                 { return nil }
