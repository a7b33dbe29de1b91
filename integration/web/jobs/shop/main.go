// Command shop sums up the orders of customers. It is the example job for the tests of the web UI.
// The -trouble flag injects a problem that the UI must diagnose.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

// sources is the parallelism of the source "orders".
const sources = 4

type rate struct {
	Currency uint64
	Euros    uint64 // per 100 units of the currency
}

type order struct {
	Number   uint64
	Customer uint64
	Currency uint64
	Cents    uint64
	At       time.Time
}

type total struct {
	Customer uint64
	Cents    uint64
}

func main() { weir.Main(build, weir.Checkpoint(2*time.Second)) }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("shop", flag.ContinueOnError)
	trouble := flags.String("trouble", "", "slow-sink, skewed-key, stuck-split, late, backfill, panic, or with -rentals slow-join")
	perSecond := flags.Float64("rate", 20_000, "`orders` a second")
	begin := flags.Int64("begin", 1767225600, "time of the first order in `seconds` since 1970")
	once := flags.String("once", "", "`file` that the panic leaves behind, so that the job panics only once")
	operators := flags.Int("operators", 0, "`number` of extra operators that do nothing")
	name := flags.String("name", "orders", "`name` of the job")
	ledgerDir := flags.String("ledger", "", "run the job of ledger.go in this `folder` instead")
	rentals := flags.Bool("rentals", false, "run the job of rentals.go instead")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.SetName(*name)
	if *trouble == "backfill" {
		buildBackfill(env)
		return nil
	}
	if *ledgerDir != "" {
		buildLedger(env, *ledgerDir)
		return nil
	}
	if *rentals {
		buildRentals(env, *perSecond, *trouble == "slow-join")
		return nil
	}
	start := time.Unix(*begin, 0)
	rates := env.From("rates", generator.Range(8, func(i uint64) rate { return rate{i, 90 + i} }), weir.Parallelism(1))
	source := generator.Range(-1, func(i uint64) order {
		split, n := i>>61, i&(1<<61-1)
		o := order{Number: n, Customer: i * 2654435761 % 100_000, Currency: i % 8, Cents: 100 + i%5000,
			At: start.Add(time.Duration(float64(n) * sources / *perSecond * 1e9))}
		if *trouble == "skewed-key" && i%10 < 7 {
			o.Customer = 7
		}
		if *trouble == "stuck-split" && split == 2 {
			o.At = start
		}
		if *trouble == "late" && n%2 == 1 {
			o.At = start.Add(-time.Hour)
		}
		return o
	}, generator.Rate(*perSecond))
	priced := env.From("orders", source, weir.Parallelism(sources)).
		EventTime(func(o order) time.Time { return o.At }, time.Second, weir.Parallelism(sources)).
		KeyBy(func(o order) uint64 { return o.Customer }).
		ConnectBroadcast("enrich", rates.Broadcast(), func(s *weir.Setup) *enrich {
			return &enrich{s.BroadcastMap[uint64, uint64]("rates"), s.Counter("without-rate"), *trouble == "panic", *once}
		})
	priced.KeyBy(func(o order) uint64 { return o.Customer }).
		Window(window.Tumbling(10*time.Second)).
		Fold("minutes", uint64(0), func(sum uint64, o order) uint64 { return sum + o.Cents },
			func(customer uint64, _ window.Span, sum uint64) total { return total{customer, sum} }).
		To("reports", store{}, weir.Parallelism(1))
	work := 0
	if *trouble == "skewed-key" {
		work = 60_000
	}
	totals := priced.KeyBy(func(o order) uint64 { return o.Customer }).
		Process("totals", func(s *weir.Setup) *totals { return &totals{s.Value[uint64]("cents"), work} })
	slow := time.Duration(0)
	if *trouble == "slow-sink" {
		slow = time.Millisecond
	}
	totals.Rebalance().To("results", store{slow})
	for i := 0; i < *operators; i += 10 { // add the extra operators in sequences of ten
		row := totals
		for n := range 10 {
			row = row.Rebalance().Map(fmt.Sprintf("step-%d", i+n), func(v total) total { return v })
		}
		row.Rebalance().To(fmt.Sprintf("end-%d", i), store{})
	}
	return nil
}

// buildBackfill builds a job whose source "live" stays held, because a chained sink blocks the backfill.
func buildBackfill(env *weir.Env) {
	of := func(i uint64) total { return total{i, i} }
	past := env.From("past", generator.Range(10, of))
	past.To("archive", store{time.Hour})
	past.Then("all", env.From("live", generator.Range(-1, of))).To("results", store{})
}

// enrich converts the amount of each order to euros, using the broadcast exchange rates.
type enrich struct {
	rates   *weir.BroadcastMap[uint64, uint64]
	without *weir.Counter
	panics  bool
	once    string
}

// OnBroadcast implements weir.BroadcastProcessor.
func (e *enrich) OnBroadcast(r rate, _ *weir.Collector[order]) error {
	e.rates.Set(r.Currency, r.Euros)
	return nil
}

// Process implements weir.BroadcastProcessor.
func (e *enrich) Process(_ *weir.Ctx[uint64], o order, out *weir.Collector[order]) error {
	euros, ok := e.rates.Get(o.Currency)
	if !ok {
		e.without.Add(1)
		euros = 100
	}
	if e.panics && o.Number == 50_000 {
		if err := e.fail(euros); err != nil {
			return err
		}
	}
	o.Cents = o.Cents * euros / 100
	out.Emit(o)
	return nil
}

// fail panics with an index out of range, unless the file e.once exists. It creates that file
// first, so the job panics only once.
func (e *enrich) fail(euros uint64) error {
	if _, err := os.Stat(e.once); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.WriteFile(e.once, nil, 0o600); err != nil {
		return fmt.Errorf("remember the panic: %w", err)
	}
	names := []string{"USD", "CHF", "JPY", "SEK", "NOK", "DKK", "PLN"}
	fmt.Println(names[euros])
	return nil
}

// totals keeps the running total of each customer.
type totals struct {
	cents *weir.Value[uint64]
	work  int // rounds of arithmetic for each order
}

// Process implements weir.Processor.
func (t *totals) Process(c *weir.Ctx[uint64], o order, out *weir.Collector[total]) error {
	sum, _ := t.cents.Get()
	sum += o.Cents
	for i := range t.work {
		sum ^= uint64(i) * sum >> 63
	}
	t.cents.Set(sum)
	out.Emit(total{c.Key(), sum})
	return nil
}

// store is a sink that counts and discards the totals. It sleeps for the duration each per record.
type store struct{ each time.Duration }

type writer struct {
	each time.Duration
	seen *weir.Sum
}

// NewWriter implements weir.Sink.
func (s store) NewWriter(setup *weir.Setup) (weir.Writer[total], error) {
	return &writer{s.each, setup.Sum("seen")}, nil
}

// Write implements weir.Writer.
func (w *writer) Write(total) error {
	w.seen.Add(1)
	if w.each > 0 {
		time.Sleep(w.each)
	}
	return nil
}
