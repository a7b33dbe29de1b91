package http

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// reader emits the events of its streams. Each stream has a goroutine, which sends events to the
// channel In. Poll takes them from there and never blocks.
type reader struct {
	pushed.Reader[received] // its Splits have the same keys as streams

	c         *operator.SourceContext
	config    *config
	addresses addresses
	streams   map[string]*position // streams that are read and have not ended, by Sum
	unused    [][]byte             // positions of streams that the program does not name
	outages   pushed.Outages

	room *pushed.Room // counts the events in In and next
	next received     // taken from In, but not for the last batch; zero: none
	last position     // position of the last event that was emitted
}

// received is an event, or the end of a stream.
type received struct {
	sum   string // of its stream
	event Event
	over  bool
	err   error // the error that fails the attempt
}

func (e *Event) size() int { return len(e.ID) + len(e.Type) + len(e.Data) }

// At most ahead events wait for the subtask's goroutine, and none is added while they have aheadBytes.
// TCP slows down the server then.
const ahead, aheadBytes = 1024, 4 << 20

// Start implements operator.Reader.
func (r *reader) Start(splits [][]byte, notify func()) error {
	r.Init(r.c.Context, notify, ahead)
	r.room = pushed.NewRoom(aheadBytes)
	return r.add(splits, true)
}

// AddSplits implements operator.Reader.
func (r *reader) AddSplits(splits [][]byte) error { return r.add(splits, false) }

// add begins to read splits. restored is set if they are from the reader's snapshot.
func (r *reader) add(splits [][]byte, restored bool) error {
	for _, b := range splits {
		p, err := decodePosition(b)
		if err != nil {
			return err
		}
		a, p, _ := r.addresses.restore(p, r.c.OnCopy)
		if a == nil {
			r.unused = append(r.unused, p.encode())
			continue
		}
		if r.streams[p.Sum] != nil {
			continue // the enumerator fails the job
		}
		r.streams[p.Sum] = &p
		f := &followed{
			position: p, address: a, split: r.Add(p.Sum, a.name), known: r.c.Restored,
			limit: int(max(minEventLimit, r.c.Memory/eventShare)), gaps: pushed.NewGaps(r.c, restored),
		}
		r.Go(func() { r.follow(f) })
	}
	r.SplitsAdded()
	return nil
}

// Poll implements operator.Reader. A batch has events of one stream.
func (r *reader) Poll(b *stream.Batch[Event]) (operator.Polled, error) {
	var of *pushed.Split
	for bytes := 0; len(b.Values) < cap(b.Values) && bytes < pushed.MaxBatchBytes && (r.next.sum != "" || len(r.In) > 0); {
		if r.next.sum == "" {
			r.next = <-r.In
		}
		m, split := r.next, r.Splits[r.next.sum]
		if of != nil && of != split {
			break
		}
		r.next = received{}
		split.Queued.Add(-1)
		r.room.Remove(m.event.size())
		switch p := r.streams[m.sum]; {
		case m.err != nil:
			return operator.Polled{}, m.err
		case m.over:
			delete(r.streams, m.sum)
			delete(r.Splits, m.sum)
		default:
			if !r.skips(p, m.event) {
				b.Values, b.Times, of = append(b.Values, m.event), append(b.Times, operator.NoTime), split
				bytes += m.event.size()
			}
			p.Last, r.last = m.event.ID, *p
		}
	}
	return r.Polled(of), nil
}

// skips reports whether the event after p is to be dropped. Only an event with an id of its own has
// a position.
func (r *reader) skips(p *position, e Event) bool {
	if r.c.Screen == nil || e.ID == "" || e.ID == p.Last {
		return false
	}
	at := operator.Position{Split: r.Splits[p.Sum].Name + ", event " + strconv.Quote(e.ID)}
	return r.c.Screen.Wants(at.Split, 0, 0) && r.c.Screen.Skip(at, []byte(e.Data))
}

// Snapshot implements operator.Reader.
func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, sum := range slices.Sorted(maps.Keys(r.streams)) {
		dst = append(dst, r.streams[sum].encode())
	}
	return append(dst, r.unused...), nil
}

// Position implements operator.Reader.
func (r *reader) Position() string {
	if r.last.URL == "" {
		return "before the first event"
	}
	return fmt.Sprintf("%s, event %q", r.last.URL, r.last.Last)
}

// Pauses between two connections.
const (
	pauseFirst = 100 * time.Millisecond
	maxPause   = 10 * time.Second
)

const (
	// refusalTime is how long a server may refuse requests that it has accepted before. After that the
	// attempt fails, so that the error becomes visible.
	refusalTime = time.Minute
	// loginTime replaces refusalTime and postTime if the server refuses the credentials. Only the next
	// attempt reads the secrets again.
	loginTime = 5 * time.Second
	// headerTime is how long a source waits for the headers of a response.
	headerTime = 30 * time.Second
)

// followed is a stream that is being read, over several connections if necessary.
type followed struct {
	position
	address *address
	split   *pushed.Split
	limit   int           // length of the longest event, in bytes
	known   bool          // the server has accepted the job before
	opened  time.Time     // when it has accepted the last request; zero: it has not
	events  int           // received since then
	retry   time.Duration // pause between two connections, from the field retry
	refuses time.Time     // time of the first refusal since a connection has worked; zero: none

	gaps     pushed.Gaps // of a WebSocket
	lacksIDs bool        // an event without an id of its own has arrived in this attempt
}

// follow reads a stream until it ends or fails.
func (r *reader) follow(f *followed) {
	read := r.read
	if isWebSocket(f.address.url) {
		read = r.socket
	}
	retry := backoff.Backoff{Initial: pauseFirst, Max: maxPause}
	for {
		before, began := f.Last, time.Now()
		f.opened, f.events = time.Time{}, 0
		over, err := read(f)
		if r.Context.Err() != nil {
			return
		}
		err = hide(err)
		if err == nil || f.Last != before || !f.opened.IsZero() && time.Since(f.opened) > maxPause {
			f.refuses = time.Time{}
		}
		after, fails := f.next(r.c.Runtime, err, time.Now())
		if over || fails != nil {
			if over {
				r.outages.Note(r.c, f.address.name, nil)
			}
			r.send(f, received{over: over, err: fails})
			return
		}
		if f.Last != before || time.Since(began) > maxPause { // a long connection also counts as progress, because events may have no ids
			retry.Reset()
		}
		if err != nil { // a server that ends each connection after a while is not down
			f.split.Connected.Store(false)
			r.outages.Note(r.c, f.address.name, err)
		}
		wait := max(retry.Next(), f.retry, after)
		r.c.Log.Info("a stream of events has ended; connecting again", "url", f.URL, "after", f.Last, "cause", err, "in", wait)
		if backoff.Sleep(r.Context, wait) != nil {
			return
		}
	}
}

// next decides how to continue after a connection has ended with err. It returns the error that
// fails the attempt, or the time from Retry-After before the next connection. If a server has never
// responded, the attempt fails, because the address may be wrong.
func (f *followed) next(rt *operator.Runtime, err error, now time.Time) (after time.Duration, fails error) {
	if err != nil {
		err = fmt.Errorf("read events of %s: %w", f.URL, err)
	}
	no, refused := errors.AsType[*refusal](err)
	retryTimeout := refusalTime
	if refused {
		after, retryTimeout = no.after, no.retryTimeout(refusalTime)
	}
	passes := !refused || no.outlook == passing
	switch {
	case operator.IsFatal(err):
		return 0, err
	case err == nil, f.known && passes, refused && passes && after > 0:
		return after, nil
	case f.known && f.refuses.IsZero():
		f.refuses = now
		return after, nil
	case f.known && now.Sub(f.refuses) < retryTimeout:
		return after, nil
	case !f.known && refused && no.outlook >= staying:
		return 0, rt.Refused(err, false)
	}
	return 0, err
}

// read reads over one connection. over means that the server has ended the stream permanently.
func (r *reader) read(f *followed) (over bool, err error) {
	ctx, cancel := context.WithCancel(r.Context)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, f.address.url, nil)
	if err != nil {
		return false, operator.Fatal(err)
	}
	req.Header = r.config.header.Clone()
	req.Header.Set("Accept", "text/event-stream")
	if f.Last != "" {
		req.Header.Set("Last-Event-ID", f.Last)
	}
	limit := r.config.headerTime()
	late := time.AfterFunc(limit, cancel)
	resp, err := r.config.client.Do(req)
	if err == nil {
		defer resp.Body.Close()
	}
	if !late.Stop() {
		return false, fmt.Errorf("it has sent no headers in %v; let the server flush them before its first event, "+
			"or give http.Client a Transport with a longer ResponseHeaderTimeout", limit)
	}
	if err != nil {
		return false, requestError(err)
	}
	kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")) // an invalid parameter does not matter
	switch {
	case resp.StatusCode == http.StatusNoContent:
		return true, nil
	case resp.StatusCode != http.StatusOK:
		return false, fmt.Errorf("ask for them: %w", responseError(resp))
	case kind != "text/event-stream":
		return false, &refusal{error: fmt.Errorf("it responds with %q, not with text/event-stream", resp.Header.Get("Content-Type")), outlook: staying}
	}
	r.connected(f)
	return false, parse(resp.Body, f, func(e Event) error {
		if e.ID == f.Last && !f.lacksIDs {
			f.lacksIDs = true
			r.c.Warn(r.c.UID, fmt.Sprintf("%s sends events without an id of their own, which may be lost or repeated after a restart "+
				"or a new connection; let the server give each event an id", f.address.name))
		}
		if !r.send(f, received{event: e}) {
			return r.Context.Err()
		}
		return nil
	})
}

// headerTime returns how long to wait for the headers of a response.
func (c *config) headerTime() time.Duration {
	if t, ok := c.client.Transport.(*http.Transport); ok {
		return max(headerTime, t.ResponseHeaderTimeout)
	}
	return headerTime
}

// connected notes that the server has accepted a request. The stream may become idle from now on.
func (r *reader) connected(f *followed) {
	f.known, f.opened = true, time.Now()
	r.outages.Note(r.c, f.address.name, nil)
	f.split.Connected.Store(true)
	r.Notify()
}

func (r *reader) send(f *followed, m received) bool {
	m.sum = f.Sum
	f.events++
	f.split.Queued.Add(1)
	if !r.room.Wait(r.Context) {
		return false
	}
	r.room.Add(m.event.size())
	return r.Send(m)
}
