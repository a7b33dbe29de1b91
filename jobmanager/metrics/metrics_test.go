package metrics

import (
	"bytes"
	"crypto/x509"
	"math"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestFlinkID compares FlinkID with the output of Hashing.murmur3_128(0) of Guava 33.4.8 for the
// UTF-8 bytes.
func TestFlinkID(t *testing.T) {
	for uid, want := range map[string]string{
		"":                    "00000000000000000000000000000000",
		"count":               "b71731f1c0df9c3076c4a455334d0ad6",
		"a":                   "897859f6655555855a890e51483ab5e6",
		"parse-lines":         "ac8c2eabb8046bb7a2b8ac9de7be435d",
		"0123456789abcdef":    "a7d14acf946de04bda08a7635c5bc387",
		"0123456789abcdefg":   "def945aa2d61328eee72c306c2f40008",
		"große Städte → Köln": "935a207facee188d41258a8ba8cc3bef",
	} {
		if got := FlinkID(uid); got != want {
			t.Errorf("FlinkID(%q) = %s, Flink has %s", uid, got, want)
		}
	}
}

// TestJavaNumber compares javaNumber with the output of OpenJDK 17.
func TestJavaNumber(t *testing.T) {
	for want, v := range map[string]float64{
		"0.0": 0, "1.0": 1, "12.35": 12.35, "1.0E7": 1e7, "9999999.0": 9999999, "0.001": 1e-3, "9.9E-4": 0.00099,
		"1.0E-4": 1e-4, "1.234567895E8": 123456789.5,
		"0.3333333333333333": 1.0 / 3, "-5.0": -5, "1.0E21": 1e21, "1.7976931348623157E308": math.MaxFloat64,
		"-9.223372036854776E18": math.MinInt64,
		"NaN":                   math.NaN(), "Infinity": math.Inf(1), "-Infinity": math.Inf(-1),
	} {
		if got := javaNumber(v, 64); got != want {
			t.Errorf("%v is %s, Java has %s", v, got, want)
		}
	}
	if got := javaNumber(float64(float32(1)/3), 32); got != "0.33333334" {
		t.Errorf("a third as a float is %s", got)
	}
}

// units matches the metric names that end in a unit, and the few names that need none.
var units = regexp.MustCompile(`_(seconds|files|bytes|total|buffers|channels|records|transactions|cores|goroutines|threads|fds|slots|workers|subtasks|connected|running|failed|epoch|progress|free|wanted|parallelism|ratio|hosts|uncovered)$|^(leader|jobs|slots|taskmanagers)$`)

func checkRows[T any](t *testing.T, rows []row[T], seen map[string]string) {
	t.Helper()
	for _, r := range rows {
		name, _, labelled := strings.Cut(r.name, "{")
		switch {
		case r.name == "":
			if r.flink == "" || r.help != "" {
				t.Errorf("%q is a metric of nobody, or has a help that nobody reads", r.flink)
			}
			continue
		case !units.MatchString(name):
			t.Errorf("%s does not say its unit", name)
		case strings.HasSuffix(name, "_total") != (r.kind == counter):
			t.Errorf("%s: counters, and only they, end in _total", name)
		case seen[name] == "" && r.help == "":
			t.Errorf("%s has no help", name)
		case seen[name] != "" && !labelled:
			t.Errorf("%s is there twice", name)
		}
		if seen[name] == "" {
			seen[name] = r.help
		}
	}
}

func TestTable(t *testing.T) {
	seen := map[string]string{}
	checkRows(t, processRows, seen)
	checkRows(t, taskManagerRows, seen)
	checkRows(t, workersRows, seen)
	checkRows(t, jobManagerRows, seen)
	checkRows(t, clusterRows, seen)
	checkRows(t, jobRows, seen)
	checkRows(t, adviceRows, seen)
	checkRows(t, copiesRows, seen)
	checkRows(t, uncoveredRows, seen)
	checkRows(t, failedRows, seen)
	checkRows(t, certificateRows, seen)
	checkRows(t, subtaskRows, seen)
	ids := map[string]bool{}
	for _, r := range subtaskRows {
		if r.flink != "" && ids[r.flink] {
			t.Errorf("Flink's %s is there twice", r.flink)
		}
		ids[r.flink] = true
	}
}

var now = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)

// graph is source "lines" ─▶ "parse", in one vertex, ─hash─▶ sink "count".
func graph(t testing.TB, parallelism int) *job.Graph {
	g, err := job.NewGraph(&metapb.Plan{Name: "words", Operators: []*metapb.Operator{
		{Uid: "lines", Name: "read lines", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{Uid: "parse", Name: "parse", Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, Inputs: []*metapb.Input{
			{Distribution: metapb.Distribution_DISTRIBUTION_FORWARD},
		}},
		{Uid: "count", Name: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: []*metapb.Input{
			{From: 1, Distribution: metapb.Distribution_DISTRIBUTION_HASH},
		}},
	}}, parallelism)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// worker returns the stats of a worker that runs all subtasks of a job. Subtask i has read 100 + i
// records in 10 s.
func worker(t testing.TB, id, name string, parallelism int) stats.Worker {
	w := stats.Worker{Process: &weirpb.Process{
		ResidentBytes: 1 << 20, HeapBytes: 1 << 19, StateLimitBytes: 100, ExchangeLimitBytes: 2 * segment,
		ExchangeBytes: segment, Cores: 2,
	}}
	w.Job = stats.Job{ID: id, Name: name, Graph: graph(t, parallelism)}
	recent := stats.Recent{}
	report := &weirpb.Report{}
	for _, s := range w.Graph.Subtasks() {
		i := uint64(s.Index)
		at := now.Add(-time.Duration(1+i) * time.Second).UnixMilli()
		c := &weirpb.Counters{
			Vertex: uint32(s.Vertex), Subtask: uint32(i), Epoch: 7, Attempt: 2, RecordsIn: 100 + i, RecordsOut: 50,
			BusyMs: 6000, IdleMs: 3000, BackpressuredMs: 1000,
			Watermark: &at, BytesIn: 10, BytesOut: 20, QueuedIn: 1, QueueLimit: 8,
		}
		if s.Vertex == 0 {
			c.User = []*weirpb.Counter{{Name: "records-lag", Value: 5, Operator: 1}, {
				Name: "bad lines", Value: 3, Operator: 2,
			}, {Name: "old", Value: 1}}
			c.Gauges = []*weirpb.Gauge{{Name: "queue", Value: 1.5, Operator: 2}}
			c.Histograms = []*weirpb.Histogram{
				{
					Name: "took", Operator: 2, Bounds: []float64{1, 10}, Counts: []uint64{2, 1, 1}, Sum: 25,
					Squares: 500, Least: 0.5, Most: 20,
				},
			}
		}
		report.Subtasks = append(report.Subtasks, c)
	}
	recent.Add(now, report)
	for _, s := range w.Graph.Subtasks() {
		at, ok := recent.Subtask(s, job.Attempt{Epoch: 7, N: 2})
		if !ok {
			t.Fatal("no counters of ", s)
		}
		w.Subtasks = append(w.Subtasks, at)
	}
	return w
}

func taskManager(t testing.TB, parallelism int) *stats.TaskManager {
	return &stats.TaskManager{
		ID: "tm-1", Host: "10.0.0.1", Version: "0.2.0", Slots: 4, Connected: true, Memory: 1 << 30,
		Process: &weirpb.Process{ResidentBytes: 1 << 20, Cores: 2},
		Workers: []stats.Worker{worker(t, strings.Repeat("a", 32), "words (v1)", parallelism)},
	}
}

// parsed writes metrics in the text format, parses them as Prometheus does, and returns the value
// of each series.
func parsed(t *testing.T, all []*dto.MetricFamily) map[string]float64 {
	t.Helper()
	var text bytes.Buffer
	for _, m := range all {
		if _, err := expfmt.MetricFamilyToText(&text, m); err != nil {
			t.Fatal(err)
		}
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	read, err := parser.TextToMetricFamilies(&text)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text.String())
	}
	series := map[string]float64{}
	for name, m := range read {
		for _, s := range m.Metric {
			var pairs []string
			for _, l := range s.Label {
				pairs = append(pairs, l.GetName()+"="+l.GetValue())
			}
			slices.Sort(pairs)
			key := name + "{" + strings.Join(pairs, ",") + "}"
			if _, twice := series[key]; twice {
				t.Errorf("%s is there twice", key)
			}
			series[key] = s.GetGauge().GetValue() + s.GetCounter().GetValue() + s.GetHistogram().GetSampleSum() +
				s.GetSummary().GetSampleSum()
		}
	}
	return series
}

func want(t *testing.T, series, want map[string]float64) {
	t.Helper()
	for key, v := range want {
		if got, ok := series[key]; !ok || math.Abs(got-v) > 1e-9 {
			t.Errorf("%s is %v (there: %v), want %v", key, got, ok, v)
		}
	}
	if t.Failed() {
		for _, key := range slices.Sorted(func(yield func(string) bool) {
			for key := range series {
				if !yield(key) {
					return
				}
			}
		}) {
			t.Log(key, series[key])
		}
	}
}

func TestOfTaskManager(t *testing.T) {
	const words = "job=words (v1),operator="
	want(t, parsed(t, OfTaskManager(taskManager(t, 3), now, false)), map[string]float64{
		"weir_build_info{version=0.2.0}":                                                     1,
		"weir_process_resident_memory_bytes{process=taskmanager,taskmanager=tm-1}":           1 << 20,
		"weir_process_resident_memory_bytes{job=words (v1),process=worker,taskmanager=tm-1}": 1 << 20,
		"weir_taskmanager_connected{taskmanager=tm-1}":                                       1,
		"weir_operator_records_in_total{" + words + "lines,taskmanager=tm-1}":                303,
		"weir_operator_busy_seconds_total{" + words + "lines,taskmanager=tm-1}":              18,
		"weir_operator_watermark_lag_seconds{" + words + "count,taskmanager=tm-1}":           3,
		"weir_operator_watermark_seconds{" + words + "count,taskmanager=tm-1}":               float64(now.Unix()) - 3,
		"weir_operator_lag_records{" + words + "lines,taskmanager=tm-1}":                     15,
		"weir_user_bad_lines_total{" + words + "parse,taskmanager=tm-1}":                     9,
		"weir_user_old_total{" + words + "lines,taskmanager=tm-1}":                           3,
		"weir_user_queue{" + words + "parse,taskmanager=tm-1}":                               4.5,
		"weir_user_took{" + words + "parse,taskmanager=tm-1}":                                75,
	})
	want(t, parsed(t, OfTaskManager(taskManager(t, 3), now, true)), map[string]float64{
		"weir_operator_records_in_total{" + words + "lines,subtask=2,taskmanager=tm-1}": 102,
		"weir_user_bad_lines_total{" + words + "parse,subtask=1,taskmanager=tm-1}":      3,
	})
}

func TestOfCertificates(t *testing.T) {
	want(t, parsed(t, OfCertificates(map[string]*x509.Certificate{
		"authority": {NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Minute)},
	}, now)), map[string]float64{
		"weir_certificate_remaining_seconds{certificate=authority}": 60,
		"weir_certificate_lifetime_seconds{certificate=authority}":  3660,
	})
}

// TestSameName checks that two jobs with the same name get the label job_id, which is otherwise
// omitted.
func TestSameName(t *testing.T) {
	tm := taskManager(t, 1)
	tm.Workers = append(tm.Workers, worker(t, strings.Repeat("b", 32), "words (v1)", 1))
	want(t, parsed(t, OfTaskManager(tm, now, false)), map[string]float64{
		"weir_operator_subtasks{job=words (v1),job_id=" + strings.Repeat("b", 32) +
			",operator=count,taskmanager=tm-1}": 1,
	})
}

func TestFlinkOfTaskManager(t *testing.T) {
	id, lines := strings.Repeat("a", 32), FlinkID("lines")
	task := "host=10_0_0_1,job_id=" + id + ",job_name=words__v1_,"
	labels := func(operator, name string) string {
		if operator != "" {
			operator = "operator_id=" + FlinkID(operator) + ",operator_name=" + name + ","
		}
		return "{" + task + operator + "subtask_index=2,task_attempt_id=" + id + "_" + lines +
			"_2_1,task_attempt_num=1,task_id=" + lines +
			",task_name=Source:_read_lines____parse,tm_id=tm_1}"
	}
	series := parsed(t, FlinkOfTaskManager(taskManager(t, 3), now))
	want(t, series, map[string]float64{
		"flink_taskmanager_job_task_numRecordsIn" + labels("", ""):                                   102,
		"flink_taskmanager_job_task_numRecordsInPerSecond" + labels("", ""):                          10.2,
		"flink_taskmanager_job_task_busyTimeMsPerSecond" + labels("", ""):                            600,
		"flink_taskmanager_job_task_isBackPressured" + labels("", ""):                                0,
		"flink_taskmanager_job_task_Shuffle_Netty_Input_Buffers_inPoolUsage" + labels("", ""):        0.125,
		"flink_taskmanager_job_task_operator_numRecordsOut" + labels("lines", "Source:_read_lines"):  102,
		"flink_taskmanager_job_task_operator_pendingRecords" + labels("lines", "Source:_read_lines"): 5,
		"flink_taskmanager_job_task_operator_bad_lines" + labels("parse", "parse"):                   3,
		"flink_taskmanager_job_task_operator_took" + labels("parse", "parse"):                        25,
		"flink_taskmanager_Status_JVM_Memory_Heap_Max{host=10_0_0_1,tm_id=tm_1}":                     1 << 30,
		"flink_taskmanager_Status_Shuffle_Netty_UsedMemorySegments{host=10_0_0_1,tm_id=tm_1}":        1,
	})
}

// jobManager returns the stats of a leader with one job.
func jobManager() *stats.JobManager {
	var requests stats.Durations
	requests.Add(3 * time.Millisecond)
	requests.Add(20 * time.Second)
	r := stats.Running{
		Job: stats.Job{ID: strings.Repeat("a", 32), Name: "words"}, State: "RUNNING", Since: now.Add(-time.Minute),
		Restarts: 2, Completed: 5, Aborted: 1, InProgress: 1,
	}
	r.Last = &stats.Checkpoint{
		ID: 9, At: now.Add(-8 * time.Second), Duration: 1500 * time.Millisecond,
		Phases: &stats.Phases{Sync: 20 * time.Millisecond}, NewBytes: 100, Bytes: 1000, Path: "/c/chk-9",
	}
	r.Recoveries.Count[stats.ProcessLost] = 1
	r.Recoveries.Spent[stats.ProcessLost] = [stats.RecoveryPhases]time.Duration{
		time.Second, 2 * time.Second, time.Second, time.Second,
	}
	return &stats.JobManager{
		Host: "10.0.0.9", Version: "0.2.0", Process: &weirpb.Process{LimitBytes: 1 << 30, Cores: 2}, Leads: true,
		Epoch: 7, Store: requests.Read(),
		Cluster: &stats.Cluster{TaskManagers: 2, Slots: 8, FreeSlots: 3, Failed: 1, Jobs: []stats.Running{r}},
	}
}

func TestOfJobManager(t *testing.T) {
	want(t, parsed(t, OfJobManager(jobManager(), now)), map[string]float64{
		"weir_leader{}": 1, "weir_taskmanagers{}": 2, "weir_slots_free{}": 3, "weir_jobs{state=running}": 1,
		"weir_jobs{state=failed}":                                                     1,
		"weir_etcd_request_seconds{}":                                                 20.003,
		"weir_job_running{job=words}":                                                 1,
		"weir_job_uptime_seconds{job=words}":                                          60,
		"weir_job_restarts_total{job=words}":                                          2,
		"weir_job_checkpoints_total{job=words,result=failed}":                         1,
		"weir_job_last_checkpoint_age_seconds{job=words}":                             8,
		"weir_job_last_checkpoint_duration_seconds{job=words}":                        1.5,
		"weir_job_last_checkpoint_phase_seconds{job=words,phase=sync}":                0.02,
		"weir_job_recoveries_total{cause=process_lost,job=words}":                     1,
		"weir_job_recovery_seconds_total{cause=process_lost,job=words,phase=stop}":    1,
		"weir_job_recovery_seconds_total{cause=process_lost,job=words,phase=delay}":   2,
		"weir_job_recovery_seconds_total{cause=process_lost,job=words,phase=prepare}": 1,
		"weir_job_recovery_seconds_total{cause=process_lost,job=words,phase=start}":   1,
	})
	standby := &stats.JobManager{Process: &weirpb.Process{}}
	want(t, parsed(t, OfJobManager(standby, now)), map[string]float64{"weir_leader{}": 0})
	of := "{host=10_0_0_9,job_id=" + strings.Repeat("a", 32) + ",job_name=words}"
	want(t, parsed(t, FlinkOfJobManager(jobManager(), now)), map[string]float64{
		"flink_jobmanager_numRunningJobs{host=10_0_0_9}": 1, "flink_jobmanager_taskSlotsAvailable{host=10_0_0_9}": 3,
		"flink_jobmanager_job_numberOfFailedCheckpoints" + of:  1,
		"flink_jobmanager_job_lastCheckpointDuration" + of:     1500,
		"flink_jobmanager_job_lastCheckpointExternalPath" + of: 0, "flink_jobmanager_job_uptime" + of: 60000,
	})
}

func TestIDs(t *testing.T) {
	w := worker(t, strings.Repeat("a", 32), "words", 2)
	got := map[string]string{}
	for _, m := range SubtaskMetrics(&w.Job, &w.Subtasks[1], now) {
		if _, twice := got[m.ID]; twice {
			t.Errorf("%s is there twice", m.ID)
		}
		got[m.ID] = m.Text()
	}
	for id, want := range map[string]string{
		"numRecordsIn": "101", "numRecordsInPerSecond": "10.1", "busyTimeMsPerSecond": "600.0",
		"idleTimeMsPerSecond": "300", "isBackPressured": "false",
		"Shuffle.Netty.Input.Buffers.inPoolUsage": "0.125", "Source__read_lines.numRecordsIn": "101",
		"Source__read_lines.numRecordsInPerSecond": "10.1",
		"Source__read_lines.pendingRecords":        "5", "parse.bad lines": "3", "parse.took_max": "20",
		"parse.took_mean": "6.25", "parse.took_median": "1.0",
	} {
		if got[id] != want {
			t.Errorf("%s is %q, want %q", id, got[id], want)
		}
	}
}

// TestInputWatermark checks that only subtasks with inputs report currentInputWatermark.
func TestInputWatermark(t *testing.T) {
	w := worker(t, strings.Repeat("a", 32), "words", 1)
	for i, want := range []string{"", strconv.FormatInt(now.Add(-time.Second).UnixMilli(), 10)} {
		got := ""
		for _, m := range SubtaskMetrics(&w.Job, &w.Subtasks[i], now) {
			if m.ID == "currentInputWatermark" {
				got = m.Text()
			}
		}
		if got != want {
			t.Errorf("%v has %q, want %q", w.Subtasks[i].ID, got, want)
		}
	}
}

func TestTaskName(t *testing.T) {
	forward := func(from uint32) []*metapb.Input {
		return []*metapb.Input{{From: from, Distribution: metapb.Distribution_DISTRIBUTION_FORWARD}}
	}
	g, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{
		{Uid: "a", Name: "a", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{Uid: "b", Name: "b", Inputs: forward(0)},
		{Uid: "c", Name: "c", Inputs: forward(1)},
		{Uid: "d", Name: "d", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: forward(0)},
	}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if got := taskName(g, 0); got != "Source: a -> (b -> c, d: Writer)" {
		t.Errorf("the vertex is called %q", got)
	}
}

func TestExporter(t *testing.T) {
	tm, exporter := taskManager(t, 2), NewExporter()
	get := func(query string) (string, error) {
		w := httptest.NewRecorder()
		err := exporter.Serve(w, httptest.NewRequest("GET", "/metrics"+query, nil),
			func(subtasks bool) []*dto.MetricFamily { return OfTaskManager(tm, now, subtasks) },
			func() []*dto.MetricFamily { return FlinkOfTaskManager(tm, now) })
		return w.Body.String(), err
	}
	for query, has := range map[string]string{
		"": "\ngo_goroutines ", "?names=weir&subtasks=true": `subtask="1"`,
		"?names=flink": "\nflink_taskmanager_job_task_numRecordsIn{",
	} {
		if text, err := get(query); err != nil || !strings.Contains(text, has) {
			t.Errorf("%s: %v, without %q", query, err, has)
		}
	}
	if text, _ := get("?names=flink"); strings.Contains(text, "\nweir_") || strings.Contains(text, "\ngo_") {
		t.Error("names=flink has others")
	}
	if _, err := get("?names=Flink"); err == nil {
		t.Error("unknown names were accepted")
	}
}

// BenchmarkMetrics measures /metrics of a TaskManager with 1,000 subtasks.
func BenchmarkMetrics(b *testing.B) {
	tm, exporter := taskManager(b, 500), NewExporter()
	for _, query := range []string{"", "?subtasks=true", "?names=flink"} {
		b.Run(query, func(b *testing.B) {
			for b.Loop() {
				w := httptest.NewRecorder()
				if err := exporter.Serve(w, httptest.NewRequest("GET", "/metrics"+query, nil),
					func(subtasks bool) []*dto.MetricFamily {
						return OfTaskManager(tm, now, subtasks)
					}, func() []*dto.MetricFamily { return FlinkOfTaskManager(tm, now) }); err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(float64(w.Body.Len()), "bytes")
			}
		})
	}
}

func TestScheduledSavepoints(t *testing.T) {
	const age = "weir_job_scheduled_savepoint_age_seconds{job=words}"
	m := jobManager()
	if v, ok := parsed(t, OfJobManager(m, now))[age]; ok {
		t.Errorf("a job without a schedule has the age %v", v)
	}
	m.Cluster.Jobs[0].SavepointInterval, m.Cluster.Jobs[0].SavepointAt = time.Hour, now.Add(-time.Minute)
	want(t, parsed(t, OfJobManager(m, now)), map[string]float64{
		age: 60, "weir_job_scheduled_savepoint_interval_seconds{job=words}": 3600,
	})
}
