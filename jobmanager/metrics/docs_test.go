package metrics

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the tables of docs/reference/metrics.md")

// line is a metric in the documentation.
type line struct {
	name, label, help, flink string
	values                   []string // of label
}

// linesOf returns the metrics that have a Weir name. Rows that differ only in a fixed label are
// merged.
func linesOf[T any](rows []row[T]) (all []line) {
	for _, r := range rows {
		if r.name == "" {
			continue
		}
		name, fixed := split(r.name)
		keys, values := []string{}, []string{}
		for _, l := range fixed {
			keys, values = append(keys, l.GetName()), append(values, l.GetValue())
		}
		at := slices.IndexFunc(all, func(l line) bool { return l.name == name })
		if at < 0 {
			at, all = len(all), append(all, line{name: name, label: strings.Join(keys, ", "), help: r.help})
		}
		if len(values) == 1 {
			all[at].values = append(all[at].values, values[0])
		}
		if r.flink != "" {
			all[at].flink = strings.TrimPrefix(all[at].flink+", `"+r.flink+"`", ", ")
		}
	}
	return all
}

func table(b *strings.Builder, title, labels string, all []line) {
	fmt.Fprintf(b, "\n## %s\n\n%s\n\n| metric | meaning | in Flink |\n|---|---|---|\n", title, labels)
	for _, l := range all {
		name := "`" + l.name + "`"
		if l.label != "" {
			name += " by `" + strings.ReplaceAll(l.label, ", ", "`, `") + "`"
		}
		if len(l.values) > 0 {
			name += ": " + strings.Join(l.values, ", ")
		}
		fmt.Fprintf(b, "| %s | %s | %s |\n", name, l.help, l.flink)
	}
}

// idsOf returns the Flink ids of rows, sorted.
func idsOf[T any](rows []row[T]) (all []string) {
	for _, r := range rows {
		if r.flink != "" {
			all = append(all, "`"+r.flink+"`")
		}
	}
	slices.Sort(all)
	return all
}

// documentation returns the generated part of docs/reference/metrics.md.
func documentation() string {
	var b strings.Builder
	table(&b, "Processes",
		"Of JobManagers, TaskManagers and workers. Labels: `process`, which is jobmanager, taskmanager or worker; "+
			"`taskmanager`; of workers those of the job. There are also the metrics `go_…` and `process_…` that programs in Go usually have, of the process that responds.", linesOf(processRows))
	table(&b, "Certificates",
		"Of JobManagers and TaskManagers with TLS. Label: `certificate`, which is process, authority (the CA above it "+
			"that expires first) or rest (one for the REST API alone).", linesOf(certificateRows))
	etcd := []line{{name: prefix + "etcd_request_seconds", help: "Histogram of the time that requests to etcd took."}}
	table(&b, "JobManager", "Of each JobManager, without labels. With several, compare them by Prometheus' `instance`.",
		append(linesOf(jobManagerRows), etcd...))
	table(&b, "Cluster", "Of the leader, without labels.", linesOf(clusterRows))
	table(&b, "Jobs",
		"Of the leader, for jobs that have not ended. Labels: `job`, the name; "+
			"`installed`, the name from `weir upgrade --install`, such as `weirjob/orders`, if there is one; "+
			"`job_id` only if several jobs have the same `job`.", linesOf(jobRows))
	table(&b, "Failed jobs", "Of the leader. Labels: `job`, `installed` and `job_id`.", linesOf(failedRows))
	table(&b, "Waiting operators",
		"Of the leader, while [an operator waits](../monitoring.md#waits-and-warnings). Labels: those of the job; `operator`; `kind`, which is "+
			"source, transform or sink; and `server` and `error` if they are known.", linesOf(waitRows))
	table(&b, "Long calls", "Of the leader. Labels: those of the job, `operator`, `host`, and `call` if it is known.", linesOf(callRows))
	table(&b, "Stores that a job waits for",
		"Of the leader. Labels: those of the job; `kind`, which is checkpoint-store or ha-store; `server`; `host`; `taskmanager` "+
			"unless the leader waits; and `error` unless the store hangs.", linesOf(storeWaitRows))
	table(&b, "Other standstills",
		"Of the leader. Labels: those of the job, `kind` (starting-worker, silent-worker, deploying, initializing, canceling, "+
			"output or ack), `host`, `taskmanager`, and `operator` for a subtask.", linesOf(stallRows))
	table(&b, "Standby copies",
		"Of the leader, only for jobs with `state.standby-copies=1`. Labels: those of the job. The last metric also has `host`, "+
			"and `reason`: no-host, no-disk, no-free-slot, building or behind.",
		append(linesOf(copiesRows), linesOf(uncoveredRows)...))
	table(&b, "Autoscaler",
		"Of the leader, once [the load of a job is measured](../autoscaling.md). Labels: those of the job, and `operator`.", linesOf(adviceRows))
	table(&b, "TaskManagers", "Label: `taskmanager`, its id.", linesOf(taskManagerRows))
	operators := linesOf(subtaskRows)
	for _, p := range programRows {
		l := line{name: prefix + p.name, help: p.help}
		if p.flink != "" {
			l.flink = "`" + p.flink + "`"
		}
		operators = append(operators, l)
	}
	table(&b, "Operators",
		"Of a TaskManager. Labels: those of the job; `operator`, the uid of the first operator of a chain; "+
			"and `taskmanager`. `/metrics?subtasks=true` has a series for each `subtask`.", operators)
	b.WriteString("\n## Ids of Flink\n\nThese are the ids in the REST API. For Prometheus, `.` is `_`, " +
		"and the names begin as in the table.\n\n| of | in Prometheus | ids |\n|---|---|---|\n")
	for _, s := range []struct {
		of, scope string
		ids       []string
	}{
		{"JobManager", ofJobManager, append(idsOf(clusterRows), idsOf(processRows)...)},
		{"job", ofJob, append(idsOf(jobRows), "`lastCheckpointExternalPath`")},
		{"TaskManager", ofTaskManager, append(idsOf(workersRows), "and those of processes, as of the JobManager")},
		{"subtask", ofTask, idsOf(subtaskRows)},
		{
			"operator in a subtask", ofOperator, []string{
				"`numRecordsIn`", "`numRecordsInPerSecond`", "`numRecordsOut`", "`numRecordsOutPerSecond`",
				"`numRecordsSend`", "`currentInputWatermark`",
				"`currentOutputWatermark`", "`watermarkLag`", "`pendingRecords`", "`pendingCommittables`",
				"`numLateRecordsDropped`", "and metrics of the program",
			},
		},
	} {
		fmt.Fprintf(&b, "| %s | `%s…` | %s |\n", s.of, s.scope, strings.Join(s.ids, ", "))
	}
	return b.String()
}

func TestDocumentationIsCurrent(t *testing.T) {
	const path, mark = "../../docs/reference/metrics.md", "<!-- written by go test ./jobmanager/metrics -update -->\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, end, found := strings.Cut(string(page), mark)
	if !found {
		t.Fatalf("%s does not contain %q", path, mark)
	}
	if *update {
		end = documentation()
		if err := os.WriteFile(path, []byte(text+mark+end), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if end != documentation() {
		t.Errorf("%s differs from the tables; type: go test ./jobmanager/metrics -update", path)
	}
}
