package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirstream/weir/proto/weirpb"
)

// ResponseTimeout is how long a process may take to open its response stream. A profile takes
// longer to complete, but its stream is opened immediately.
const ResponseTimeout = 2 * time.Second

// Error is a failure that the responding process has reported.
type Error struct {
	Kind string // error kind of package client/api, such as "not found"
	Code string // stable, such as LOG_NOT_FOUND
	Text string
}

// Error implements error.
func (e *Error) Error() string { return e.Text }

// ErrNoResponse means that the process has not begun to respond within ResponseTimeout.
var ErrNoResponse = errors.New("it does not respond")

// Requests tracks the pending requests of a process. The zero value is ready to use, and all
// methods are safe for concurrent use.
type Requests struct {
	mu   sync.Mutex
	open map[uint64]*response
}

// response connects a response stream to the caller of Ask.
type response struct {
	begun     chan struct{} // closed when the first piece arrives
	to        *io.PipeWriter
	abandoned <-chan struct{} // closed when the caller has abandoned the request
}

// Ask sends a request by calling send, and returns a reader that streams the response until ctx is
// done. The error is an *Error, ErrNoResponse, or the error of ctx. The caller must close the
// reader.
func (q *Requests) Ask(ctx context.Context, m *weirpb.Ask, send func(*weirpb.Ask)) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	from, to := io.Pipe()
	context.AfterFunc(ctx, func() { to.CloseWithError(context.Cause(ctx)) })
	a := &response{begun: make(chan struct{}), to: to, abandoned: ctx.Done()}
	m.Id = rand.Uint64()
	q.mu.Lock()
	if q.open == nil {
		q.open = map[uint64]*response{}
	}
	q.open[m.Id] = a
	q.mu.Unlock()
	send(m)
	late := time.NewTimer(ResponseTimeout)
	defer late.Stop()
	select {
	case <-a.begun:
	case <-late.C:
		to.CloseWithError(ErrNoResponse)
	case <-ctx.Done():
	}
	q.take(m.Id)
	r, err := peekResponse(from, cancel)
	if err != nil {
		cancel()
		return nil, err
	}
	return r, nil
}

// take removes a pending request and returns its response, or nil if the id is unknown.
func (q *Requests) take(id uint64) *response {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.open[id]
	delete(q.open, id)
	return a
}

// peekResponse reads the first byte of a response, so that Ask can return an immediate failure as
// its error. Closing the returned reader calls cancel.
func peekResponse(from *io.PipeReader, cancel func()) (io.ReadCloser, error) {
	first := make([]byte, 1)
	n, err := from.Read(first)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return &reader{first[:n], from, cancel}, nil
}

// reader returns the byte that was read ahead, then the rest.
type reader struct {
	first []byte
	*io.PipeReader
	cancel func()
}

// Close implements io.Closer.
func (r *reader) Close() error {
	r.cancel()
	return r.PipeReader.Close()
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if len(r.first) > 0 && len(p) > 0 {
		n := copy(p, r.first)
		r.first = r.first[n:]
		return n, nil
	}
	return r.PipeReader.Read(p)
}

// Answer serves the gRPC method of the same name: it forwards the pieces of a response to the
// caller of Ask. If that caller abandons the request, Answer returns immediately, which cancels the
// context in Reply.
func (q *Requests) Answer(stream grpc.ClientStreamingServer[weirpb.AnswerPiece, weirpb.Answered]) error {
	m, err := stream.Recv()
	if err != nil {
		return err
	}
	a := q.take(m.Id)
	if a == nil {
		return status.Error(codes.NotFound, "nobody waits for this response")
	}
	close(a.begun)
	ended := make(chan error, 1)
	go func() { ended <- a.forward(m, stream) }() // ends with the stream
	select {
	case err := <-ended:
		if err != nil {
			return err
		}
		return stream.SendAndClose(&weirpb.Answered{})
	case <-a.abandoned:
		return errAbandoned
	}
}

var errAbandoned = status.Error(codes.Canceled, "the request was abandoned")

// forward writes m and the following pieces to the caller of Ask, until the response ends.
func (a *response) forward(
	m *weirpb.AnswerPiece, stream grpc.ClientStreamingServer[weirpb.AnswerPiece, weirpb.Answered],
) (err error) {
	for {
		if m.Failure != "" {
			a.to.CloseWithError(&Error{Kind: m.Kind, Code: m.Code, Text: m.Failure})
			return nil
		}
		if len(m.Data) > 0 {
			if _, err := a.to.Write(m.Data); err != nil {
				return errAbandoned
			}
		}
		switch m, err = stream.Recv(); {
		case errors.Is(err, io.EOF):
			a.to.Close()
			return nil
		case err != nil:
			a.to.CloseWithError(fmt.Errorf("the connection broke during the response: %w", err))
			return err
		}
	}
}

// Asker is a gRPC client of the process that has sent a request.
type Asker interface {
	Answer(ctx context.Context, opts ...grpc.CallOption) (grpc.ClientStreamingClient[weirpb.AnswerPiece, weirpb.Answered], error)
}

// Reply responds to the request id with the output of write or, if write fails, with its error. The
// context passed to write is cancelled when the requester stops waiting. Reply itself returns only
// errors of the connection.
func Reply(ctx context.Context, to Asker, id uint64, write func(ctx context.Context, w io.Writer) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := to.Answer(ctx)
	if err != nil {
		return err
	}
	closed := make(chan error, 1)
	go func() { // ends with the stream
		closed <- stream.RecvMsg(new(weirpb.Answered))
		cancel()
	}()
	w := &pieceWriter{stream: stream}
	if w.err = stream.Send(&weirpb.AnswerPiece{Id: id}); w.err == nil {
		if failed := write(ctx, w); failed != nil && w.err == nil {
			last := &weirpb.AnswerPiece{Failure: failed.Error()}
			if e := (*Error)(nil); errors.As(failed, &e) {
				last.Kind, last.Code = e.Kind, e.Code
			}
			w.err = stream.Send(last)
		}
	}
	if w.err != nil && !errors.Is(w.err, io.EOF) { // after io.EOF, RecvMsg returns the real cause
		return w.err
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}
	return <-closed
}

// pieceBytes is the maximum size of a piece of a response. It is far below weirpb.MaxMessage.
const pieceBytes = 256 << 10

// pieceWriter is an io.Writer that sends its input on a response stream.
type pieceWriter struct {
	stream grpc.ClientStreamingClient[weirpb.AnswerPiece, weirpb.Answered]
	err    error // first error of the stream
}

// Write implements io.Writer.
func (w *pieceWriter) Write(p []byte) (n int, err error) {
	for len(p) > 0 && w.err == nil {
		piece := p[:min(len(p), pieceBytes)]
		if w.err = w.stream.Send(&weirpb.AnswerPiece{Data: piece}); w.err == nil {
			n, p = n+len(piece), p[len(piece):]
		}
	}
	return n, w.err
}
