package history

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/statebackend/objstore"
)

// meteredStore counts the bytes of the objects that are opened.
type meteredStore struct {
	objstore.Store
	bytes int64
}

func (m *meteredStore) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := m.Store.Open(ctx, name)
	if err == nil {
		m.bytes += r.Size()
	}
	return r, err
}

func newMeteredBucket() *meteredStore {
	m := &meteredStore{Store: objstore.NewMemory("bucket")}
	objstore.Register("s3", func(string) (objstore.Store, error) { return m, nil })
	return m
}

// checkRead fails the test if read takes more than a few segments from the bucket.
func (m *meteredStore) checkRead(t *testing.T, what string, segments int64, read func()) {
	t.Helper()
	m.bytes = 0
	read()
	if m.bytes > 0 {
		t.Logf("%s: %d KiB read", what, m.bytes>>10)
	}
	if m.bytes > segments*segmentBytes {
		t.Errorf("%s: more than %d segments are read", what, segments)
	}
}

// agingJob makes events, and is the oracle for them. Its checkpoints have long lines, to fill the log.
type agingJob struct {
	random     *rand.Rand
	events     []api.Event
	recoveries Recoveries
}

func (j *agingJob) next(epoch uint64) api.Event {
	n := len(j.events) + 1
	e := api.Event{Time: time.Unix(int64(n), 0).UTC(), Epoch: epoch, Type: api.EventCheckpointCompleted}
	switch j.random.IntN(40) {
	case 0:
		e.Type = api.EventFailure
		e.Incident = &api.Incident{Number: n, Failure: api.Failure{Time: e.Time}}
	case 1:
		e.Type = api.EventState
		e.State = api.StateRunning
	case 2:
		e.Type = api.EventCheckpointFailed
		fallthrough
	default:
		e.Text = strings.Repeat("x", 8000)
	}
	j.events = append(j.events, e)
	j.recoveries.Add(&e)
	return e
}

// writeWithoutSummary writes events as earlier releases do.
func (j *agingJob) writeWithoutSummary(t *testing.T, storage string, n int) {
	store, err := openLogStore(storage, "weir", eventLogs, 1)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		line, err := json.Marshal(j.next(1))
		if err == nil {
			err = store.write(id, append(line, '\n'), (i+1)%500 == 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// checkPages reads all events, of which only some checkpoints may be missing.
func (j *agingJob) checkPages(t *testing.T, storage string) {
	var after, dropped uint64
	for after < uint64(len(j.events)) {
		page, err := ReadEvents(storage, "weir", id, after, 1+j.random.IntN(500))
		if err != nil || len(page) == 0 {
			t.Fatalf("no events after %d: %v", after, err)
		}
		for _, e := range page {
			for _, missing := range j.events[after : e.Seq-1] {
				dropped++
				if !strings.HasPrefix(missing.Type, "CHECKPOINT_") {
					t.Fatalf("%+v is missing", missing)
				}
			}
			after = e.Seq
			e.Seq = 0
			if !reflect.DeepEqual(e, j.events[after-1]) {
				t.Fatalf("event %d is that of %v", after, e.Time)
			}
		}
	}
	if dropped == 0 {
		t.Error("the log has kept all checkpoints")
	}
}

// TestOldJob lets leaders continue a log until it overflows. Failures must stay, and reads must not grow.
func TestOldJob(t *testing.T) {
	testsize.Large(t)
	for _, storage := range []string{t.TempDir(), "s3://bucket"} {
		synctest.Test(t, func(t *testing.T) {
			bucket := newMeteredBucket()
			j := &agingJob{random: rand.New(rand.NewPCG(1, 2))}
			j.writeWithoutSummary(t, storage, 1000)
			for epoch := uint64(2); epoch < 6; epoch++ {
				l := open(t, storage, epoch)
				for range 1000 {
					l.Append(id, j.next(epoch))
					if j.random.IntN(5) == 0 {
						l.Flush(t.Context())
					}
				}
				l.Close()
				bucket.checkRead(t, "recoveries", 4, func() {
					got, err := ReadRecoveries(storage, "weir", id)
					if want := j.recoveries.List(); err != nil || !reflect.DeepEqual(got, want) {
						t.Errorf("%d recoveries differ from the %d of all events: %v", len(got), len(want), err)
					}
				})
				bucket.checkRead(t, "a page", 2, func() { texts(t, storage, uint64(len(j.events)-500), 10) })
			}
			bucket.checkRead(t, "a new leader", 4, func() {
				l := open(t, storage, 6)
				l.Append(id, j.next(6))
				l.Close()
			})
			j.checkPages(t, storage)
		})
	}
}

// TestRecentFigures checks that old samples are not read for the recent ones.
func TestRecentFigures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := newMeteredBucket()
		l := open(t, "s3://bucket", 1)
		operators := []api.OperatorFigures{{UID: strings.Repeat("x", 20_000)}}
		for second := range int64(400) {
			l.AppendFigures(id, api.Figures{Time: time.Unix(second, 0), Operators: operators})
			l.Flush(t.Context())
		}
		l.Close()
		bucket.checkRead(t, "figures", 14, func() {
			if got, err := ReadFigures("s3://bucket", "weir", id, time.Unix(330, 0)); err != nil || len(got) != 70 {
				t.Errorf("%d samples, want 70: %v", len(got), err)
			}
		})
	})
}
