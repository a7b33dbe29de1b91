// Command orders is the benchmark on real input: a job as a user writes it, which reads orders from
// a file and writes JSON lines exactly once. compare.sh runs it in turn with DuckDB and Flink.
package main

import (
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/window"
)

// Order is a row of the formats jsonl, csv and parquet.
type Order struct {
	ID       string    `json:"id" csv:"id" parquet:"id"`
	Customer string    `json:"customer" csv:"customer" parquet:"customer"`
	Country  string    `json:"country" csv:"country" parquet:"country"`
	Cents    int64     `json:"cents" csv:"cents" parquet:"cents"`
	At       time.Time `json:"at" csv:"at" parquet:"at"`
	Channel  string    `json:"channel" csv:"channel" parquet:"channel"`
	Agent    string    `json:"agent" csv:"agent" parquet:"agent"`
	Gift     bool      `json:"gift" csv:"gift" parquet:"gift"`
}

// Sale has the fields of an order that the job customers-narrow uses.
type Sale struct {
	Customer string `json:"customer" csv:"customer" parquet:"customer"`
	Cents    int64  `json:"cents" csv:"cents" parquet:"cents"`
}

// TimedSale has the fields of an order that the job minutes-narrow uses.
type TimedSale struct {
	Country string    `json:"country" csv:"country" parquet:"country"`
	Cents   int64     `json:"cents" csv:"cents" parquet:"cents"`
	At      time.Time `json:"at" csv:"at" parquet:"at"`
}

// Checkout is a line of the format nested, which is JSON as services write it. The lines have
// further members, lack some, and do not agree on their order.
type Checkout struct {
	ID       string    `json:"id"`
	At       time.Time `json:"at"`
	Cents    int64     `json:"cents"`
	Coupon   *string   `json:"coupon"`
	Note     string    `json:"note"`
	Tags     []string  `json:"tags"`
	Customer struct {
		ID      string `json:"id"`
		Name    string `json:"name"`
		Address struct {
			City string  `json:"city"`
			Lat  float64 `json:"lat"`
			Lon  float64 `json:"lon"`
		} `json:"address"`
	} `json:"customer"`
	Items []struct {
		SKU      string  `json:"sku"`
		Quantity int     `json:"quantity"`
		Price    float64 `json:"price"`
	} `json:"items"`
}

// Total is a result of all jobs but copy.
type Total struct {
	Key   string `json:"key"`
	Cents int64  `json:"cents"`
}

func main() { weir.Main(build, weir.Parallelism(2), weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("orders", flag.ContinueOnError)
	job := fs.String("job", "customers", "customers-narrow, minutes-narrow, customers, minutes or copy")
	kind := fs.String("format", "jsonl", "jsonl, csv, parquet, or nested for the job customers")
	in, out := fs.String("in", "", "the file of orders"), fs.String("out", "", "the folder for the results")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	nested := *kind == "nested" && *job == "customers"
	if !nested && !slices.Contains([]string{"jsonl", "csv", "parquet"}, *kind) {
		return fmt.Errorf("there is no format %q for the job %q: use jsonl, csv or parquet", *kind, *job)
	}
	var totals *weir.Stream[Total]
	switch {
	case nested:
		totals = sumByKey(read[Checkout](env, *kind, *in),
			func(c Checkout) string { return c.Customer.ID }, func(n int64, c Checkout) int64 { return n + c.Cents })
	case *job == "customers-narrow":
		totals = sumByKey(read[Sale](env, *kind, *in),
			func(s Sale) string { return s.Customer }, func(n int64, s Sale) int64 { return n + s.Cents })
	case *job == "customers":
		totals = sumByKey(read[Order](env, *kind, *in),
			func(o Order) string { return o.Customer }, func(n int64, o Order) int64 { return n + o.Cents })
	case *job == "minutes-narrow":
		totals = sumByMinute(read[TimedSale](env, *kind, *in), func(s TimedSale) time.Time { return s.At },
			func(s TimedSale) string { return s.Country }, func(n int64, s TimedSale) int64 { return n + s.Cents })
	case *job == "minutes":
		totals = sumByMinute(read[Order](env, *kind, *in), func(o Order) time.Time { return o.At },
			func(o Order) string { return o.Country }, func(n int64, o Order) int64 { return n + o.Cents })
	case *job == "copy":
		read[Order](env, *kind, *in).Filter("paid", func(o Order) bool { return !o.Gift }).
			To("out", file.RecordSink(*out, format.JSON[Order]()))
		return nil
	default:
		return fmt.Errorf("there is no job %q: use customers-narrow, minutes-narrow, customers, minutes or copy", *job)
	}
	totals.To("out", file.RecordSink(*out, format.JSON[Total]()))
	return nil
}

// read reads the file at path, and decodes only the fields that T has.
func read[T any](env *weir.Env, kind, path string) *weir.Stream[T] {
	switch kind {
	case "csv":
		return env.From("orders", file.CSV[T](path))
	case "parquet":
		return env.From("orders", file.Parquet[T](path))
	}
	return env.From("orders", file.Records(format.JSON[T](), path))
}

// sumByKey emits the sum of each key at the end of the input.
func sumByKey[T any](orders *weir.Stream[T], key func(T) string, add func(int64, T) int64) *weir.Stream[Total] {
	return orders.KeyBy(key).Fold("sum", int64(0), add, total, weir.AtEnd)
}

// sumByMinute emits the sum of each key for each minute of event time.
func sumByMinute[T any](orders *weir.Stream[T], at func(T) time.Time, key func(T) string, add func(int64, T) int64) *weir.Stream[Total] {
	return orders.EventTime(at, 5*time.Second).
		KeyBy(key).
		Window(window.Tumbling(time.Minute)).
		Aggregate("sum", func() int64 { return 0 }, add, func(a, b int64) int64 { return a + b },
			func(key string, _ window.Span, n int64) Total { return total(key, n) })
}

func total(key string, cents int64) Total { return Total{key, cents} }
