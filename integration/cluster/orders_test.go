//go:build cluster && servers

package cluster

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// TestOrders runs examples/orders end to end: the job reads from Kafka, writes to MariaDB, and
// stores its checkpoints in S3. While orders arrive, the test kills each kind of process once and
// interrupts the connection to S3, in random order. Then it compares the table with the orders that
// it has sent, and prints a one-line summary for `make example-orders`.
func TestOrders(t *testing.T) {
	t.Parallel()
	o := newOrders(t)
	kills := []kill{
		{"taskmanager", func() { p := o.cluster.TaskManagerOf(o.cluster.Describe(o.job)); p.Kill(t); p.Start(t) }},
		{"worker", func() { j := o.cluster.Describe(o.job); o.cluster.KillWorker(j, o.cluster.TaskManagerOf(j)) }},
		{"jobmanager", func() { p := o.cluster.JobManagers[0]; p.Kill(t); p.Start(t) }},
		{"kafka", func() { o.kafka.Kill(); o.kafka.Start() }},
		{"database", func() { o.database.Kill(); o.database.Start() }},
		{"store", func() { o.store.Kill(); o.store.Start() }},
		{"way-to-store", func() { o.proxy.Interrupt(t, 3*time.Second) }},
	}
	seed := harness.Seed(t)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(kills), func(i, j int) { kills[i], kills[j] = kills[j], kills[i] })
	var names []string
	for _, k := range kills {
		o.send(5000)
		before := o.cluster.AwaitJob(o.job, "has a checkpoint", harness.HasCheckpoint(1)).LastCheckpoint.ID
		k.do()
		names = append(names, k.name)
		o.send(5000)
		o.cluster.AwaitJob(o.job, "completes checkpoints after the fault "+k.name, harness.HasCheckpoint(before+2))
	}
	harness.Until(t, "the table has all orders", func() bool { return o.countedOrders() >= o.sent })
	o.cluster.Must("cancel", o.job)

	wrong := o.countWrongRows()
	verdict := "every order counted once"
	if wrong > 0 {
		verdict = "WRONG"
	}
	fmt.Fprintf(os.Stdout, "orders: in=%d counted=%d customers=%d wrong=%d killed=%s: %s\n", o.sent,
		o.countedOrders(), len(o.want), wrong, strings.Join(names, ","), verdict)
	if wrong > 0 {
		t.Errorf("%d customers have totals that do not match their orders", wrong)
	}
}

// kill is a named fault that TestOrders injects.
type kill struct {
	name string
	do   func()
}

// orders holds the servers, the cluster and the job of TestOrders, and the totals of the orders
// sent so far.
type orders struct {
	t        *testing.T
	kafka    *servers.Kafka
	database *servers.SQL
	store    *servers.S3
	proxy    *servers.Proxy // the cluster connects to the store through this proxy
	cluster  *harness.Cluster
	job      string
	client   *kgo.Client
	table    *sql.DB
	sent     int
	want     map[string][2]int64 // expected number of orders and sum of cents, by customer
}

// newOrders starts the servers, the cluster and the job.
func newOrders(t *testing.T) *orders {
	t.Helper()
	o := &orders{t: t, kafka: servers.StartKafka(t), database: servers.StartMariaDB(t),
		store: servers.StartS3(t, "weir"), want: map[string][2]int64{}}
	o.proxy = servers.NewProxy(t, strings.TrimPrefix(o.store.Endpoint, "http://"))
	d := o.database.Database(servers.SQLLogin)
	if err := servers.Exec(d, "CREATE TABLE totals (customer VARCHAR(100) PRIMARY KEY, orders BIGINT NOT NULL, cents BIGINT NOT NULL)"); err != nil {
		t.Fatal(err)
	}
	connector, err := d.Connector()
	if err != nil {
		t.Fatal(err)
	}
	o.table = sql.OpenDB(connector)
	t.Cleanup(func() { _ = o.table.Close() })
	if o.client, err = kgo.NewClient(kgo.SeedBrokers(o.kafka.Address), kgo.DefaultProduceTopic("orders")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(o.client.Close)
	if _, err := kadm.NewClient(o.client).CreateTopics(t.Context(), 4, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	secrets := harness.Folder(t)
	writeFile(t, filepath.Join(secrets, "orders-database"), o.database.Address(servers.SQLLogin))
	o.cluster = harness.NewCluster(t, harness.Layout{TaskManagers: 3, Slots: 1, Settings: []string{
		"s3.endpoint=http://" + o.proxy.Address(), "high-availability.storageDir=s3://weir/ha/", "restart-strategy.exponential-delay.initial-backoff=100ms",
		"taskmanager.secrets-dir=" + secrets}})
	o.job = o.cluster.Submit("-p", "2", "-D", "execution.checkpointing.interval=500ms",
		"-D", "execution.checkpointing.tolerable-failed-checkpoints=1000", harness.Binary(t, "./examples/orders"), "--", "--kafka", o.kafka.Address)
	return o
}

// send writes n orders to Kafka, and waits until the broker has acknowledged them.
func (o *orders) send(n int) {
	o.t.Helper()
	for range n {
		customer, cents := fmt.Sprintf("customer-%03d", o.sent%500), int64(o.sent%997)
		b, err := json.Marshal(map[string]any{"customer": customer, "cents": cents})
		if err != nil {
			o.t.Fatal(err)
		}
		o.client.Produce(o.t.Context(), &kgo.Record{Value: b}, func(_ *kgo.Record, err error) {
			if err != nil {
				o.t.Errorf("write an order: %v", err)
			}
		})
		w := o.want[customer]
		o.want[customer] = [2]int64{w[0] + 1, w[1] + cents}
		o.sent++
	}
	if err := o.client.Flush(o.t.Context()); err != nil {
		o.t.Fatal(err)
	}
}

// countedOrders returns the total number of orders according to the database table.
func (o *orders) countedOrders() (n int) {
	if err := o.table.QueryRow("SELECT COALESCE(SUM(orders), 0) FROM totals").Scan(&n); err != nil {
		o.t.Fatal(err)
	}
	return n
}

// countWrongRows returns the number of customers whose row in the table is missing or does not
// match the orders that were sent.
func (o *orders) countWrongRows() (wrong int) {
	o.t.Helper()
	rows, err := o.table.Query("SELECT customer, orders, cents FROM totals")
	if err != nil {
		o.t.Fatal(err)
	}
	defer rows.Close()
	left := len(o.want)
	for rows.Next() {
		var customer string
		var got [2]int64
		if err := rows.Scan(&customer, &got[0], &got[1]); err != nil {
			o.t.Fatal(err)
		}
		if got != o.want[customer] {
			wrong++
			o.t.Logf("%s: %v, want %v", customer, got, o.want[customer])
		}
		left--
	}
	if err := rows.Err(); err != nil {
		o.t.Fatal(err)
	}
	return wrong + left
}
