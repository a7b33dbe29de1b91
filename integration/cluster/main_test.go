//go:build cluster

package cluster

import (
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 3) }
