// Command localday counts the orders of each shop and day. The day is that of the order's own clock,
// which has an offset. Its arguments are the folders of the orders and of the counts.
package main

import (
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
)

type order struct {
	Shop string    `json:"shop"`
	At   time.Time `json:"at"`
}

func main() {
	weir.Main(func(env *weir.Env) error {
		env.From("orders", file.Records(format.JSON[order](), env.Args()[0], file.Watch(200*time.Millisecond))).
			KeyBy(func(o order) string { return o.Shop + "/" + o.At.Format(time.DateOnly) }).
			Fold("days", 0, func(n int, _ order) int { return n + 1 },
				func(day string, n int) string { return fmt.Sprint(day, " ", n) }).
			To("out", file.LineSink(env.Args()[1]))
		return nil
	}, weir.Parallelism(2), weir.Checkpoint(time.Second))
}
