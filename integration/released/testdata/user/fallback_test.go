package user

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/weirtest"
)

// TestAsyncFallback checks that the value which a function returns at its timeout is the result of
// the call, as it was in 9f1c307.
func TestAsyncFallback(t *testing.T) {
	var got []string
	weirtest.Run(t, func(env *weir.Env) error {
		env.From("in", file.Lines("unused")).
			AsyncMap("ask", func(ctx context.Context, name string) (string, error) {
				<-ctx.Done()
				return name + " is unknown", nil
			}, weir.Timeout(time.Millisecond)).Discard("out")
		return nil
	}, weirtest.Replace("in", "ann"), weirtest.Capture("out", &got),
		weirtest.Setting("restart-strategy.type", "none")).Wait()
	if !slices.Equal(got, []string{"ann is unknown"}) {
		t.Errorf("results %q", got)
	}
}
