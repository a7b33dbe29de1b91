package convert

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/weirtest"
)

// sinkSamples is the folder of Sinks.java, relative to operatorSamples.
const sinkSamples = "../sinks/"

// importWith imports a sample with exactly these options. It returns the savepoint, or nil if it is
// refused, and the lines that the command would print.
func importWith(t *testing.T, sample string, build func(*weir.Env) error, o Options, hooks ...Hook) (*weirtest.Savepoint, string) {
	t.Helper()
	plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	if err != nil {
		t.Fatal(err)
	}
	r, err := Import(t.Context(), sample, filepath.Join(t.TempDir(), "imported"), plan, o, hooks...)
	if err != nil {
		t.Fatal(err)
	}
	view := r.View()
	printed := strings.Join(slices.Concat(view.Warnings, view.Problems, view.Hints), "\n")
	if !r.Restorable {
		return nil, printed
	}
	return weirtest.SavepointAt(r.Location), printed
}

// followFlag returns o with the flag of a hint, as it stands in printed.
func followFlag(t *testing.T, o Options, printed string, hint advice.Hint) Options {
	t.Helper()
	*map[string]*bool{"-n": &o.AllowNonRestored, "--assume-stopped": &o.AssumeStopped}[advicetest.Command(t, printed, hint)] = true
	return o
}

// edited returns a copy of a sample in which texts are replaced.
func edited(t *testing.T, sample string, pairs ...string) string {
	t.Helper()
	b, err := os.ReadFile(sample + "/_metadata")
	if err != nil {
		t.Fatal(err)
	}
	for pair := range slices.Chunk(pairs, 2) {
		if !bytes.Contains(b, []byte(pair[0])) {
			t.Fatalf("%s has no %q", sample, pair[0])
		}
		b = bytes.ReplaceAll(b, []byte(pair[0]), []byte(pair[1]))
	}
	dir := t.TempDir()
	createFile(t, dir+"/_metadata", b)
	return dir
}

// ranOn returns a copy of a sample of flink stop that looks like a savepoint of a job that ran on.
func ranOn(t *testing.T, sample string) string {
	return edited(t, sample, "t\x00\x07SUSPEND", "t\x00\x04NONE", "t\x00\x11Suspend Savepoint", "t\x00\x09Savepoint")
}

func countWords(env *weir.Env) error {
	type count struct {
		Word string
		N    int64
	}
	brokers := kafka.Brokers("127.0.0.1:1")
	env.From("in", kafka.Source(format.Text(), brokers, kafka.Topics("old"))).Map("one", func(s string) count { return count{s, 1} }).
		KeyBy(func(c count) string { return c.Word }).Reduce("count", func(a, b count) count { return count{a.Word, a.N + b.N} }).
		Map("text", func(c count) string { return c.Word }).
		To("out", kafka.Sink(format.Text(), brokers, kafka.Topics("old-out"), kafka.ExactlyOnce()))
	return nil
}

func TestFlinkKafkaProducer(t *testing.T) {
	const sample = "testdata/sinks/producer"
	if from, printed := importWith(t, sample, countWords, Options{}); from == nil || !strings.Contains(printed, "only if flink stop has succeeded") {
		t.Errorf("after a stop: %s", printed)
	}
	running := ranOn(t, sample)
	from, printed := importWith(t, running, countWords, Options{AllowNonRestored: true})
	if from != nil || !strings.Contains(printed, "the sink has transactions pending") {
		t.Errorf("of a job that ran on: %s", printed)
	}
	if from, printed := importWith(t, running, countWords, followFlag(t, Options{}, printed, advice.AssumeFlinkStopped())); from == nil {
		t.Errorf("with the flag: %s", printed)
	}
}

func TestProducerWithoutTransactions(t *testing.T) {
	p := sampleOperator(t, sinkSamples+"producer", "out")
	s := p.flinkState(twoPhaseCommitState)
	for id, want := range map[string]bool{"\x00": false, "\x01\x00\x01a": true} {
		transaction := append([]byte(id), javaBytes(int64(-1), int16(-1), int64(0))...)
		r := javaio.FromBytes(slices.Concat([]byte{0}, javaBytes(1), transaction, []byte{0}))
		state := s.Value.Decode(r).(dynamic.Struct)
		if err := r.End(); err != nil {
			t.Fatal(err)
		}
		if got := needsCommit(state.Values[1].([]any)[0]); got != want {
			t.Errorf("a transaction with the id %q needs a commit: %v", id, got)
		}
	}
}

// ruleCounter counts how often each rule was broadcast, and shows the counts at the end.
type ruleCounter struct {
	rules *weir.BroadcastMap[string, int64]
}

func (ruleCounter) Process(string, *weir.Collector[string]) error { return nil }

func (c ruleCounter) OnBroadcast(rule string, _ *weir.Collector[string]) error {
	n, _ := c.rules.Get(rule)
	c.rules.Set(rule, n+1)
	return nil
}

func (c ruleCounter) EndOfInput(out *weir.Collector[string]) error {
	out.Emit(fmt.Sprint(maps.Collect(c.rules.All())))
	return nil
}

// applyRules is the twin of Sinks.java.
func applyRules(rules func(*weir.Env) *weir.Stream[string]) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.FromSlice("lines", []string{"d"}).ConnectBroadcast("apply", rules(env).Broadcast(), func(s *weir.Setup) ruleCounter {
			return ruleCounter{s.BroadcastMap[string, int64]("rules")}
		}).Discard("results")
		return nil
	}
}

var sliceOfRules = applyRules(func(env *weir.Env) *weir.Stream[string] { return env.FromSlice("rules", []string{"low", "high"}) })

func expectRules(t *testing.T, sample string, build func(*weir.Env) error, o Options, want string) {
	t.Helper()
	from, printed := importWith(t, sample, build, o)
	if from == nil {
		t.Fatal(printed)
	}
	var got []string
	weirtest.Run(t, build, weirtest.From(from), weirtest.Setting("parallelism.default", "1"), weirtest.Capture("results", &got)).Wait()
	if !slices.Equal(got, []string{want}) {
		t.Errorf("the rules are %q, want %s", got, want)
	}
}

func TestFinishedBroadcastSource(t *testing.T) {
	sample, _ := relocated(t, sinkSamples+"rolled")
	expectRules(t, sample, sliceOfRules, Options{}, "map[high:1 low:1]")

	generated := func(uid string) func(*weir.Env) error {
		return applyRules(func(env *weir.Env) *weir.Stream[string] {
			return env.From(uid, generator.Range(2, func(i uint64) string { return []string{"low", "high"}[i] }))
		})
	}
	from, printed := importWith(t, sample, generated("rules"), Options{})
	if from != nil || !strings.Contains(printed, "declare it with Env.FromSlice and no records") {
		t.Fatal(printed)
	}
	expectRules(t, sample, applyRules(func(env *weir.Env) *weir.Stream[string] { return env.FromSlice[string]("rules", nil) }),
		Options{}, "map[high:1 low:1]")
	expectRules(t, sample, generated("other"), followFlag(t, Options{}, printed, advice.RunFinishedAgain()), "map[high:2 low:2]")
}

// inProgress returns a copy of the sample "files", and creates the file that its sink was writing.
func inProgress(t *testing.T, content string) (sample string, f hiddenFile) {
	t.Helper()
	sample, _ = relocated(t, sinkSamples+"files")
	b, err := os.ReadFile(sample + "/_metadata")
	if err != nil {
		t.Fatal(err)
	}
	f = localFiles(b)[0]
	createFile(t, f.path, []byte(content))
	return sample, f
}

func TestDefaultFileSink(t *testing.T) {
	sample, f := inProgress(t, "a\nb\nc\n")
	from, printed := importWith(t, sample, sliceOfRules, Options{})
	if from != nil || strings.Contains(printed, "pending file") {
		t.Fatal(printed)
	}
	command := advicetest.Command(t, printed, advice.PublishFlinkFiles([2]string{f.path, f.target}))
	if out, err := exec.Command("sh", "-c", command).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	if b, err := os.ReadFile(f.target); string(b) != "a\nb\nc\n" {
		t.Errorf("published %q, %v", b, err)
	}
	expectRules(t, sample, sliceOfRules, Options{}, "map[high:1 low:1]")
}

func TestFilesOfARunningJobAreLeftAlone(t *testing.T) {
	stopped, _ := inProgress(t, "a\nb\nc\n")
	longer, _ := inProgress(t, "a\nb\nc\nd\n")
	running := ranOn(t, stopped)
	for _, sample := range []string{longer, running} {
		if from, printed := importWith(t, sample, sliceOfRules, Options{}); from != nil || strings.Contains(printed, "mv -n") ||
			!strings.Contains(printed, "OnCheckpointRollingPolicy") {
			t.Error(printed)
		}
	}
	from, printed := importWith(t, running, sliceOfRules, Options{Check: true, AssumeStopped: true})
	if from == nil || strings.Contains(printed, "mv -n") || !strings.Contains(printed, "does not publish the files that it is writing") {
		t.Errorf("a rehearsal: %s", printed)
	}
}

// TestDroppingKeepsTheCheckOfTransactions has a sink with a serializer of its own.
func TestDroppingKeepsTheCheckOfTransactions(t *testing.T) {
	sample, _ := relocated(t, sinkSamples+"rolled")
	running := ranOn(t, sample)
	hidden := edited(t, running, "VoidSerializerSnapshot", "VoidSerializerSnapsho_")
	for _, sample := range []string{running, hidden} {
		from, printed := importWith(t, sample, sliceOfRules, Options{AllowNonRestored: true})
		if from != nil || !strings.Contains(printed, checkpoint.OperatorID("own")) || !strings.Contains(printed, "the sink has transactions") {
			t.Fatal(printed)
		}
		expectRules(t, sample, sliceOfRules, followFlag(t, Options{AllowNonRestored: true}, printed, advice.AssumeFlinkStopped()), "map[high:1 low:1]")
	}
}

func TestUnknownWriter(t *testing.T) {
	sample, _ := inProgress(t, "")
	sample = edited(t, sample, string(javaBytes(bucketMagic)), "sink")
	from, printed := importWith(t, sample, sliceOfRules, Options{AllowNonRestored: true})
	if from != nil || !strings.Contains(printed, "neither a KafkaSink nor a FileSink") {
		t.Fatal(printed)
	}
	expectRules(t, sample, sliceOfRules, followFlag(t, Options{}, printed, advice.AssumeFlinkStopped()), "map[high:1 low:1]")

	buffered := versioned{1, javaBytes(int64(-1), 1, int64(3), "a")}
	if err := (&pair{assumeStopped: true}).checkOtherWriter(buffered); err == nil {
		t.Error("a buffered request is dropped")
	}
}

func TestPositionCanBeDropped(t *testing.T) {
	sample, folder := relocated(t, "connectors")
	from, printed := importWith(t, sample, sumOfFiles("consumer", folder), Options{})
	if from != nil {
		t.Fatal(printed)
	}
	createFile(t, folder+"/later/1.txt", []byte("0\n"))
	build := func(env *weir.Env) error {
		env.From("mine", file.Lines(folder+"/later")).Map("parse", func(string) int64 { return 0 }).
			KeyBy(func(int64) string { return "sum" }).Reduce("sum", addSums).Discard("sums")
		return nil
	}
	if from, printed = importWith(t, sample, build, followFlag(t, Options{}, printed, advice.RenameSource("consumer"))); from == nil {
		t.Fatal(printed)
	}
	var sums []int64
	weirtest.Run(t, build, weirtest.From(from), weirtest.Capture("sums", &sums)).Wait()
	if len(sums) != 1 || sums[0] < 1000*1001/2 {
		t.Errorf("the sums are %d, want one that has at least Flink's first file", sums)
	}
}

func TestOneBroadcastCopyCanBeKept(t *testing.T) {
	const sample = "../../../../savepoint/flink/testdata/import/odd"
	build := func(env *weir.Env) error {
		env.FromSlice("lines", []string{"d"}).ConnectBroadcast("uneven", env.FromSlice[string]("none", nil).Broadcast(), func(s *weir.Setup) ruleCounter {
			return ruleCounter{s.BroadcastMap[string, int64]("last")}
		}).Discard("results")
		return nil
	}
	_, printed := importWith(t, sample, build, Options{})
	expectRules(t, sample, build, followFlag(t, Options{}, printed, advice.KeepOneBroadcastCopy()), "map[ann:5 bob:20 zoë:7]")
}
