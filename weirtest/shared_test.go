package weirtest

import (
	"math/big"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
)

type basket struct {
	Items map[string]int
	Total *big.Int
}

// TestSharedRecords: a branch that changes a record of other branches fails the test, wherever it
// runs, and the failure names the stream.
func TestSharedRecords(t *testing.T) {
	change := func(b basket) string { b.Items["tea"]++; return "" }
	read := func(basket) string { return "" }
	side := weir.NewTag[basket]("side")
	for name, c := range map[string]struct {
		change   func(basket) string
		from, to func(*weir.Stream[basket]) *weir.Stream[basket]
		want     string
	}{
		"unchanged":          {change: read},
		"chained":            {change: change, want: `"in" emitted to the branches ["change" "read"] was changed from {Items:{"tea":1} Total:5} to {Items:{"tea":2} Total:5}`},
		"pointer":            {change: func(b basket) string { b.Total.Neg(b.Total); return "" }, want: "Total:-5"},
		"in another subtask": {change: change, to: (*weir.Stream[basket]).Rebalance, want: `"in" emitted to the branches ["read" "change"]`},
		"side output": {change: change, want: `"split" emitted`, from: func(s *weir.Stream[basket]) *weir.Stream[basket] {
			return s.Process("split", func(s *weir.Setup) *toSide { return &toSide{s.Side(side)} }).Side(side)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			build := func(env *weir.Env) error {
				s := env.From("in", generator.Range(1, func(uint64) basket { return basket{map[string]int{"tea": 1}, big.NewInt(5)} }))
				if c.from != nil {
					s = c.from(s)
				}
				branch := s
				if c.to != nil {
					branch = c.to(s)
				}
				branch.Map("change", c.change).To("a", weir.Sink[string](nowhere{}))
				s.Map("read", read).To("b", weir.Sink[string](nowhere{}))
				return nil
			}
			f, done := &failing{TB: t}, make(chan struct{})
			go func() {
				defer close(done)
				Run(f, build, Capture("a", new([]string)), Capture("b", new([]string))).Wait()
			}()
			<-done
			if !strings.Contains(f.text, c.want) || c.want == "" && f.text != "" {
				t.Errorf("failed with %q, want %q", f.text, c.want)
			}
		})
	}
}

type toSide struct{ side *weir.Collector[basket] }

func (p *toSide) Process(b basket, _ *weir.Collector[string]) error {
	p.side.Emit(b)
	return nil
}

func TestContentsOfCycles(t *testing.T) {
	type node struct {
		Next *node
		All  map[int]any
	}
	n := &node{All: map[int]any{}}
	n.Next, n.All[1], n.All[2] = n, n.All, nil
	if got, want := contents(n), "{Next:… All:{1:… 2:nil}}"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
