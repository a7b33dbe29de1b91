package dynamic

import "github.com/weirstream/weir/internal/base/layout"

// Layout returns the layout of the values that e encodes.
func (e *Encoder) Layout() *layout.Type { return e.root.Type }
