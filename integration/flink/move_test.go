//go:build cluster && servers

package flink

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

func TestMain(m *testing.M) { harness.Main(m, 1) }

// kinds has the first words of the jobs' lines: two for the keyed function and its timers, and one
// each for tumbling, session and sliding windows.
var kinds = []string{"booked", "settled", "minute", "visit", "recent"}

// TestMoveFromFlink checks that the committed output is the same whether Flink processes a whole
// topic, or Flink the first half and Weir the rest. Flink runs with parallelism 2, and Weir with 3.
func TestMoveFromFlink(t *testing.T) {
	moves := []struct{ format, backend string }{
		{"canonical", "hashmap"}, {"canonical", "rocksdb"}, {"native", "hashmap"}, {"native", "rocksdb"},
	}
	program := harness.Binary(t, "./integration/flink/payments")
	harness.Weir(t) // built now, while no server competes for the CPUs
	// With the default, an overloaded machine fences the broker.
	kafka := servers.StartKafka(t, "broker.session.timeout.ms=600000")
	alone := newTopics(t, kafka.Address, "alone")
	alone.send(t, payments()...)
	args := []string{kafka.Address, "alone=hashmap"}
	var halves []*topics
	for _, m := range moves {
		p := newTopics(t, kafka.Address, m.format+"-"+m.backend)
		p.send(t, payments()[:paymentCount/2]...)
		halves, args = append(halves, p), append(args, p.name+"="+m.backend)
	}
	flink := servers.StartFlink(t, "testdata", "Cluster", args...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("Flink's output ends with:\n%s", flink.Output())
		}
	})
	client := servers.NewFlinkClient(t, flink.Address)

	id := flink.AwaitJob(alone.name)
	alone.awaitBooked(t, paymentCount)
	runFlink(t, client, "stop", "--drain", "--savepointPath", harness.Folder(t), id)
	want := alone.output(t)
	if n := countKinds(want); n["booked"] != paymentCount || n["settled"] != paymentCount {
		t.Fatalf("Flink alone has not booked and settled %d payments: %v", paymentCount, n)
	}

	for i, m := range moves {
		p := halves[i]
		id := flink.AwaitJob(p.name)
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			p.awaitBooked(t, paymentCount/2)
			for _, kind := range kinds {
				p.written.await(t, kind)
			}
			c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2})
			mv := move{cluster: c, flink: client, job: id, format: m.format, topics: p,
				program: []string{program, "--", "--kafka", kafka.Address, "--topics", p.name}}
			byFlink := mv.followPage(t)

			p.awaitBooked(t, paymentCount)
			if j := c.Describe("payments"); j.Parallelism != 3 {
				t.Errorf("Weir runs with parallelism %d, want 3", j.Parallelism)
			}
			c.Must("stop", "payments", "--drain", "--savepointPath", filepath.Join(c.Dir, "drained"))
			got := p.output(t)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Fatalf("the output differs (-Flink alone, +Flink and Weir):\n%.4000s", diff)
			}
			t.Logf("%d lines equal those of Flink alone: %v, of which Flink wrote %v", len(got), countKinds(got), byFlink)
		})
	}
}

func countKinds(lines []string) map[string]int {
	n := map[string]int{}
	for _, l := range lines {
		kind, _, _ := strings.Cut(l, " ")
		n[kind]++
	}
	return n
}

// move is the move of one job.
type move struct {
	cluster     *harness.Cluster
	flink       servers.FlinkClient
	job, format string // the id of Flink's job, and the type of its savepoints
	topics      *topics
	program     []string // the binary and its arguments
}

// followPage runs the commands of the manual. The second half of the input arrives when Flink has
// stopped. The result counts the lines that Flink has committed.
func (m move) followPage(t *testing.T) (byFlink map[string]int) {
	t.Helper()
	var savepoint string
	page := harness.DocSection(t, "from-flink.md", "Move a job")
	for _, line := range regexp.MustCompile(`(?m)^ {4,}((?:flink|weir) .*)$`).FindAllStringSubmatch(page, -1) {
		words := strings.Fields(strings.NewReplacer("JOB_ID", m.job, "SAVEPOINT", savepoint,
			"/backup", m.cluster.Dir, "./payments", m.program[0]).Replace(line[1]))
		if words[0] == "weir" {
			if slices.Contains(words, m.program[0]) {
				words = append(words, m.program[1:]...)
			}
			if i := slices.Index(words, "--assume-stopped"); i >= 0 {
				r := m.cluster.Run(slices.Concat(words[1:i], words[i+1:])...)
				if r.Code != 5 || !strings.Contains(r.String(), "--assume-stopped") {
					t.Errorf("the pending transactions of a job that runs are not refused: %v", r)
				}
			}
			r := m.cluster.Must(words[1:]...)
			t.Logf("%s\n%.4000s%s", line[1], r.Stdout, r.Stderr)
			continue
		}
		savepoint = runFlink(t, m.flink, slices.Insert(words[1:], 1, "--type", m.format)...)
		if words[1] == "stop" {
			byFlink = countKinds(m.topics.output(t))
			m.topics.send(t, payments()[paymentCount/2:]...)
		}
	}
	if byFlink["booked"] != paymentCount/2 {
		t.Fatalf("after the commands of the page, Flink has committed %v, want %d payments", byFlink, paymentCount/2)
	}
	return byFlink
}

// runFlink runs a command of Flink that takes a savepoint, and returns the path that it prints.
func runFlink(t *testing.T, client servers.FlinkClient, args ...string) string {
	t.Helper()
	args = slices.Insert(args, 1, "-Dclient.timeout=5min")
	r := harness.BeginProgram(t, harness.Scratch, client.Command(args...), append([]string{"flink"}, args...)...).Await()
	m := regexp.MustCompile(`Savepoint completed\. Path: (\S+)`).FindStringSubmatch(r.Stdout)
	if r.Code != 0 || m == nil {
		t.Fatalf("flink %s: %v", strings.Join(args, " "), r)
	}
	return m[1]
}
