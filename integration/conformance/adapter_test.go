package conformance

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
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
	covers    []string // the folders of connectors and stores, and the formats, that it tests
	guarantee guarantee

	bounded  bool // the source reads what its input has at the start, and ends
	consumes bool // the source's input no longer has the records that were read
	tied     bool // the source's state belongs to one target, so a program with another one is refused

	holdsBack bool // the sink's results may wait over checkpoints, until the job stops

	exclusive bool // the connector refuses a drill that has the target of the original job

	replaces bool // the target is a table: a record replaces the earlier one with the same id
	deletes  bool // rows of the table are also deleted

	// transactions is set for a sink of whole transactions. The ledger then runs in the sink's only
	// subtask, so that it can hold the sink's barriers and commits.
	transactions bool

	// without has the steps that do not apply, each with the reason.
	without map[string]string
	// open returns the other system for one run. id is unique, and consists of letters and digits.
	open func(t *testing.T, id string) *system
}

// system is the other system of a connector. A target is a folder, topic, table, queue or URL there.
type system struct {
	create func(target string) // nil if targets need not be created
	// replicate makes a new target that is a copy of another. The connector must continue on it.
	replicate func(from, to string)
	// backUp replaces replicate if a copy has the same name. restore puts the copy in the target's place.
	backUp func(target string) (restore func())
	// uploads is set if a copy lacks the sink's prepared transactions, because the store does not list them.
	uploads bool

	// A source has these.
	read func(b build) *weir.Stream[record]
	add  func(target string, records []record)
	// connectionChanges counts the connections that have begun or ended. A source that reads at most
	// once has it.
	connectionChanges func() int
	// loseDeletes calls change while no job runs, and removes each trace of the rows that it deletes.
	// A source that has loseDeletes is read through weir.WithOldRows, and is loaded again.
	loseDeletes func(target string, change func())

	// A sink has these. published returns all that a reader of the target can see. After an error it
	// is called again.
	write     func(b build, in *weir.Stream[record])
	published func(target string) ([]record, error)
	// prepared returns the sorted names of a target's unpublished transactions. It is nil if the sink
	// keeps none there.
	prepared func(target string) []string
	// empty removes all rows of a table. refill puts them back.
	empty func(target string) (refill func())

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
	return [][]adapter{rabbitAdapters(t), slices.Concat(kafkaAdapters(t), storeAdapters(t), sqlAdapters(t), cdcAdapters(t))}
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

// notRun lists the folders and formats that have no adapter, each with the reason.
var notRun = except(
	because("it is JSON with options for the spelling of values", "JSONWith"),
	because("it has neither a source nor a sink", "format", "internal", "persisted"),
	because("it is no store", "blob", "storetest"),
	because("it converts one value and has no state, like JSON", "Text", "Bytes"),
	because("it converts one value and uses the registry's client, like Avro", "Proto"))

var formatConstructor = regexp.MustCompile(`(?m)^func ([A-Z]\w*).*\) (?:Format|Decoder|Encoder)\[`)

// builtIn returns the folders of connectors and stores, and the formats.
func builtIn(t *testing.T) (names []string) {
	for _, dir := range []string{"connectors", "stores", "statebackend/objstore"} {
		entries, err := os.ReadDir("../../" + dir)
		check(t, err)
		for _, e := range entries {
			if e.IsDir() {
				names = append(names, e.Name())
			}
		}
	}
	files, err := filepath.Glob("../../connectors/format/*.go")
	check(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		for _, m := range formatConstructor.FindAllSubmatch(text, -1) {
			names = append(names, string(m[1]))
		}
	}
	return names
}

// TestEveryConnectorHasAnAdapter also checks that adapters declare only steps that exist.
func TestEveryConnectorHasAnAdapter(t *testing.T) {
	tested := slices.Collect(maps.Keys(notRun))
	for _, a := range slices.Concat(append(withServers(t), inProcess())...) {
		tested = append(tested, a.covers...)
		for name, reason := range a.without {
			if reason == "" || !slices.ContainsFunc(steps, func(s step) bool { return s.name == name }) {
				t.Errorf("adapter %s leaves out %q, which needs to be a step and to have a reason", a.name, name)
			}
		}
	}
	all := builtIn(t)
	for _, name := range all {
		if !slices.Contains(tested, name) {
			t.Errorf("%s has no adapter: add one for each of its modes, or give the reason in notRun", name)
		}
	}
	for _, name := range tested {
		if !slices.Contains(all, name) {
			t.Errorf("there is no connector, store or format %s", name)
		}
	}
}

// until repeats f until a server has applied a change.
func until(t *testing.T, f func() error) {
	t.Helper()
	for deadline := time.Now().Add(*patience); ; <-time.After(20 * time.Millisecond) {
		err := f()
		if err == nil || time.Now().After(deadline) {
			check(t, err)
			return
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
