package metrics

import (
	"math"
	"testing"

	"github.com/weirstream/weir/internal/cluster/stats"
)

func TestSourceLag(t *testing.T) {
	p := new(user).row(stats.ReadUntil, gauge)
	other := p.value(0, now)
	if !math.IsNaN(other) {
		t.Errorf("a subtask that does not read the log has the lag %v", other)
	}
	for behindMS, want := range map[int64]float64{2500: 2.5, -1000: 0} {
		reader := p.value(float64(now.UnixMilli()-behindMS), now)
		if got := p.kind.join(reader, other); got != want {
			t.Errorf("%d ms behind: the lag is %v, want %v", behindMS, got, want)
		}
	}
}
