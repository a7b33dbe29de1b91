package http

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
)

// Subscribe sets a text that is sent to each WebSocket after it was opened. Many servers need it to
// know which messages to send.
func Subscribe(text string) Option { return func(c *config) { c.subscribe = text } }

func isWebSocket(url string) bool {
	return strings.HasPrefix(url, "ws://") || strings.HasPrefix(url, "wss://")
}

// dial opens a WebSocket with the settings of the HTTP client.
func (c *config) dial(ctx context.Context, url string) (*websocket.Conn, error) {
	d := websocket.Dialer{Proxy: http.ProxyFromEnvironment, HandshakeTimeout: maxPause}
	if t, ok := c.client.Transport.(*http.Transport); ok {
		d.Proxy, d.NetDialContext, d.TLSClientConfig = t.Proxy, t.DialContext, t.TLSClientConfig.Clone()
		if d.TLSClientConfig != nil {
			d.TLSClientConfig.NextProtos = nil // the client may list HTTP/2, which the server would then choose
		}
	}
	conn, resp, err := d.DialContext(ctx, url, c.header)
	if errors.Is(err, websocket.ErrBadHandshake) {
		return nil, fmt.Errorf("open a WebSocket: %w", responseError(resp))
	}
	if err != nil {
		return nil, requestError(err)
	}
	return conn, nil
}

// socket reads a WebSocket, as read does for events. over means that the server has closed it
// normally: with status 1000, or with none.
func (r *reader) socket(f *followed) (over bool, err error) {
	conn, err := r.config.dial(r.Context, f.address.url)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	defer context.AfterFunc(r.Context, func() { conn.Close() })()
	conn.SetReadLimit(int64(f.limit))
	before := f.known
	f.gaps.Connected(r.c, f.address.name)
	r.connected(f)
	if text := r.config.subscribe; text != "" {
		err = conn.WriteMessage(websocket.TextMessage, []byte(text))
	}
	life := watch(r.Context, conn)
	defer life.stop()
	for err == nil {
		var text []byte
		if text, err = life.read(); err != nil {
			break
		}
		if !r.send(f, received{event: Event{Type: "message", Data: string(text)}}) {
			return false, r.Context.Err()
		}
	}
	if errors.Is(err, websocket.ErrReadLimit) {
		return false, f.tooLong()
	}
	end, ok := errors.AsType[*websocket.CloseError](err)
	if !ok {
		return false, err
	}
	outlook := closedWith(end.Code)
	if outlook != passing && f.events == 0 {
		f.known = before // the server has sent nothing, so it does not count as having accepted the job
	}
	return end.Code == websocket.CloseNormalClosure || end.Code == websocket.CloseNoStatusReceived, &refusal{error: err, outlook: outlook}
}

// closedWith returns the outlook for the next connection, given the status with which the server
// has closed the last one.
func closedWith(code int) outlook {
	switch code {
	case websocket.CloseProtocolError, websocket.CloseUnsupportedData, websocket.CloseInvalidFramePayloadData,
		websocket.CloseMessageTooBig, websocket.CloseMandatoryExtension: // the server refuses the text of Subscribe
		return staying
	case websocket.ClosePolicyViolation:
		return unclear
	}
	if code >= 3000 { // defined by libraries and applications
		return unclear
	}
	return passing
}

// silence is the interval of pings. If the other side sends nothing within it, although the job is
// waiting for messages, the connection is closed.
const silence = 30 * time.Second

// life detects that the other side of a WebSocket has disappeared without closing it, for example
// behind a proxy that keeps its connection open.
type life struct {
	conn  *websocket.Conn
	heard atomic.Bool // something was received since the last check
	reads atomic.Bool // the job is waiting for a message, so silence means that the other side is gone
	stop  func()
}

func watch(ctx context.Context, conn *websocket.Conn) *life {
	ctx, stop := context.WithCancel(ctx)
	l := &life{conn: conn, stop: stop}
	conn.SetPongHandler(func(string) error {
		l.heard.Store(true)
		return nil
	})
	l.heard.Store(true)
	go l.look(ctx)
	return l
}

func (l *life) look(ctx context.Context) {
	every := time.NewTicker(silence)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-every.C:
			if !l.heard.Swap(false) && l.reads.Load() {
				l.conn.Close()
				return
			}
			_ = l.conn.WriteControl(websocket.PingMessage, nil, now.Add(silence)) // an error will also occur when reading
		}
	}
}

// read returns the next message.
func (l *life) read() ([]byte, error) {
	l.heard.Store(true) // no pongs are received while the job does not read
	l.reads.Store(true)
	_, text, err := l.conn.ReadMessage()
	l.reads.Store(false)
	return text, err
}
