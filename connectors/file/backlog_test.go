package file

import (
	"testing"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream/watermark"
)

// TestSecondListing checks that with event time a file is assigned only after the next listing, and
// that a file which the first one has missed holds event time back by then.
func TestSecondListing(t *testing.T) {
	e := newEnumerator(&operator.SourceContext{Runtime: &operator.Runtime{}}, &Lines("/in", Watch(time.Hour)).config)
	e.ProbeWith(func(string) watermark.Probe { return nil })
	e.ctx, e.notify = t.Context(), func() {}
	newer, older := watchedFile{foundFile: foundFile{"/in/z/2", 1, 1}}, watchedFile{foundFile: foundFile{"/in/a/1", 1, 1}}
	for want, listing := range [][]watchedFile{{newer}, {older, newer}} {
		e.listed, e.at = listing, time.Now()
		assigned := 0
		for range 3 {
			if b, err := e.Backlog(); err != nil || !b.Pending {
				t.Fatalf("backlog %+v, %v", b, err)
			}
			e.done.Wait()
			splits, _, _ := e.Next(0, 1, 1)
			assigned += len(splits)
		}
		if assigned != want || len(e.again) != 1 {
			t.Errorf("listing %d: %d splits are assigned, and %d listings requested", want+1, assigned, len(e.again))
		}
	}
}

// TestFloorNeedsListing: the unread files of a snapshot may be only a part of those that arrived together.
// So their first time counts only after a listing, and not while listings fail.
func TestFloorNeedsListing(t *testing.T) {
	e, _ := manualWatch(t, "/in")
	e.ProbeWith(func(string) watermark.Probe { return nil })
	e.left = []fileRange{{path: "/in/restored", floor: 100}}
	e.backlog.sorted = 1
	expect := func(when string, floor int64) {
		t.Helper()
		if b, err := e.Backlog(); err != nil || !b.Pending || b.Floor != floor {
			t.Errorf("%s: backlog %+v, want the floor %d: %v", when, b, floor, err)
		}
	}
	expect("before the first listing", watermark.Min)
	offer(e, 0)
	expect("after it", 100)
	e.failed = true
	expect("after a failed listing", watermark.Min)
}
