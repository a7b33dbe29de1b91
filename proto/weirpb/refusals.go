package weirpb

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

// Refusals counts for one server.
type Refusals struct{ n atomic.Uint64 }

// Count returns the number so far.
func (c *Refusals) Count() uint64 { return c.n.Load() }

// Add adds n invalid messages that the server has found itself.
func (c *Refusals) Add(n uint64) { c.n.Add(n) }

// Options returns the options with which a server counts here. creds are the credentials of the server.
func (c *Refusals) Options(creds credentials.TransportCredentials) []grpc.ServerOption {
	return []grpc.ServerOption{grpc.Creds(&handshakes{creds, c}), grpc.StatsHandler(calls{c})}
}

// handshakes counts connections that fail before the first call.
type handshakes struct {
	credentials.TransportCredentials
	c *Refusals
}

// ServerHandshake implements credentials.TransportCredentials.
func (d *handshakes) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := d.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		if !errors.Is(err, io.EOF) { // else nothing was said
			d.c.n.Add(1)
		}
		return nil, nil, err
	}
	return &firstBytes{Conn: conn, c: d.c}, info, nil
}

// preface is the beginning of every HTTP/2 connection, and so of gRPC.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// firstBytes compares the beginning of a connection with preface.
type firstBytes struct {
	net.Conn
	c    *Refusals
	seen int // bytes of the preface; only Read uses it
}

// Read implements net.Conn.
func (g *firstBytes) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if rest := preface[g.seen:]; rest != "" {
		m := min(n, len(rest))
		if g.seen += m; string(b[:m]) != rest[:m] {
			g.seen = len(preface) // count a connection once
			g.c.n.Add(1)
		}
	}
	return n, err
}

// calls counts calls that fail, and connections without a call.
type calls struct{ c *Refusals }

// connCalls records whether a connection had a call.
type connCalls struct{ any atomic.Bool }

type connCallsKey struct{}

// TagConn implements stats.Handler.
func (calls) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	return context.WithValue(ctx, connCallsKey{}, new(connCalls))
}

// HandleConn implements stats.Handler. A connection that sends the preface and no call is invalid.
func (c calls) HandleConn(ctx context.Context, s stats.ConnStats) {
	if _, over := s.(*stats.ConnEnd); over && !ctx.Value(connCallsKey{}).(*connCalls).any.Load() {
		c.c.n.Add(1)
	}
}

// TagRPC implements stats.Handler.
func (calls) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	ctx.Value(connCallsKey{}).(*connCalls).any.Store(true)
	return ctx
}

// HandleRPC implements stats.Handler.
func (c calls) HandleRPC(_ context.Context, s stats.RPCStats) {
	if end, over := s.(*stats.End); over && end.Error != nil {
		switch status.Code(end.Error) {
		case codes.InvalidArgument, codes.FailedPrecondition, codes.ResourceExhausted, codes.Unimplemented, codes.Internal:
			c.c.n.Add(1)
		}
	}
}
