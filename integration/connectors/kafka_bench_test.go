//go:build servers

package connectors

import (
	"context"
	"flag"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/buildflags"
)

var benchOrders = flag.Int("orders", 3_000_000, "`number` of orders in BenchmarkExactlyOnce")

const (
	benchCustomers  = 200_000
	benchPartitions = 4
)

// benchOrder and benchTotal are the input and the output of bench/kafka.
type (
	benchOrder struct {
		ID       string    `json:"id" avro:"id"`
		Customer string    `json:"customer" avro:"customer"`
		Country  string    `json:"country" avro:"country"`
		Cents    int64     `json:"cents" avro:"cents"`
		At       time.Time `json:"at" avro:"at"`
		Channel  string    `json:"channel" avro:"channel"`
		Agent    string    `json:"agent" avro:"agent"`
		Gift     bool      `json:"gift" avro:"gift"`
	}
	benchTotal struct {
		Key   string `json:"key" avro:"key"`
		Cents int64  `json:"cents" avro:"cents"`
	}
)

// orderSchema is the schema with which orders are written as Avro.
const orderSchema = `{"type": "record", "name": "Order", "fields": [
	{"name": "id", "type": "string"}, {"name": "customer", "type": "string"},
	{"name": "country", "type": "string"}, {"name": "cents", "type": "long"},
	{"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
	{"name": "channel", "type": "string"}, {"name": "agent", "type": "string"},
	{"name": "gift", "type": "boolean"}]}`

// newOrder returns order number i, with the distributions of bench/orders.
func newOrder(random *rand.Rand, i int) benchOrder {
	return benchOrder{
		ID:       fmt.Sprintf("order-%011d", random.Int64N(1e11)),
		Customer: "customer-" + strconv.Itoa(random.IntN(benchCustomers)),
		Country:  []string{"DE", "FR", "US", "JP", "BR"}[random.IntN(5)],
		Cents:    random.Int64N(100_000),
		At:       time.Date(2026, 1, 1, 0, 0, 0, i/2*1e6, time.UTC),
		Channel:  []string{"web", "app", "shop"}[random.IntN(3)],
		Agent:    "Mozilla/5.0 (X11; Linux x86_64) build " + strconv.Itoa(random.IntN(1000)),
		Gift:     random.IntN(10) == 0,
	}
}

// bench is the setup of the Kafka benchmarks: a broker and the binary of bench/kafka.
type bench struct {
	*testing.B
	address string // of the broker
	pid     int    // of the broker
	client  *kgo.Client
	job     string
}

func newBench(b *testing.B) *bench {
	b.Helper()
	broker := servers.StartKafka(b)
	k := &bench{B: b, address: broker.Address, pid: broker.PID(), job: filepath.Join(b.TempDir(), "job")}
	var err error
	if k.client, err = kgo.NewClient(kgo.SeedBrokers(k.address), kgo.MaxBufferedRecords(1<<16)); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(k.client.Close)
	build := buildflags.Command("./bench/kafka", k.job)
	build.Dir = "../.."
	if text, err := build.CombinedOutput(); err != nil {
		b.Fatalf("build bench/kafka: %v\n%s", err, text)
	}
	return k
}

func (k *bench) createTopic(name string) {
	k.Helper()
	if _, err := kadm.NewClient(k.client).CreateTopic(k.Context(), benchPartitions, 1, nil, name); err != nil {
		k.Fatal(err)
	}
}

// workload is a topic of orders in one format.
type workload struct {
	bench
	in       string
	registry string // URL; "" for JSON
	orders   format.Format[benchOrder]
	totals   format.Format[benchTotal]

	// These fields describe the right results, and are set by fill.
	checksum uint64
	size     int // mean number of bytes
}

// newWorkload creates an empty topic for orders in the format "json" or "avro".
func (k *bench) newWorkload(b *testing.B, name string) *workload {
	b.Helper()
	w := &workload{bench: *k, in: name, orders: format.JSON[benchOrder](), totals: format.JSON[benchTotal]()}
	w.B = b
	if name == "avro" {
		registry := srfake.New()
		b.Cleanup(registry.Close)
		w.registry = registry.URL()
		w.orders = format.Avro[benchOrder](format.AvroSchema(orderSchema), format.Registry(w.registry, w.in+"-value"))
		w.totals = format.Avro[benchTotal](format.Registry(w.registry, "totals-value"))
	}
	w.createTopic(w.in)
	return w
}

// send produces an order. Its key is the customer, so that the orders of a customer are read in
// sequence, and the running sums are the same in each run.
func (w *workload) send(o benchOrder) {
	written := func(_ *kgo.Record, err error) {
		if err != nil {
			w.Errorf("write an order: %v", err)
		}
	}
	value, err := w.orders.Append(make([]byte, 0, 208), o)
	written(nil, err)
	w.client.Produce(w.Context(), &kgo.Record{Topic: w.in, Key: []byte(o.Customer), Value: value}, written)
}

var checksumSeed = maphash.MakeSeed()

// fill produces the orders.
func (w *workload) fill() {
	w.Helper()
	random, sums := rand.New(rand.NewPCG(1, 2)), map[string]int64{}
	for i := range *benchOrders {
		o := newOrder(random, i)
		w.send(o)
		sums[o.Customer] += o.Cents
		w.checksum += maphash.Comparable(checksumSeed, benchTotal{o.Customer, sums[o.Customer]})
	}
	for customer, sum := range sums {
		b, err := w.totals.Append(nil, benchTotal{customer, sum / 2})
		if err != nil {
			w.Fatal(err)
		}
		w.size += len(b)
	}
	w.size /= len(sums)
	if err := w.client.Flush(w.Context()); err != nil {
		w.Fatal(err)
	}
}

// readResults calls each for the first n committed records of a topic.
func (w *workload) readResults(topic string, n int, each func(*kgo.Record)) {
	w.Helper()
	c := newCommittedReader(w, w.address, topic)
	defer c.Close()
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Minute)
	defer cancel()
	for n > 0 {
		all := c.PollFetches(ctx)
		if err := all.Err(); err != nil {
			w.Fatalf("read results of %s, of which %d are missing: %v", topic, n, err)
		}
		all.EachRecord(each)
		n -= all.NumRecords()
	}
}

func (w *workload) total(r *kgo.Record) benchTotal {
	t, err := w.totals.Decode(r.Value)
	if err != nil || t.Key != string(r.Key) {
		w.Fatalf("%s has %+v with the key %q: %v", r.Topic, t, r.Key, err)
	}
	return t
}

// check checks, by their checksum, that a topic has each running sum once.
func (w *workload) check(topic string) {
	w.Helper()
	var sum uint64
	w.readResults(topic, *benchOrders, func(r *kgo.Record) { sum += maphash.Comparable(checksumSeed, w.total(r)) })
	if sum != w.checksum {
		w.Errorf("the results in %s have the checksum %x, want %x", topic, sum, w.checksum)
	}
}

// command returns the command of Weir's job.
func (w *workload) command(out string, more ...string) *exec.Cmd {
	args := []string{"--brokers", w.address, "--registry", w.registry, "--in", w.in, "--out", out}
	return exec.CommandContext(w.Context(), w.job, append(args, more...)...)
}

// BenchmarkExactlyOnce reads orders from a topic and writes the customer's running sum for each to
// another, with JSON and with Avro. Each iteration runs these rivals in turn on the same broker:
//
//   - Weir: bench/kafka.
//   - loop: the same job as a loop around the client library, whose sums would not survive a crash.
//   - bare: the loop without formats and sums. It writes as many bytes as the others.
//   - Flink, warmed up, which bench/flink/flinkctl installs and runs. An empty FLINKCTL leaves it out.
//
// The metric times-NAME is Weir's rate divided by that of a rival. The log has each run's rate and
// CPU time.
//
//	go test -tags servers -v -run XXX -bench ExactlyOnce -benchtime 3x -timeout 30m ./integration/connectors
func BenchmarkExactlyOnce(b *testing.B) {
	k := newBench(b)
	rivals := []rival{{"Weir", runWeir, true}, {"loop", runLoop, true}, {"bare", runBare, false}}
	if f := k.startFlink(); f != nil {
		rivals = append(rivals, rival{"Flink", f.run, true})
	}
	for _, name := range []string{"json", "avro"} {
		b.Run(name, func(b *testing.B) { k.newWorkload(b, name).compare(rivals) })
	}
}

// compare fills the topic and reports the medians of the rivals' runs. The first rival is Weir.
func (w *workload) compare(rivals []rival) {
	w.fill()
	w.measure(rivals[len(rivals)-1], "warm") // It warms up the broker, and Flink if there is one.
	metrics := map[string][]float64{}
	for round := 1; w.Loop(); round++ {
		weir := w.measure(rivals[0], strconv.Itoa(round))
		metrics["records/s"] = append(metrics["records/s"], float64(*benchOrders)/weir.Seconds())
		for _, r := range rivals[1:] {
			other := w.measure(r, strconv.Itoa(round))
			metrics["times-"+r.name] = append(metrics["times-"+r.name], other.Seconds()/weir.Seconds())
		}
	}
	for unit, v := range metrics {
		slices.Sort(v)
		w.ReportMetric(v[len(v)/2], unit)
	}
	w.ReportMetric(0, "ns/op")
}

// measure runs a rival, checks its results and returns its duration.
func (w *workload) measure(r rival, round string) time.Duration {
	w.Helper()
	out := strings.Join([]string{w.in, r.name, round}, "-")
	w.createTopic(out)
	before := w.cpuTime(w.pid)
	took, cpu := r.run(w, out)
	w.Logf("%-15s %7.0f records/s in %5.2f s; CPU time of the job %5.2f s, of the broker %5.2f s",
		out, float64(*benchOrders)/took.Seconds(), took.Seconds(), cpu.Seconds(), (w.cpuTime(w.pid) - before).Seconds())
	if r.sums {
		w.check(out)
	} else {
		w.readResults(out, *benchOrders, func(*kgo.Record) {})
	}
	return took
}

// BenchmarkLatency reports the time from producing an order as JSON to reading its committed
// result, at 20,000 orders per second with one checkpoint per second. Each iteration lasts one
// second.
//
//	go test -tags servers -run XXX -bench Latency -benchtime 30x ./integration/connectors
func BenchmarkLatency(b *testing.B) {
	const (
		rate   = 20_000
		warmUp = 5 // seconds
	)
	w := newBench(b).newWorkload(b, "json")
	w.createTopic("out")
	job := w.command("out")
	if err := job.Start(); err != nil {
		b.Fatal(err)
	}
	defer func() {
		_ = job.Process.Kill() // the job never ends by itself
		_ = job.Wait()
	}()
	n := (b.N + warmUp) * rate
	sent := make([]time.Time, n)
	go func() {
		begin, random := time.Now(), rand.New(rand.NewPCG(1, 2))
		for i := range n {
			if due := begin.Add(time.Duration(i) * time.Second / rate); i%20 == 0 {
				<-time.After(time.Until(due))
			}
			// The customers take turns and pay one cent, so a result tells the number of its order.
			o := newOrder(random, i)
			o.Customer, o.Cents = strconv.Itoa(i%benchCustomers), 1
			sent[i] = time.Now()
			w.send(o)
		}
	}()
	var waits []time.Duration
	w.readResults("out", n, func(r *kgo.Record) {
		t := w.total(r)
		customer, err := strconv.Atoi(t.Key)
		if err != nil {
			b.Fatal(err)
		}
		if i := int(t.Cents-1)*benchCustomers + customer; i >= warmUp*rate {
			waits = append(waits, time.Since(sent[i]))
		}
	})
	slices.Sort(waits)
	for name, q := range map[string]float64{"p50-ms": 0.5, "p99-ms": 0.99, "max-ms": 1} {
		b.ReportMetric(float64(waits[min(len(waits)-1, int(q*float64(len(waits))))].Milliseconds()), name)
	}
}
