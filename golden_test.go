package weir

import (
	"testing"

	"github.com/weirstream/weir/internal/testutil/codectest"
)

// TestReloadGolden reads an element of the state "reload".
func TestReloadGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\x06reload\x00 struct{Number uint64;Swept bool}",
		"\x02\x00\x00\x00\x00\x00\x00\x00\x01",
		reload{Number: 2, Swept: true})
}
