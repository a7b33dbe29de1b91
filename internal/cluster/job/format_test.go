package job

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirstream/weir/proto/metapb"
)

func TestNewerPlanIsRefused(t *testing.T) {
	_, err := NewGraph(&metapb.Plan{FormatVersion: PlanFormat + 1, WeirVersion: "9.0.0"}, 1)
	if !errors.Is(err, ErrInvalidPlan) || !strings.Contains(err.Error(), "use weir 9.0.0") {
		t.Error(err)
	}
}
