package convert

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/handover"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/weirtest"
)

// sampleFolder is the value of the constant FOLDER in Operators.java.
var sampleFolder = "/tmp/" + strings.Repeat("x", 195)

// relocated returns a copy of a sample whose paths lead into a new folder, which has its input.
func relocated(t *testing.T, name string) (sample, folder string) {
	t.Helper()
	sample = t.TempDir()
	folder = sample + "/" + strings.Repeat("x", len(sampleFolder)-len(sample)-1)
	b, err := os.ReadFile(filepath.Join(operatorSamples, name, "_metadata"))
	if err != nil {
		t.Fatal(err)
	}
	createFile(t, sample+"/_metadata", bytes.ReplaceAll(b, []byte(sampleFolder), []byte(folder)))
	for i := range 3 {
		var lines []byte
		for n := range 1000 {
			lines = fmt.Appendln(lines, 1000*i+n+1)
		}
		createFile(t, fmt.Sprintf("%s/in/%d.txt", folder, i), lines)
	}
	return sample, folder
}

func createFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o666); err != nil {
		t.Fatal(err)
	}
}

// sumOfFiles is the Weir counterpart of the Flink job "connectors". uid is the uid of its source.
func sumOfFiles(uid, folder string) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.From(uid, file.Lines(folder+"/in")).
			Map("parse", func(line string) int64 { n, _ := strconv.ParseInt(line, 10, 64); return n }).
			KeyBy(func(int64) string { return "sum" }).Reduce("sum", addSums).Discard("sums")
		return nil
	}
}

func TestFileSourceContinuesWithinAFile(t *testing.T) {
	sample, folder := relocated(t, "connectors")
	createFile(t, folder+"/in/later.txt", []byte("3001\n"))
	from, report := importInto(t, sample, sumOfFiles("files", folder), Options{})
	if from == nil || !strings.Contains(report, "files: 2 left to read, of 3 found") || !strings.Contains(report, "committed by Flink when it stopped") {
		t.Fatal(report)
	}
	for _, warning := range []string{"only if flink stop has succeeded", "only if each line is one record"} {
		if !strings.Contains(report, warning) {
			t.Errorf("no warning has %q: %s", warning, report)
		}
	}
	var sums []int64
	weirtest.Run(t, sumOfFiles("files", folder), weirtest.From(from), weirtest.Setting("parallelism.default", "2"), weirtest.Capture("sums", &sums)).Wait()
	if got, want := slices.Max(sums), int64(3001*3002/2); got != want || len(sums) <= 1001 || len(sums) >= 2001 {
		t.Errorf("the sum is %d after %d more records, want %d after one file, a part of one and the new record", got, len(sums), want)
	}
}

func TestUnfinishedWorkIsRefused(t *testing.T) {
	sample, folder := relocated(t, "unfinished")
	const (
		hidden  = "records in 1 hidden file that only Flink's restore publishes"
		pending = "the sink has 1 commit of transactions or files pending"
		calls   = "2 records whose asynchronous calls have not returned"
		other   = "neither a KafkaSource nor a FileSource"
	)
	check := func(o Options, want ...string) string {
		t.Helper()
		from, report := importInto(t, sample, sumOfFiles("numbers", folder), o)
		for _, text := range []string{hidden, pending, calls, other} {
			if from != nil || strings.Contains(report, text) != slices.Contains(want, text) {
				t.Errorf("want the refusals %q, got %s", want, report)
			}
		}
		return report
	}
	check(Options{}, hidden, pending, calls, other)
	report := check(Options{AssumeStopped: true}, hidden, calls, other)

	var path, target string
	var length int
	if _, err := fmt.Sscanf(report[strings.Index(report, hidden)+len(hidden):], ": %q (%d bytes, to become %q)", &path, &length, &target); err != nil {
		t.Fatal(err, report)
	}
	createFile(t, path, make([]byte, length+1))
	if err := os.Rename(path, target); err != nil {
		t.Fatal(err)
	}
	check(Options{AssumeStopped: true}, hidden, calls, other)
	if err := os.Truncate(target, int64(length)); err != nil {
		t.Fatal(err)
	}
	check(Options{AssumeStopped: true}, calls, other)
}

func TestFailedCommitIsRefused(t *testing.T) {
	sample, folder := relocated(t, "connectors")
	b, err := os.ReadFile(sample + "/_metadata")
	if err != nil {
		t.Fatal(err)
	}
	pending := localFiles(b)[0]
	createFile(t, pending.path, make([]byte, pending.length))
	from, report := importInto(t, sample, sumOfFiles("files", folder), Options{AssumeStopped: true})
	if from != nil || !strings.Contains(report, "has not committed 1 pending file") {
		t.Error(report)
	}
	if err := os.Rename(pending.path, pending.target); err != nil {
		t.Fatal(err)
	}
	if from, report := importInto(t, sample, sumOfFiles("files", folder), Options{}); from == nil {
		t.Error(report)
	}
}

// TestStatesOfSinksAreKnown checks the names of sink states that the samples lack, by giving them
// to states that the samples have.
func TestStatesOfSinksAreKnown(t *testing.T) {
	for _, name := range []string{"remaining_compact_commit_raw_state", "remaining_requests_raw_state"} {
		p := sampleOperator(t, "unfinished", "Sink Committer: pending")
		p.flinkState("streaming_committer_raw_states").Name = name
		if err := checkSink(t.Context(), p); err == nil || !strings.Contains(err.Error(), "wait for their compaction") {
			t.Errorf("%s: %v", name, err)
		}
	}
	p := sampleOperator(t, "connectors", "out")
	p.flinkState("writer_raw_states").Name = "bucket-states"
	p.from.States = append(p.from.States, &checkpoint.State{Name: "max-part-counter", Kind: checkpoint.UnionList})
	var known []string
	p.converted = func(s *checkpoint.State, _, _ string) { known = append(known, s.Name) }
	if err := checkSink(t.Context(), p); err != nil || !slices.Contains(known, "max-part-counter") {
		t.Errorf("got %q, %v", known, err)
	}
}

func TestOtherUIDsAreSuggested(t *testing.T) {
	for _, x := range []struct {
		sample, want string
		build        func(*weir.Env) error
	}{
		{"connectors", "--map-uid files=mine", sumOfFiles("mine", "/in")},
		{"windows", "--map-uid tumbling=mine", twinProgram(nil, namedTwin{"mine", sumTwin(windowsOf(minuteWindows, 0))})},
		{"windows", "--map-uid join=mine", twinProgram(nil, namedTwin{"mine", joinTwin(-20*time.Second, 30*time.Second)})},
	} {
		plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, x.build)
		if err != nil {
			t.Fatal(err)
		}
		uid, _, _ := strings.Cut(strings.TrimPrefix(x.want, "--map-uid "), "=")
		want := strings.Replace(x.want, uid, checkpoint.OperatorID(uid), 1) // Flink 1 stores no uids
		r, err := Import(t.Context(), filepath.Join(operatorSamples, x.sample), "", plan, Options{Check: true})
		if err != nil || !strings.Contains(fmt.Sprint(r.OwnHints), want) {
			t.Errorf("want the hint %q, got %+v, %v", want, r, err)
		}
	}
}

func TestDroppedPositionIsReported(t *testing.T) {
	sample, folder := relocated(t, "connectors")
	for _, uid := range []string{"files", "mine"} {
		from, report := importInto(t, sample, sumOfFiles(uid, folder), Options{})
		if from == nil || strings.Contains(report, "-n drops the position") != (uid == "mine") {
			t.Errorf("%s: %s", uid, report)
		}
	}
}

func TestSourceWithFinishedReaders(t *testing.T) {
	for _, x := range []struct {
		uid      string
		finished int
		ok       bool
	}{{"files", 1, true}, {"files", 2, false}, {"consumer", 1, false}} {
		c := conversion{pair: *sampleOperator(t, "connectors", x.uid)}
		c.to = &metapb.Operator{Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE}
		c.from.Parallelism, c.from.Finished = 2, x.finished
		if err := c.checkFinished(); (err == nil) != x.ok {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestSourceOfAnotherKindFailsByName(t *testing.T) {
	sample, folder := relocated(t, "connectors")
	from, report := importInto(t, sample, sumOfFiles("consumer", folder), Options{})
	if from != nil || !strings.Contains(report, `of the connector "file"`) {
		t.Error(report)
	}
	from, report = importInto(t, sample, func(env *weir.Env) error {
		env.From("files", weirtest.NewFeed[string](t)).Discard("out")
		return nil
	}, Options{})
	if from != nil || !strings.Contains(report, "the program's source reads neither Kafka nor files") {
		t.Error(report)
	}
}

// sampleOperator returns an operator of a sample, without a counterpart.
func sampleOperator(t testing.TB, sample, uid string) *pair {
	t.Helper()
	c, err := checkpoint.Open(t.Context(), filepath.Join(operatorSamples, sample), checkpoint.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &pair{c: c, from: c.Operator(uid), warn: t.Logf, hint: func(advice.Hint) {}}
}

func TestOffsetsOfFlinkKafkaConsumer(t *testing.T) {
	p := sampleOperator(t, "connectors", "consumer")
	got, _, err := readConsumer(t.Context(), p, p.flinkState(consumerState))
	want := "&{[{a 1 7 -1} {orders 0 42 -1} {orders 1 -1 -1} {orders 300 0 -1} {" + strings.Repeat("t", 100) + " 2 8 -1}] false}"
	if err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v, %v; want %s", got, err, want)
	}
}

// javaBytes writes values as Java's DataOutput does. An int has 32 bits, and a []byte is a blob.
func javaBytes(values ...any) (b []byte) {
	for _, v := range values {
		switch v := v.(type) {
		case string:
			b = append(binary.BigEndian.AppendUint16(b, uint16(len(v))), v...)
		case []byte:
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(v))), v...)
		case int:
			b = binary.BigEndian.AppendUint32(b, uint32(v))
		default:
			b, _ = binary.Append(b, binary.BigEndian, v)
		}
	}
	return b
}

func kafkaSplitBytes(partition int, next, end int64) []byte {
	return javaBytes("t", partition, next, end)
}

func TestPositionOfKafkaSource(t *testing.T) {
	split := kafkaSplitBytes
	two := versioned{1, javaBytes(2, "t", 0, "t", 1)}
	for _, x := range []struct {
		name       string
		enumerator versioned
		readers    [][]byte
		want       string
	}{
		{"version 1", two, [][]byte{split(1, 7, noOffset), split(0, 5, noOffset)}, "{[{t 0 5 -1} {t 1 7 -1}] false}"},
		{"version 2", versioned{2, javaBytes(1, "t", 0, 0, true)}, [][]byte{split(0, 5, noOffset)}, "{[{t 0 5 -1}] false}"},
		{"version 3, not assigned", versioned{3, javaBytes(2, 0, split(0, 1, noOffset), 0, split(1, 3, noOffset), 1, true)},
			[][]byte{split(0, 5, noOffset)}, "{[{t 0 5 -1} {t 1 3 -1}] false}"},
		{"bounded and finished", two, [][]byte{split(0, 5, 9)}, "{[{t 0 5 9} {t 1 0 0}] false}"},
		{"earliest", two, [][]byte{split(0, 5, noOffset), split(1, earliestOffset, noOffset)}, "{[{t 0 5 -1} {t 1 -1 -1}] false}"},
		{"committed", two, [][]byte{split(0, 5, noOffset), split(1, committedOffset, noOffset)}, "{[{t 0 5 -1} {t 1 -1 -1}] true}"},
		{"latest", two, [][]byte{split(0, 5, noOffset), split(1, latestOffset, noOffset)}, `no offset for partition 1 of topic "t"`},
		{"version 2, not assigned", versioned{2, javaBytes(1, "t", 0, 1, true)}, nil, `no offset for partition 0 of topic "t"`},
		{"unknown end", two, [][]byte{split(0, 5, latestOffset)}, `the offset at which partition 0 of topic "t" ends`},
		{"twice", two, [][]byte{split(0, 5, noOffset), split(0, 6, noOffset)}, "two readers have partition 0"},
		{"no partitions", versioned{2, javaBytes(0, false)}, nil, "it has no partitions"},
		{"future", versioned{4, nil}, nil, "an enumerator of version 4 is not supported: it is either another source, or a KafkaSource of a connector after 5.0"},
		{"huge count", versioned{1, javaBytes(1 << 27)}, nil, "too early"},
	} {
		var readers []versioned
		for _, b := range x.readers {
			readers = append(readers, versioned{0, b})
		}
		if got, _, err := readKafka(x.enumerator, readers, t.Logf); !strings.Contains(fmt.Sprint(got, err), x.want) {
			t.Errorf("%s: got %v, %v; want %s", x.name, got, err, x.want)
		}
	}
}

func TestRestOfFile(t *testing.T) {
	for _, x := range []struct {
		name  string
		parts []fileSplit
		ok    bool
	}{
		{"lines", []fileSplit{{"f", 0, 10, 10, -1, 3}}, true},
		{"all blocks wait", []fileSplit{{"f", 6, 4, 10, -1, 0}, {"f", 0, 6, 10, -1, 0}}, true},
		{"a block is done", []fileSplit{{"f", 6, 4, 10, -1, 0}}, false},
		{"records of a block", []fileSplit{{"f", 6, 4, 10, -1, 1}, {"f", 0, 6, 10, -1, 0}}, false},
		{"a format with offsets", []fileSplit{{"f", 0, 10, 10, 4, 0}}, false},
	} {
		if got, ok := restOfFile(x.parts); ok != x.ok || ok && got != (handover.File{Path: "f", Size: 10, Lines: x.parts[0].records}) {
			t.Errorf("%s: got %v, %v", x.name, got, ok)
		}
	}
}

func TestFileSourceWithoutFilesIsRefused(t *testing.T) {
	empty := versioned{1, []byte("\xef\xbe\xad\xde\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00")}
	if _, _, err := readFiles(empty, nil, t.Logf); err == nil || !strings.Contains(err.Error(), "either found no file or read all") {
		t.Error(err)
	}
}

func TestWriterOfKafkaSink(t *testing.T) {
	if !isKafkaWriter(versioned{1, javaBytes("prefix")}) || !isKafkaWriter(versioned{2, javaBytes("prefix", 0, 2, 0, 1, "prefix-0-7", int64(7))}) {
		t.Error("the state of a KafkaSink is not recognized")
	}
	if isKafkaWriter(versioned{1, javaBytes(int64(-1), 1, int64(3), "a")}) {
		t.Error("a buffered request is taken for the state of a KafkaSink")
	}
}

func TestSourcePath(t *testing.T) {
	for _, x := range [][2]string{
		{"file:/a/b c", "/a/b c"}, {"/a", "/a"}, {"s3://bucket/a", "s3://bucket/a"}, {"hdfs://host:8020/a", "hdfs://host:8020/a"},
		{"file:/a/../b", ""}, {"a/b", ""}, {"hdfs:/a", ""},
	} {
		r := javaio.FromBytes(nil)
		if got := sourcePath(r, x[0]); (r.Err() != nil) != (x[1] == "") || r.Err() == nil && got != x[1] {
			t.Errorf("%q: got %q, %v; want %q", x[0], got, r.Err(), x[1])
		}
	}
}

func FuzzConnectorStates(f *testing.F) {
	for _, uid := range []string{"files", "hidden", "Sink Committer: pending"} {
		p := sampleOperator(f, "unfinished", uid)
		all, err := versionedEntries(f.Context(), p, p.from.States[len(p.from.States)-1])
		if err != nil || len(all) == 0 {
			f.Fatal(uid, err)
		}
		f.Add(all[0].version, all[0].data)
		if b, _ := p.from.Coordinator(f.Context()); len(b) > 12 {
			f.Add(int32(1), b[12:])
		}
	}
	f.Add(int32(3), javaBytes(1, 0, kafkaSplitBytes(0, 1, noOffset), 1, true))
	f.Add(int32(0), append([]byte{12, 1, 0x96, 0x2f, 2, 1, 0x82, 'a'}, javaBytes(int64(6))...))
	f.Fuzz(func(t *testing.T, version int32, b []byte) {
		v := versioned{version, b}
		if k, _, err := readKafka(v, nil, func(string, ...any) {}); err == nil {
			if _, err := handover.DecodeKafka(handover.State{Kafka: k}.Encode()); err != nil {
				t.Error(err)
			}
		}
		if s, err := readFileSplit(v); err == nil && (s.offset+s.length > s.size || strings.Contains(s.path, "/../")) {
			t.Errorf("accepted %+v", s)
		}
		// These must not panic.
		_, _, _ = readFiles(v, nil, t.Logf)
		_, _ = readKafkaSplit(v)
		_, _ = readConsumerOffset(b)
		_, _ = countCommits(v)
		isKafkaWriter(v)
		localFiles(b)
		readBucket(javaio.FromBytes(b[min(4, len(b)):]), version)
	})
}
