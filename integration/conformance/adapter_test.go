package conformance

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/proto/weirpb"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 1, "the number of seeds for each adapter")
	chosen    = flag.String("steps", "", "take only these steps, in this order, separated by commas")
	patience  = flag.Duration("patience", 4*time.Minute, "how long to wait for anything, such as a missing record")
	together  = flag.Int("together", 10, "the number of concurrent runs, which mostly wait")
)

// guarantee is what a connector promises for each record.
type guarantee int

const (
	exactlyOnce guarantee = iota
	atLeastOnce
	atMostOnce // but a record that is sent to a connected, undisturbed job arrives
)

// adapter describes one mode of a source or a sink.
type adapter struct {
	name      string
	packages  []string // the folders of connectors that it tests
	guarantee guarantee

	bounded  bool // the source reads what its input has at the start, and ends
	consumes bool // the source's input no longer has the records that were read
	tied     bool // the source's state belongs to one target, so a program with another one is refused

	holdsBack bool // the sink's results may wait over checkpoints, until the job stops
	replaces  bool // a record replaces the sink's earlier one with the same id

	// without has the steps that do not apply, each with the reason.
	without map[string]string
	// open returns the other system for one run. id is unique, and consists of letters and digits.
	open func(t *testing.T, id string) *system
}

// system is the other system of a connector. A target is a folder, topic, table, queue or URL there.
type system struct {
	create func(target string) // nil if targets need not be created

	// A source has these.
	read func(b build) *weir.Stream[record]
	add  func(target string, records []record)
	// connectionChanges counts the connections that have begun or ended. A source that reads at most
	// once has it.
	connectionChanges func() int

	// A sink has these. published returns all that a reader of the target can see. After an error it
	// is called again.
	write     func(b build, in *weir.Stream[record])
	published func(target string) ([]record, error)

	// proxy carries the connector's connections. It is nil if there is no server.
	proxy *servers.Proxy
	// setPassword sets the password that the server asks of the connector; nil if there is none.
	setPassword func(password string)
}

// except returns the union of declarations for adapter.without.
func except(all ...map[string]string) map[string]string {
	union := map[string]string{}
	for _, m := range all {
		maps.Copy(union, m)
	}
	return union
}

// because declares that the steps do not apply.
func because(reason string, steps ...string) map[string]string {
	m := map[string]string{}
	for _, s := range steps {
		m[s] = reason
	}
	return m
}

// inProcess returns the adapters that need no installed server.
func inProcess() []adapter {
	return slices.Concat(generatorAdapters(), fileAdapters("file", folderModes(), openFolder, withoutServer), walAdapters(), pushAdapters())
}

// withServers returns the other adapters, in groups that run one after the other: beside the other
// runs, RabbitMQ needs minutes to start on a small machine. Each server starts when the first run
// needs it, and ends with t.
func withServers(t *testing.T) [][]adapter {
	return [][]adapter{rabbitAdapters(t), slices.Concat(kafkaAdapters(t), sqlAdapters(t), cdcAdapters(t), s3Adapters(t))}
}

// shared returns a function that starts a server at its first call. The server ends with owner.
func shared[S any](owner *testing.T, start func(testing.TB) *S) func(*testing.T) *S {
	var once sync.Once
	var server *S
	return func(t *testing.T) *S {
		if once.Do(func() { server = start(owner) }); server == nil {
			t.Fatal("the server has not started")
		}
		return server
	}
}

func TestInProcess(t *testing.T) { runAll(t, inProcess()) }

// runAll runs each adapter with each seed. The runs are not parallel tests, because only as many of
// those run concurrently as there are CPUs.
func runAll(t *testing.T, adapters []adapter) {
	t.Setenv(weirpb.EnvSecrets, t.TempDir())
	turn := make(chan struct{}, *together)
	var wg sync.WaitGroup
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		for _, a := range adapters {
			turn <- struct{}{}
			wg.Go(func() {
				defer func() { <-turn }()
				t.Run(fmt.Sprintf("%s/seed=%d", a.name, seed), func(t *testing.T) { newRun(t, a, seed).takeSteps() })
			})
		}
	}
	wg.Wait()
}

// notConnectors lists the folders of connectors that have neither a source nor a sink.
var notConnectors = []string{"format", "handshake", "internal", "persisted"}

// TestEveryConnectorHasAnAdapter also checks that adapters declare only steps that exist.
func TestEveryConnectorHasAnAdapter(t *testing.T) {
	tested := slices.Clone(notConnectors)
	for _, a := range slices.Concat(append(withServers(t), inProcess())...) {
		tested = append(tested, a.packages...)
		for name, reason := range a.without {
			if reason == "" || !slices.ContainsFunc(steps, func(s step) bool { return s.name == name }) {
				t.Errorf("adapter %s leaves out %q, which needs to be a step and to have a reason", a.name, name)
			}
		}
	}
	folders, err := os.ReadDir("../../connectors")
	check(t, err)
	for _, f := range folders {
		if f.IsDir() && !slices.Contains(tested, f.Name()) {
			t.Errorf("connectors/%s has no adapter: add one for each of its modes", f.Name())
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
