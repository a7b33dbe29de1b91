package history

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"testing/fstest"
	"time"

	"github.com/weirstream/weir/client/api"
)

const goldenJob = "feeeb314fcfff289ef01b6eb1bb4f08d"

// storageWithLine returns a storage folder in which a log of goldenJob has one line.
func storageWithLine(t *testing.T, folder, line string) string {
	t.Helper()
	dir := t.TempDir()
	name := folder + "/weir/" + goldenJob + "/0000000000000001.jsonl"
	if err := os.CopyFS(dir, fstest.MapFS{name: {Data: []byte(line + "\n")}}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestEventsGolden reads a line that release 65fb166 has written.
func TestEventsGolden(t *testing.T) {
	const stored = `{"time":"2026-12-21T04:59:57.461090778Z","epoch":2,"type":"CHECKPOINT_COMPLETED",` +
		`"text":"terminal","checkpoint":1,"bytes":7902,"duration-ms":34}`
	want := []api.Event{{
		Seq: 1, Time: time.Date(2026, 12, 21, 4, 59, 57, 461090778, time.UTC), Epoch: 2,
		Type: "CHECKPOINT_COMPLETED", Text: "terminal", Checkpoint: 1, Bytes: 7902, DurationMS: 34,
	}}
	dir := storageWithLine(t, "events", stored)
	got, err := ReadEvents(dir, "weir", goldenJob, 0, 10)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read as %+v, %v", got, err)
	}
}

// TestFiguresGolden fixes the layout of a line of the metrics log.
func TestFiguresGolden(t *testing.T) {
	const stored = `{"time":"2026-12-21T05:00:00Z","seconds":60,"epoch":2,` +
		`"operators":[{"uid":"count","in":3,"out":4,"busy":0.5,"backpressured":0.25,"lag-ms":7}]}`
	want := []api.Figures{{
		Time: time.Date(2026, 12, 21, 5, 0, 0, 0, time.UTC), Seconds: 60, Epoch: 2,
		Operators: []api.OperatorFigures{{UID: "count", In: 3, Out: 4, Busy: 0.5, Backpressured: 0.25, LagMS: new(int64(7))}},
	}}
	dir := storageWithLine(t, "figures", stored)
	got, err := ReadFigures(dir, "weir", goldenJob, time.Time{})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read as %+v, %v", got, err)
	}
	if got, err := json.Marshal(want[0]); err != nil || string(got) != stored {
		t.Errorf("written as %s, %v", got, err)
	}
}

// TestSummaryGolden reads a log whose second and third lines are only in its summary.
func TestSummaryGolden(t *testing.T) {
	const stored = `{"version":1,"next":{"seq":4,"epoch":2},"events":[` +
		`{"seq":3,"time":"2026-12-21T05:00:00Z","epoch":2,"type":"FAILURE","text":"lost"}]}`
	dir := storageWithLine(t, "events", `{"epoch":1}`)
	err := os.CopyFS(dir+"/events/weir/"+goldenJob, fstest.MapFS{
		"summary-0000000000000004.json": {Data: []byte(stored)},
		"0000000000000004.jsonl":        {Data: []byte(`{"epoch":2}`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	failure := api.Event{Seq: 3, Time: time.Date(2026, 12, 21, 5, 0, 0, 0, time.UTC), Epoch: 2, Type: "FAILURE", Text: "lost"}
	got, err := ReadEvents(dir, "weir", goldenJob, 0, 10)
	if err != nil || !reflect.DeepEqual(got, []api.Event{{Seq: 1, Epoch: 1}, failure, {Seq: 4, Epoch: 2}}) {
		t.Errorf("read as %+v, %v", got, err)
	}
	s := logSummary{Next: position{4, 2}, Events: []api.Event{failure}}
	if got, err := s.encode(); err != nil || string(got) != stored {
		t.Errorf("written as %s, %v", got, err)
	}
}
