package kafka

import (
	"testing"

	"github.com/weirstream/weir/operator"
)

// TestWritersOnDemand checks that a writer that the plan does not know declares no state.
func TestWritersOnDemand(t *testing.T) {
	planned := operator.PlanSetup("out", operator.KeyInfo{})
	newLedgerUpdater(planned)
	setup := operator.NewSetup(operator.SetupOptions{UID: "out", Runtime: planned.Runtime(), Declared: planned.Declared()})
	for range 3 {
		newLedgerUpdater(setup).restore(setup.Runtime())
	}
	if setup.Err() != nil || len(setup.Declared()) != 1 {
		t.Errorf("the states are %v: %v", setup.Declared(), setup.Err())
	}
}
