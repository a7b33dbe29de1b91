package http

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

const (
	defaultBatch = 100
	// maxBody is the length of a body, in bytes, from which no record is added to it.
	maxBody = 4 << 20
)

// Batch sets how many records are posted in one request. The default is 100. Each record is a line.
// With 1 the body is the record itself, which may contain line breaks. A request that has reached
// 4 MiB is posted with fewer records.
func Batch(records int) Option { return func(c *config) { c.batch = max(1, records) } }

// Webhook returns a sink that posts records in format f to a URL, each at least once.
//
// Unless Header sets the Content-Type, it is the result of f's method ContentType() string, which
// the formats JSON, Text and Proto have, or else application/octet-stream. Lines of JSON are
// application/x-ndjson; see Batch.
func Webhook[T any](url string, f format.Encoder[T], opts ...Option) operator.Sink[T] {
	c := newConfig(opts)
	if c.header.Get("Content-Type") == "" {
		c.header.Set("Content-Type", contentType(f, c.batch > 1))
	}
	return &webhook[T]{url, f, c}
}

// contentType returns the media type of a body with one record in format f, or with lines of them.
func contentType(f any, lines bool) string {
	if typed, ok := f.(interface{ ContentType() string }); ok {
		switch t := typed.ContentType(); {
		case !lines, strings.HasPrefix(t, "text/"):
			return t
		case t == "application/json":
			return "application/x-ndjson"
		}
	}
	return "application/octet-stream"
}

type webhook[T any] struct {
	url    string
	format format.Encoder[T]
	config config
}

// NewWriter implements operator.Sink.
func (w *webhook[T]) NewWriter(s *operator.Setup) (operator.Writer[T], error) {
	to := newAddress(w.url)
	err := to.check()
	if w.format == nil {
		err = errors.Join(err, errors.New("the format is nil"))
	}
	if err := errors.Join(err, format.Check(w.format)); err != nil {
		return nil, fmt.Errorf("post to a webhook: %w", err)
	}
	return connector.NoteWriter(s, &poster[T]{webhook: w, to: to, setup: s}), nil
}

// poster is the writer of one subtask.
type poster[T any] struct {
	*webhook[T]
	to      *address
	setup   *operator.Setup
	known   bool // the receiver has accepted records in this attempt
	body    []byte
	records int
}

// Open implements operator.Opener.
func (p *poster[T]) Open() error {
	p.setup.Runtime().Waiting(p.setup.UID(), p.to.shown, nil)
	return nil
}

// Write implements operator.Writer.
func (p *poster[T]) Write(v T) (err error) {
	if p.config.batch > 1 {
		p.body, err = format.Line(p.format, p.body, v)
	} else {
		p.body, err = p.format.Append(p.body, v)
	}
	if err != nil {
		return poison.OfRecord(format.Final(err))
	}
	if p.records++; p.records < p.config.batch && len(p.body) < maxBody {
		return nil
	}
	return p.flush()
}

// Prepare implements operator.Preparer: a checkpoint contains no record that was not posted.
func (p *poster[T]) Prepare(stream.CheckpointID) error { return p.flush() }

// EndOfInput implements operator.Ender.
func (p *poster[T]) EndOfInput() error { return p.flush() }

// postTime is how long a failed request is repeated, not counting the time that the receiver asks
// for with Retry-After.
const postTime = 30 * time.Second

func (p *poster[T]) flush() error {
	if p.records == 0 {
		return nil
	}
	rt, uid := p.setup.Runtime(), p.setup.UID()
	end := time.Now().Add(postTime)
	var refuses time.Time // when the receiver has first refused the job itself
	retry := backoff.Backoff{Initial: pauseFirst, Max: maxPause}
	for retried := false; ; retried = true {
		err := hide(p.post(rt.Context, end))
		if err != nil || retried {
			rt.Waiting(uid, p.to.shown, err)
		}
		if err == nil {
			p.known = true
			p.body, p.records = make([]byte, 0, min(len(p.body), maxBody)), 0 // the client may still be reading the old body
			return nil
		}
		err = fmt.Errorf("post %d records to %s: %w", p.records, p.to.shown, err)
		no, refused := errors.AsType[*refusal](err)
		switch {
		// Only a careful replay marks it, because restarts would post the earlier records again.
		case refused && no.outlook == useless && p.config.batch <= 1 && rt.Careful:
			return poison.OfRecord(operator.Fatal(err))
		// A missing TLS is no passing state of a server, so it also fails a job that was restored.
		case refused && no.outlook == useless, errors.Is(err, http.ErrSchemeMismatch) && !p.known:
			return operator.Fatal(err)
		case !refused || no.outlook != staying:
		case refuses.IsZero():
			refuses, err = time.Now(), rt.Refused(err, p.known)
		case time.Since(refuses) >= no.retryTimeout(postTime): // also with Retry-After: the next attempt has fresh secrets
			return fmt.Errorf("no success in %v: %w", no.retryTimeout(postTime), err)
		}
		if operator.IsFatal(err) {
			return err
		}
		if refused && no.after > 0 {
			retry.Raise(no.after)
			end = time.Now().Add(retry.Peek() + postTime)
			rt.Log.Warn("a webhook asks to retry later", "url", p.to.shown, "for", no.after, "cause", err)
		}
		if time.Now().Add(retry.Peek()).After(end) {
			return fmt.Errorf("no success in %v: %w", postTime, err)
		}
		if retry.Wait(rt.Context) != nil {
			return err
		}
	}
}

func (p *poster[T]) post(ctx context.Context, end time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url, bytes.NewReader(p.body))
	if err != nil {
		return operator.Fatal(err)
	}
	req.Header = p.config.header.Clone()
	resp, err := p.config.client.Do(req)
	if err != nil {
		return requestError(err)
	}
	defer resp.Body.Close()
	if r := resp.Request; r != nil && r.Method != http.MethodPost { // clients follow most redirections with GET, as the standard says
		return &refusal{error: fmt.Errorf("it redirects to %s, which would not receive the records: use the URL that accepts them", newAddress(r.URL.String()).shown), outlook: staying}
	}
	if resp.StatusCode/100 == 2 {
		_, _ = io.Copy(io.Discard, resp.Body) // so that the connection can be used again; an error does not matter, because the records were accepted
		return nil
	}
	err = responseError(resp)
	if resp.StatusCode == http.StatusRequestEntityTooLarge && p.records > 1 {
		err = fmt.Errorf("%w; http.Batch makes requests smaller", err)
	}
	return err
}
