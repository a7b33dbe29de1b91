package servers

import (
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaVersion is the newest release for which all jars are available.
const kafkaVersion = "4.3.1"

// Kafka is a running broker. The first broker of a cluster is also its controller.
type Kafka struct {
	Address string // host:port
	// Far is a proxy to the broker that a test can cut. The broker advertises the proxy's address
	// to clients that connect through it, so they keep using the proxy.
	Far *Proxy
	// Login is the address of a listener that requires SCRAM-SHA-256 and enforces ACLs. On Address
	// and Far every client is a superuser.
	Login string
	// OAuth and TLS are like Login, but require a Token or a Certificate. CA is the issuer of the
	// certificates, in PEM.
	OAuth, TLS, CA string

	t          testing.TB
	dir        string
	lib        string
	controller string // address of the cluster's controller
	first      string // in a Follower, the Address of the first broker
	broker     *process
	issuer     *x509.Certificate
	issuerKey  *ecdsa.PrivateKey
}

// kafkaID is the cluster id. All test clusters can share it, because they never connect to each
// other.
const kafkaID = "MkU3OEVBNTcwNTJENDM2Qk"

// StartKafka starts a broker and waits until it responds. It has Kafka's defaults, except for time
// limits, and for what a single broker needs. Settings (key=value) override them.
func StartKafka(t testing.TB, settings ...string) *Kafka {
	t.Helper()
	k := &Kafka{t: t, dir: t.TempDir(), lib: mavenJars(t, "kafka-"+kafkaVersion,
		"org.apache.kafka:kafka_2.13:"+kafkaVersion, "org.apache.logging.log4j:log4j-slf4j-impl:2.25.4")}
	p := freePorts(t, 6)
	k.OAuth, k.TLS = fmt.Sprintf("127.0.0.1:%d", p[4]), fmt.Sprintf("127.0.0.1:%d", p[5])
	k.controller = fmt.Sprintf("127.0.0.1:%d", p[1])
	k.Address, k.Login = fmt.Sprintf("127.0.0.1:%d", p[0]), fmt.Sprintf("127.0.0.1:%d", p[3])
	far := fmt.Sprintf("127.0.0.1:%d", p[2])
	k.Far = NewProxy(t, far)
	lines := []string{
		"process.roles=broker,controller", "node.id=1", "broker.rack=a",
		fmt.Sprintf("listeners=PLAINTEXT://%s,FAR://%s,LOGIN://%s,OAUTH://%s,MUTUAL://%s,CONTROLLER://%s", k.Address, far, k.Login, k.OAuth, k.TLS, k.controller),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,FAR://%s,LOGIN://%s,OAUTH://%s,MUTUAL://%s", k.Address, k.Far.Address(), k.Login, k.OAuth, k.TLS),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,LOGIN:SASL_PLAINTEXT,OAUTH:SASL_PLAINTEXT,MUTUAL:SSL,CONTROLLER:PLAINTEXT",
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=4",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
		"transaction.state.log.num.partitions=4",
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1",
		"group.initial.rebalance.delay.ms=0",
		// Abort timed-out transactions every second instead of every ten.
		"transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
		"log.cleaner.backoff.ms=200", // the pause between compactions, instead of 15 s
	}
	k.format(append(lines, k.loginSettings()...))
	k.Configure(settings...)
	k.Start()
	return k
}

// Follower starts a second broker of the cluster, with id 2, in rack b. The first broker is in rack
// a. Consumers read from a replica in their own rack.
func (k *Kafka) Follower() *Kafka {
	k.t.Helper()
	addresses := Addresses(k.t, 2)
	f := &Kafka{t: k.t, dir: k.t.TempDir(), lib: k.lib, controller: k.controller, first: k.Address, Address: addresses[0], Login: addresses[1]}
	f.format([]string{
		"process.roles=broker", "node.id=2", "broker.rack=b", "listeners=PLAINTEXT://" + f.Address + ",LOGIN://" + f.Login,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
	})
	f.Start()
	return f
}

// format writes the broker's properties file, which has settings and those that all brokers share,
// and formats its data folder.
func (k *Kafka) format(settings []string) {
	k.t.Helper()
	settings = append(settings, "controller.quorum.voters=1@"+k.controller, "controller.listener.names=CONTROLLER",
		"listener.name.login.sasl.enabled.mechanisms=SCRAM-SHA-256",
		"listener.name.login.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
		"log.dirs="+filepath.Join(k.dir, "data"),
		// With a short session, a busy machine fences the only broker, which can then leave a
		// committed transaction without its markers.
		"broker.session.timeout.ms=600000", "broker.heartbeat.interval.ms=500")
	if err := os.WriteFile(k.properties(), []byte(strings.Join(settings, "\n")), 0o666); err != nil {
		k.t.Fatal(err)
	}
	if err := run(k.dir, "java", append(k.javaArgs(), "kafka.tools.StorageTool", "format", "-t", kafkaID,
		"-c", k.properties())...); err != nil {
		k.t.Fatal(err)
	}
}

func (k *Kafka) properties() string { return filepath.Join(k.dir, "server.properties") }

func (k *Kafka) javaArgs() []string {
	return append(javaFlags[:len(javaFlags):len(javaFlags)], "-cp", k.lib+"/*")
}

// Start restarts the broker after Kill or Shutdown, with its data.
func (k *Kafka) Start() {
	k.t.Helper()
	k.broker = startProcess(k.t, k.dir, "kafka", nil, "java", append(k.javaArgs(), "kafka.Kafka", k.properties())...)
	client, err := kgo.NewClient(kgo.SeedBrokers(k.Address), kgo.RetryTimeout(time.Second))
	if err != nil {
		k.t.Fatal(err)
	}
	defer client.Close()
	k.broker.await(func() error { return client.Ping(k.t.Context()) })
}

// Configure adds settings that take effect with the next Start.
func (k *Kafka) Configure(settings ...string) {
	k.t.Helper()
	f, err := os.OpenFile(k.properties(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		k.t.Fatal(err)
	}
	_, err = f.WriteString("\n" + strings.Join(settings, "\n"))
	if err := errors.Join(err, f.Close()); err != nil {
		k.t.Fatal(err)
	}
}

// Kill ends the first broker, which is also the controller, with SIGKILL.
func (k *Kafka) Kill() {
	k.broker.kill()
	// The broker can't register again until its old session has expired.
	k.Configure("broker.session.timeout.ms=2000")
}

// Shutdown ends a Follower with SIGTERM. The partitions that only it has are then without a leader.
func (k *Kafka) Shutdown() {
	k.t.Helper()
	if err := k.broker.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		k.t.Fatal(err)
	}
	<-k.broker.exited
	// Otherwise the broker could not register again until its long session has expired.
	client, err := kgo.NewClient(kgo.SeedBrokers(k.first))
	if err != nil {
		k.t.Fatal(err)
	}
	defer client.Close()
	resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: 2}).RequestWith(k.t.Context(), client)
	if err != nil || resp.ErrorCode != 0 {
		k.t.Fatalf("unregister the broker: %v, %v", resp, err)
	}
}

// Backup copies the data of an idle broker. restore restarts the broker on that copy.
func (k *Kafka) Backup() (restore func()) {
	k.t.Helper()
	data := filepath.Join(k.dir, "data")
	backup := filepath.Join(k.t.TempDir(), "data")
	// The broker is suspended, because it renames files even while it is idle. The indexes are sparse.
	broker := k.broker.cmd.Process
	err := errors.Join(broker.Signal(syscall.SIGSTOP), run(k.dir, "cp", "-a", data, backup), broker.Signal(syscall.SIGCONT))
	if err != nil {
		k.t.Fatal(err)
	}
	return func() {
		k.Kill()
		if err := errors.Join(os.RemoveAll(data), os.Rename(backup, data)); err != nil {
			k.t.Fatal(err)
		}
		k.Start()
	}
}

// PID returns the id of the broker's process.
func (k *Kafka) PID() int { return k.broker.cmd.Process.Pid }

// FlinkKafka returns a folder with the jars of Flink's Kafka connector and of its format for Avro
// with a schema registry, for comparative benchmarks.
func FlinkKafka(t testing.TB) string {
	t.Helper()
	return mavenJars(t, "flink-kafka-5.0.0-avro-"+flinkVersion, flinkKafka,
		"org.apache.flink:flink-sql-avro-confluent-registry:"+flinkVersion+":alone")
}
