//go:build cluster

package released

import (
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 3) }
