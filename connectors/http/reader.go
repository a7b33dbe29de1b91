package http

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// reader emits the events of its streams. Each stream has a goroutine, which sends events to the
// channel in. Poll takes them from there and never blocks.
type reader struct {
	c             *operator.SourceContext
	config        *config
	notify        func()
	streams       map[string]*position // streams that have not ended, by URL
	pushed.Splits                      // the same, with the names of nameOf

	in     chan received
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup

	asked, noMore bool
	next          received // taken from in, but not for the last batch; zero: none
	last          position // position of the last event that was emitted
}

// received is an event, or the end of a stream.
type received struct {
	url   string
	event Event
	over  bool
	err   error // the error that fails the attempt
}

// ahead is how many events may wait for the subtask's goroutine.
const ahead = 1024

// Start implements operator.Reader.
func (r *reader) Start(splits [][]byte, notify func()) error {
	r.notify, r.in = notify, make(chan received, ahead)
	r.ctx, r.cancel = context.WithCancel(r.c.Context)
	return r.AddSplits(splits)
}

// AddSplits implements operator.Reader.
func (r *reader) AddSplits(splits [][]byte) error {
	for _, b := range splits {
		p, err := decodePosition(b)
		if err != nil {
			return err
		}
		r.streams[p.URL] = &p
		f := &followed{position: p, split: r.Add(p.URL, nameOf(p.URL)), known: r.c.Restored}
		r.done.Go(func() { r.follow(f) })
	}
	r.asked = false
	r.notify()
	return nil
}

// NoMoreSplits implements operator.Reader.
func (r *reader) NoMoreSplits() error {
	r.noMore = true
	r.notify()
	return nil
}

// Poll implements operator.Reader. A batch has events of one stream.
func (r *reader) Poll(b *stream.Batch[Event]) (operator.Polled, error) {
	var of *pushed.Split
	for len(b.Values) < cap(b.Values) && (r.next.url != "" || len(r.in) > 0) {
		if r.next.url == "" {
			r.next = <-r.in
		}
		m, split := r.next, r.Splits[r.next.url]
		if of != nil && of != split {
			break
		}
		r.next = received{}
		split.Queued.Add(-1)
		switch p := r.streams[m.url]; {
		case m.err != nil:
			return operator.Polled{}, m.err
		case m.over:
			delete(r.streams, m.url)
			delete(r.Splits, m.url)
		default:
			if !r.skips(p, m.event) {
				b.Values, b.Times, of = append(b.Values, m.event), append(b.Times, operator.NoTime), split
			}
			p.Last, r.last = m.event.ID, *p
		}
	}
	switch {
	case of != nil:
		return operator.Polled{Status: operator.PollMore, Split: of.ID}, nil
	case r.noMore && len(r.streams) == 0:
		return operator.Polled{Status: operator.PollEnd}, nil
	case !r.noMore && !r.asked:
		r.asked = true
		r.notify() // the runtime asks the enumerator, and polls again
		return operator.Polled{Status: operator.PollIdle}, nil
	}
	return operator.Polled{Status: operator.PollWait}, nil // until notify
}

// skips reports whether the event after p is to be dropped. Only an event with an id of its own has
// a position.
func (r *reader) skips(p *position, e Event) bool {
	if r.c.Screen == nil || e.ID == "" || e.ID == p.Last {
		return false
	}
	at := operator.Position{Split: r.Splits[p.URL].Name + ", event " + strconv.Quote(e.ID)}
	return r.c.Screen.Wants(at.Split, 0, 0) && r.c.Screen.Skip(at, []byte(e.Data))
}

// nameOf returns the name of a stream in positions, which those who may only read can see. A hash
// replaces the parts of the URL that may be secret. It omits the password, which could be guessed.
func nameOf(address string) string {
	u, err := url.Parse(address)
	if err != nil { // NewEnumerator has checked it
		return "a stream"
	}
	sum := sha256.Sum256([]byte(u.Redacted()))
	return fmt.Sprintf("%s://%s%s (%x)", u.Scheme, u.Host, u.EscapedPath(), sum[:4])
}

// Snapshot implements operator.Reader.
func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, u := range slices.Sorted(maps.Keys(r.streams)) {
		dst = append(dst, r.streams[u].encode())
	}
	return dst, nil
}

// Position implements operator.Reader.
func (r *reader) Position() string {
	if r.last.URL == "" {
		return "before the first event"
	}
	return fmt.Sprintf("%s, event %q", r.last.URL, r.last.Last)
}

// Close implements operator.Reader.
func (r *reader) Close() error {
	if r.cancel != nil {
		r.cancel()
	}
	r.done.Wait()
	return nil
}

// Pauses between two connections.
const (
	pauseFirst = 100 * time.Millisecond
	maxPause   = 10 * time.Second
)

// refusalTime is how long a server may refuse requests that it has accepted before. After that the
// attempt fails, so that the error becomes visible.
const refusalTime = time.Minute

// followed is a stream that is being read, over several connections if necessary.
type followed struct {
	position
	split   *pushed.Split
	known   bool          // the server has accepted the job before
	retry   time.Duration // pause between two connections, from the field retry
	refuses time.Time     // time of the first refusal in a row; zero: the last request was not refused
}

// follow reads a stream until it ends or fails.
func (r *reader) follow(f *followed) {
	read := r.read
	if isWebSocket(f.URL) {
		read = r.socket
	}
	for pause := pauseFirst; ; pause = min(2*pause, maxPause) {
		before, began := f.Last, time.Now()
		over, err := read(f)
		if r.ctx.Err() != nil {
			return
		}
		after, fails := f.next(err, time.Now())
		if over || fails != nil {
			r.send(f, received{over: over, err: fails})
			return
		}
		if f.Last != before || time.Since(began) > maxPause { // a long connection also counts as progress, because events may have no ids
			pause = pauseFirst
		}
		if err != nil { // a server that ends each connection after a while is not down
			f.split.Connected.Store(false)
		}
		wait := max(pause, f.retry, after)
		r.c.Log.Info("a stream of events has ended; connecting again", "url", f.URL, "after", f.Last, "cause", err, "in", wait)
		select {
		case <-r.ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// next decides how to continue after a connection has ended with err. It returns the error that
// fails the attempt, or the time from Retry-After before the next connection. If a server has never
// responded, the attempt fails, because the address may be wrong.
func (f *followed) next(err error, now time.Time) (after time.Duration, fails error) {
	if err != nil {
		err = fmt.Errorf("read events of %s: %w", f.URL, err)
	}
	no, refused := errors.AsType[*refusal](err)
	if refused {
		after = no.after
	}
	passes := !refused || no.outlook == passing
	switch {
	case operator.IsFatal(err):
		return 0, err
	case err == nil, f.known && passes, refused && passes && after > 0:
		f.refuses = time.Time{}
		return after, nil
	case f.known && f.refuses.IsZero():
		f.refuses = now
		return after, nil
	case f.known && now.Sub(f.refuses) < refusalTime:
		return after, nil
	case !f.known && refused && no.outlook >= staying:
		return 0, operator.Fatal(err)
	}
	return 0, err
}

// read reads over one connection. over means that the server has ended the stream permanently.
func (r *reader) read(f *followed) (over bool, err error) {
	req, err := http.NewRequestWithContext(r.ctx, http.MethodGet, f.URL, nil)
	if err != nil {
		return false, operator.Fatal(err)
	}
	req.Header = r.config.header.Clone()
	req.Header.Set("Accept", "text/event-stream")
	if f.Last != "" {
		req.Header.Set("Last-Event-ID", f.Last)
	}
	resp, err := r.config.client.Do(req)
	if err != nil {
		return false, requestError(err)
	}
	defer resp.Body.Close()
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
		if !r.send(f, received{event: e}) {
			return r.ctx.Err()
		}
		return nil
	})
}

// connected notes that the server has accepted a request. The stream may become idle from now on.
func (r *reader) connected(f *followed) {
	f.known = true
	f.split.Connected.Store(true)
	r.notify()
}

func (r *reader) send(f *followed, m received) bool {
	m.url = f.URL
	f.split.Queued.Add(1)
	select {
	case r.in <- m:
		r.notify()
		return true
	case <-r.ctx.Done():
		return false
	}
}
