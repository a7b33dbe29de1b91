//go:build cluster

package main

import (
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/buildflags"
)

var (
	selected = flag.String("rows", "", "regular expression for the names of the rows that TestTable measures")
	rounds   = flag.Int("rounds", 1, "how often each row is measured; the table has the medians")
	scale    = flag.Float64("scale", 1, "factor for the sizes of state and backlog, and for the length of measurements")
	profiles = flag.String("profiles", "", "existing folder for CPU profiles of the workers")
	limit    = flag.String("limit", "", "memory limit of the workers of the rows cold-*, with their page cache; it needs control groups")
	binaries = flag.String("binaries", "", "folder with the programs weir and wide of another commit, to measure those")
)

// rows are the lines of the table. Each call of measure is a round: it runs the jobs that a ratio
// compares one after the other, and returns the figures for format.
var rows = []struct {
	name, work, format, target string
	measure                    func(*testing.T) []float64
}{
	{
		"five-shuffles", "CPU time of a record at parallelism 32 against 2",
		"%.2f times; %.2f against %.2f M records/s; live heap %.0f MiB", "≤ 1.5 times; within 4 × 2 GiB",
		func(t *testing.T) []float64 {
			narrow, wide := busy(t, 5, 2), busy(t, 5, 32)
			return []float64{wide.cpu / narrow.cpu, wide.rate / 1e6, narrow.rate / 1e6, float64(wide.LiveHeap) / mib}
		},
	},
	{
		"one-shuffle", "CPU time of a record at parallelism 128 against 2",
		"%.2f times; %.2f GiB resident", "≤ 1.5 times; ≤ 0.7 GiB",
		func(t *testing.T) []float64 {
			narrow, wide := busy(t, 1, 2), busy(t, 1, 128)
			return []float64{wide.cpu / narrow.cpu, float64(wide.PeakResident) / (1 << 30)}
		},
	},
	{
		"event-time", "100 records/s at parallelism 128, CPU time with event time against without",
		"%.2f times; %.2f cores", "≤ 1.3 times",
		func(t *testing.T) []float64 {
			without, with := idleCores(t, false), idleCores(t, true)
			return []float64{with / without, with}
		},
	},
	{
		"blocked-sink", "a worker of 256 MiB behind a thin stream; behind a Kafka backlog",
		"%.0f MiB of heap, and the metrics show %.2f MiB of records; %.0f MiB resident", "≤ 256 MiB, and the metrics show it",
		func(t *testing.T) []float64 {
			return append(separately(t, "thin", thinStream), separately(t, "kafka", kafkaBacklog)...)
		},
	},
	{
		"restart", "one subtask fails, no process is lost",
		"%.1f of %.0f MiB downloaded; full speed %.1f s after the failure, %.1f s after RUNNING", "nothing is downloaded; ≤ 1 s", restart,
	},
	{"rescale", "from parallelism 2 to 8", "%.2f times the checkpoint is downloaded", "≤ 1.25 times", rescale},
	{
		"fetch", "a start from a savepoint on new TaskManagers",
		"%.0f MiB/s a worker; %.2f times the savepoint is downloaded", "≥ 150 MiB/s, or what the cores allow", fetch,
	},
	{"savepoint-canonical", "a stop with a canonical savepoint", savepointFormat, "5 times as fast as 437ba448", canonicalSavepoint},
	{
		"savepoint-native", "a stop with a native savepoint, and the start from it",
		savepointFormat + "; the start takes %.1f s, its downloads %.1f s", "at least half as fast as the start", nativeSavepoint,
	},
	{
		"cold-documents", "a look-up among 120,000 documents with long keys",
		"%.1f KiB; restored %.1f KiB", "≤ 64 KiB",
		func(t *testing.T) []float64 {
			fresh, restored := lookUp(t, "documents", 120_000)
			return []float64{fresh.bytes / 1024, restored.bytes / 1024}
		},
	},
	{"cold-rows", "a look-up among 9 million rows", readsFormat, "≤ 1.1 reads", readsOf("rows", 9_000_000)},
	{"cold-uuids", "a record among UUIDs of 50 budgets, a tenth repeated", readsFormat, "≤ 0.3 reads", readsOf("uuids", 16_000_000)},
	{"cold-updates-10", "a record that rewrites 500 bytes, at 10 budgets", updatesFormat, "at most the CPU time of 437ba448", updates(960_000)},
	{
		"cold-updates-50", "the same at 50 budgets",
		updatesFormat, "≤ 0.75 times the CPU time of 437ba448; ≤ 100 collections", updates(4_800_000),
	},
	{
		"large-operator", "one large operator among eight",
		"spills after %.1f of %.0f MiB (%.0f %%)", "the worker's memory goes where the state is",
		func(t *testing.T) []float64 {
			j := start(t, eightOperators(100_000), control{})
			tables := j.tableMemory()
			held := j.grow(tables/25, math.Inf(1))
			return []float64{held / mib, tables / mib, 100 * held / tables}
		},
	},
}

// TestTable prints the table of `make bench-wide`. A missed target does not fail it.
func TestTable(t *testing.T) {
	if *selected == "" {
		t.Skip("measures only with -rows")
	}
	names, err := regexp.Compile(*selected)
	if err != nil || *rounds < 1 || *scale <= 0 {
		t.Fatalf("want a regular expression for -rows, and positive -rounds and -scale: %v", err)
	}
	if strings.Contains(strings.Join(buildflags.Args(), " "), "weirinvariants") {
		t.Fatal("GOFLAGS has the tag weirinvariants, whose checks would be measured; type: make bench-wide")
	}
	if *binaries != "" {
		useBinaries(t, *binaries)
	}
	fmt.Print("| row | work | measured | target |\n|---|---|---|---|\n")
	for _, row := range rows {
		if !names.MatchString(row.name) {
			continue
		}
		measured := "failed"
		t.Run(row.name, func(t *testing.T) {
			var all [][]float64
			for round := range *rounds {
				all = append(all, separately(t, fmt.Sprint("round", round+1), row.measure))
			}
			measured = fmt.Sprintf(row.format, medians(all)...)
		})
		fmt.Printf("| `%s` | %s | %s | %s |\n", row.name, row.work, measured, row.target)
	}
}

// useBinaries makes the harness take the programs in dir instead of building them.
func useBinaries(t *testing.T, dir string) {
	for _, name := range []string{"weir", "wide"} {
		harness.BuildOnce(t, name, func(out string) error {
			if err := os.MkdirAll(filepath.Dir(out), 0o700); err != nil {
				return err
			}
			return os.Symlink(filepath.Join(dir, name), out)
		})
	}
}

// medians returns the median of each figure over the rounds.
func medians(rounds [][]float64) (all []any) {
	for i := range rounds[0] {
		var figures []float64
		for _, round := range rounds {
			figures = append(figures, round[i])
		}
		slices.Sort(figures)
		all = append(all, (figures[(len(figures)-1)/2]+figures[len(figures)/2])/2)
	}
	return all
}

// separately calls measure in a subtest, so that its processes have ended before the next begin.
func separately[T any](t *testing.T, name string, measure func(*testing.T) T) (result T) {
	if !t.Run(name, func(t *testing.T) { result = measure(t) }) {
		t.FailNow()
	}
	return result
}

func scaled[T ~int64 | ~uint64](n T) T { return T(float64(n) * *scale) }

// profile begins a CPU profile of the workers if -profiles is set. The result waits for its end.
func (j *job) profile(d time.Duration) (wait func()) {
	if *profiles == "" {
		return func() {}
	}
	name := strings.ReplaceAll(strings.TrimPrefix(j.T.Name(), "TestTable/"), "/", "-")
	command := j.Begin("profile", j.id, "--cpu", "--seconds", fmt.Sprint(math.Ceil(scaled(d).Seconds())),
		"--out", filepath.Join(*profiles, name+".pprof"))
	return func() {
		if r := command.Await(); r.Code != 0 {
			j.T.Errorf("weir profile: %v", r)
		}
	}
}

func fourTaskManagers(parallelism int, args string) shape {
	return shape{taskManagers: 4, slots: (parallelism + 3) / 4, memory: "2g", parallelism: parallelism, args: args}
}

type throughput struct {
	report
	cpu  float64 // seconds for a record
	rate float64 // records a second
}

// busy runs a job at full speed. Its warm-up and measurement last for amounts of CPU time that grow
// with the parallelism, because a wide job takes longer to fill its buffers.
func busy(t *testing.T, shuffles, parallelism int) throughput {
	return separately(t, fmt.Sprint("p", parallelism), func(t *testing.T) throughput {
		j := start(t, fourTaskManagers(parallelism, fmt.Sprint("--event-time --shuffles ", shuffles)), control{Rate: unlimited})
		burn := func(from report, base time.Duration) report {
			goal := from.CPU + scaled(base+6*time.Second*time.Duration(parallelism)/128)
			return j.await("the workers have used their CPU time", func(r report) bool { return r.CPU >= goal })
		}
		a := burn(j.await("records arrive", func(r report) bool { return r.Written > 0 }), 2400*time.Millisecond)
		defer j.profile(5 * time.Second)()
		b := burn(a, 3600*time.Millisecond)
		read, written := float64(b.Read-a.Read), float64(b.Written-a.Written)
		return throughput{b, (b.CPU - a.CPU).Seconds() / ((read + written) / 2), written / (b.Age - a.Age).Seconds()}
	})
}

// after returns the total of a time d after an earlier one.
func (j *job) after(earlier report, d time.Duration) report {
	return j.await("time has passed", func(r report) bool { return r.Age >= earlier.Age+scaled(d) })
}

// idleCores returns the cores that the workers of a wide job use for 100 records a second.
func idleCores(t *testing.T, eventTime bool) float64 {
	return separately(t, fmt.Sprint(eventTime), func(t *testing.T) float64 {
		j := start(t, fourTaskManagers(128, fmt.Sprint("--event-time=", eventTime)), control{Rate: 100})
		a := j.after(j.await("records and watermarks arrive", func(r report) bool {
			return r.Written > 0 && (!eventTime || r.Advanced > 0)
		}), 2*time.Second)
		defer j.profile(8 * time.Second)()
		b := j.after(a, 8*time.Second)
		return float64(b.CPU-a.CPU) / float64(b.Age-a.Age)
	})
}

func thinStream(t *testing.T) []float64 {
	j := blockSink(t, 4000, scaled[uint64](160_000))
	return []float64{float64(j.largest().Heap) / mib, j.metrics()(`process_exchange_memory_bytes\{`) / mib}
}

// kafkaBacklog blocks the sink of a job that has 400 MiB of JSON before it, on six brokers.
func kafkaBacklog(t *testing.T) []float64 {
	const partitions = 48
	brokers, err := kfake.NewCluster(kfake.NumBrokers(6), kfake.SeedTopics(partitions, topic))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(brokers.Close)
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokers.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	var produced kgo.FirstErrPromise
	for i, bytes := uint64(0), uint64(0); bytes < scaled[uint64](400*mib); i++ {
		order := fmt.Appendf(nil, `{"order":%d,"customer":"customer-%d","country":"DE","status":"confirmed","currency":"EUR",`+
			`"cents":%d,"gift":false,"channel":"web","warehouse":"north","at":"2026-01-01T06:00:00Z"}`, i, mix(i)%200_000, mix(^i)%10_000)
		bytes += uint64(len(order))
		producer.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(i / 200 % partitions), Value: order}, produced.Promise())
	}
	if err := produced.Err(); err != nil {
		t.Fatal(err)
	}
	j := start(t, shape{
		taskManagers: 1, slots: 2, memory: fmt.Sprint(blockedMemory, "m"), parallelism: 2,
		args: "--shuffles 0 --brokers " + brokers.ListenAddrs()[0],
	}, control{Block: true})
	r := j.after(j.await("records are read", func(r report) bool { return r.Read > 0 }), 10*time.Second)
	return []float64{float64(r.PeakResident) / mib}
}

// slowDown gives a server the latency of S3, and the speed of one connection to it.
func slowDown(s3 *servers.FakeS3) { s3.Delay(50*time.Millisecond, 80e6) }

const (
	restoreRate = 2000 // records a second during a restore
	// restoreQuiet is the time without a download after which a restore counts as complete.
	restoreQuiet = 3 * time.Second
)

// checkpointed returns a paused job with large state, and the size of its checkpoint, which has
// the runs of three changes above the first ones.
func checkpointed(t *testing.T, keys uint64, parallelism int, args string) (j *job, size float64) {
	keys = scaled(keys)
	j = start(t, shape{
		taskManagers: 2, slots: 8, memory: "1g", parallelism: parallelism,
		s3: servers.NewFakeS3(t), args: largeState(keys) + "--event-time " + args,
	}, control{})
	j.fill(keys)
	for range 3 {
		size = j.change(keys / 20)
	}
	return j, size
}

func restart(t *testing.T) []float64 {
	j, size := checkpointed(t, 600_000, 8, "--timers")
	slowDown(j.s3)
	n, before := len(j.s3.Requests()), j.total()
	j.control.Rate = restoreRate
	j.fail()
	running := time.Now()
	defer j.profile(3 * time.Second)()
	j.await("event time advances", func(r report) bool { return r.Advanced >= before.Advanced+uint64(j.parallelism) })
	d := j.downloadsSince(n, restoreQuiet)
	j.awaitStill("the job keeps up", 2*maxLag, func() uint64 { return uint64(j.total().Behind) })
	caughtUp, failed := time.UnixMilli(j.total().Behind), j.Describe(j.id).LastFailure.Time
	return []float64{d.bytes() / mib, size / mib, caughtUp.Sub(failed).Seconds(), max(0, caughtUp.Sub(running).Seconds())}
}

func rescale(t *testing.T) []float64 {
	j, size := checkpointed(t, 600_000, 2, "")
	slowDown(j.s3)
	n := len(j.s3.Requests())
	j.set(control{Rate: restoreRate})
	j.rescale(8)
	defer j.profile(3 * time.Second)()
	return []float64{j.downloadsSince(n, restoreQuiet).bytes() / size}
}

// fetch divides the savepoint's size, not the downloaded bytes, by the time from the first download
// until the end of the last large one, so that reading a file twice does not count as speed.
func fetch(t *testing.T) []float64 {
	j, _ := checkpointed(t, 600_000, 16, "")
	next, size := j.stop()
	slowDown(j.s3)
	n := len(j.s3.Requests())
	j = start(t, next, control{Rate: restoreRate})
	defer j.profile(3 * time.Second)()
	d, end := j.awaitFetched(n)
	return []float64{size / mib / float64(j.taskManagers) / end.Sub(d[0].Begin).Seconds(), d.bytes() / size}
}

// awaitFetched returns the downloads of a restore after the first n requests, and the end of the last
// large one.
func (j *job) awaitFetched(n int) (d downloads, end time.Time) {
	harness.Until(j.T, "a large download begins", func() bool { return len(j.downloadsSince(n, 0).bulk()) > 0 })
	d = j.downloadsSince(n, restoreQuiet)
	return d, slices.MaxFunc(d.bulk(), func(a, b servers.S3Request) int { return a.End.Compare(b.End) }).End
}
