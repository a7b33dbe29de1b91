package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
)

// appendLines appends one event per text to the log o and flushes it.
func appendLines(t *testing.T, o *objectLogs, lines ...string) error {
	t.Helper()
	for _, text := range lines {
		b, err := json.Marshal(api.Event{Epoch: o.epoch, Text: text})
		if err != nil {
			t.Fatal(err)
		}
		if err := o.write(id, append(b, '\n'), false); err != nil {
			t.Fatal(err)
		}
	}
	return o.flush()
}

// TestObjects checks that each new leader continues a log in an object store, and that readers skip
// pieces from a deposed leader.
func TestObjects(t *testing.T) {
	store := objstore.NewMemory("bucket")
	objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
	const at = "s3://bucket/ha"
	if _, err := ReadEvents(at, "weir", id, 0, 10); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("an unknown job: %v", err)
	}
	l := open(t, at, 3)
	l.Append(id, api.Event{Text: "one"})
	l.Append(id, api.Event{Text: "two"})
	l.Close()
	leader := func(epoch uint64) *objectLogs { return &objectLogs{store, epoch, map[job.ID]*tail{}} }
	former, next := leader(5), leader(9)
	for _, step := range []struct {
		by   *objectLogs
		text string
	}{
		{former, "three"}, {next, "four"}, {former, "nobody reads this"}, {former, "nor this"}, {next, "five"},
		{leader(12), "six"},
	} {
		if err := appendLines(t, step.by, step.text); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := texts(t, at, 0, 10), "1:one@3 2:two@3 3:three@5 4:four@9 5:five@9 6:six@12"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	l = open(t, at, 12)
	l.Forget(id)
	l.Close()
	if _, err := ReadEvents(at, "weir", id, 0, 10); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a job that is forgotten: %v", err)
	}
}

// TestPieces checks that every line is stored exactly once and that the number of objects in the
// log stays bounded, even if the store fails at random.
func TestPieces(t *testing.T) {
	store := storetest.Seeded(objstore.NewMemory("bucket"), 7, storetest.Rates{
		storetest.Fail: 0.01, storetest.Applied: 0.03, storetest.Lost: 0.03,
	})
	var want []string
	var o *objectLogs
	for i := range 1000 {
		if i%250 == 0 {
			for i > 0 && o.flush() != nil { // a resigning leader flushes its lines
			}
			o = &objectLogs{store, uint64(i + 1), map[job.ID]*tail{}}
		}
		want = append(want, fmt.Sprintf("%d:%d@%d", i+1, i, o.epoch))
		_ = appendLines(t, o, fmt.Sprint(i)) // after an error, the next flush retries
	}
	for o.flush() != nil {
	}
	store.Heal()
	objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
	if got := texts(t, "s3://bucket", 0, 2000); got != strings.Join(want, " ") {
		t.Errorf("the log is %s", got)
	}
	if all, err := o.piecesOf(id); err != nil || len(all) >= 2*maxPieces {
		t.Errorf("%d pieces, %v", len(all), err)
	}
}

// TestRoutineLines checks that completed checkpoints cost one write a minute, that other events are
// written within seconds, and that Flush makes all lines readable.
func TestRoutineLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := objstore.NewMemory("bucket")
		objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
		const at = "s3://bucket/ha"
		l := open(t, at, 1)
		defer l.Close()
		expect := func(when string, objects, lines int) {
			t.Helper()
			synctest.Wait()
			pieces, err := (&objectLogs{store: store}).piecesOf(id)
			all, rerr := ReadEvents(at, "weir", id, 0, 1000)
			if err != nil || rerr != nil || len(pieces) != objects || len(all) != lines {
				t.Errorf("%s: %d objects with %d lines (%v, %v), want %d with %d",
					when, len(pieces), len(all), err, rerr, objects, lines)
			}
		}
		for range 20 {
			l.Append(id, api.Event{Type: api.EventCheckpointCompleted})
			<-time.After(7 * time.Second)
		}
		expect("after 140 s", 2, 18)
		l.Append(id, api.Event{Type: api.EventCheckpointFailed})
		<-time.After(flushInterval)
		expect("after a failure", 3, 21)
		l.Append(id, api.Event{Type: api.EventCheckpointCompleted})
		l.Flush(t.Context())
		expect("after Flush", 4, 22)
	})
}
