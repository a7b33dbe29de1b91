package flink_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/savepoint/flink"
)

// Click is the twin of a Java class with enums, which no struct alone can describe.
type Click struct {
	First, Last string
	Took        time.Duration
}

type lastClicks struct{ last *weir.Value[Click] }

func (c lastClicks) Process(_ *weir.Ctx[int], _ int, out *weir.Collector[Click]) error {
	last, _ := c.last.Get()
	out.Emit(last)
	return nil
}

func buildClicks(env *weir.Env) error {
	env.FromSlice("users", []int{0}).KeyBy(weir.Self[int]).
		Process("click", func(s *weir.Setup) lastClicks { return lastClicks{s.Value[Click]("v")} }).Print()
	return nil
}

func ExampleConvertKryo() {
	ctx := context.Background()
	plan, _, err := weir.Program(buildClicks)
	if err != nil {
		log.Fatal(err)
	}
	to, err := os.MkdirTemp("", "imported")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(to)

	// class Click { Kind first, last; Duration took; }
	clicks := flink.ConvertKryo("Classes$Click", func(r *flink.KryoReader) (Click, error) {
		return Click{First: r.Enum("VIEW", "BUY"), Last: r.Enum("VIEW", "BUY"), Took: r.Field[time.Duration]()}, nil
	})
	const from = "../../internal/snapshot/flink/convert/testdata/kryo/flink-1.20"
	result, err := flink.Import(ctx, from, to, plan, clicks, flink.Options{AllowNonRestored: true})
	if err != nil {
		log.Fatal(err)
	}

	s, err := savepoint.Open(ctx, result.From)
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	r, err := s.Operator("click")
	if err == nil {
		err = r.Values(ctx, "v", func(user int, c Click) error { fmt.Println(user, c); return nil })
	}
	if err != nil {
		log.Fatal(err)
	}
	// Unordered output:
	// 0 {BUY VIEW 1.5s}
	// 1 {BUY VIEW 1.5s}
	// 2 {BUY VIEW 1.5s}
}
