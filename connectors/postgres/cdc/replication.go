package cdc

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weirstream/weir/connectors/persisted"
)

// epoch is that of the server's clock, in microseconds since 1970.
const epoch = 946684800e6

// replication is a connection on which the server sends its log. One goroutine may receive while another reports.
type replication struct {
	conn     net.Conn
	buffer   *bufio.Reader
	frontend *pgproto3.Frontend
	copiedAt lsn // in a drill, the confirmed position of the slot's copy
}

// connectTo opens a connection for the replication protocol to a server that another connection has
// found. The address may have several hosts.
func (e env) connectTo(ctx context.Context, want server) (*pgconn.PgConn, error) {
	conn, err := e.connect(ctx, true)
	if err != nil {
		return nil, err
	}
	results, err := conn.Exec(ctx, "IDENTIFY_SYSTEM").ReadAll()
	if err == nil {
		row := keyOf(results[0].Rows[0])
		if want == (server{row[0], uint64(oidOf(row[1]))}) {
			return conn, nil
		}
		err = errors.New("two connections have reached different servers; give the source an address with one primary")
	}
	hangUp(conn)
	return nil, err
}

// replicate takes the slot, and asks for the transactions from its confirmed position on. That is
// older than the job's, and can fall back when the server crashes; see cursor. With setFailover it first
// lets standbys synchronize the slot.
func (e env) replicate(ctx context.Context, o origin, setFailover bool) (*replication, error) {
	conn, err := e.connectTo(ctx, o.server)
	if err != nil {
		return nil, err
	}
	if setFailover {
		err = conn.Exec(ctx, "ALTER_REPLICATION_SLOT "+e.db.Quote(e.slot)+" (FAILOVER true)").Close()
	}
	slot := e.slot
	var copiedAt lsn
	if err == nil && e.drill {
		slot, copiedAt, err = e.copySlot(ctx, conn)
	}
	if err == nil {
		err = conn.SyncConn(ctx)
	}
	var raw *pgconn.HijackedConn
	if err == nil {
		raw, err = conn.Hijack()
	}
	if err != nil {
		hangUp(conn)
		return nil, err
	}
	r := &replication{conn: raw.Conn, buffer: bufio.NewReaderSize(raw.Conn, 1<<18), copiedAt: copiedAt}
	r.frontend = pgproto3.NewFrontend(r.buffer, io.Discard)
	defer context.AfterFunc(ctx, r.close)()
	err = r.send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s LOGICAL 0/0 (proto_version '1', publication_names '%s', messages 'true')",
		e.db.Quote(slot), e.db.Quote(o.publication))})
	for started := false; err == nil && !started; {
		var m pgproto3.BackendMessage
		m, err = r.next()
		_, started = m.(*pgproto3.CopyBothResponse)
	}
	if err == nil {
		return r, nil
	}
	if r.close(); state(err) == objectInUse {
		err = fmt.Errorf("%w; if that is another job, give this one a slot of its own", err)
	}
	return nil, err
}

func (r *replication) send(m pgproto3.FrontendMessage) error {
	b, err := m.Encode(nil)
	if err == nil {
		_, err = r.conn.Write(b)
	}
	return err
}

func (r *replication) next() (pgproto3.BackendMessage, error) {
	m, err := r.frontend.Receive()
	switch m := m.(type) {
	case *pgproto3.ErrorResponse:
		return nil, pgconn.ErrorResponseToPgError(m)
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		return nil, fmt.Errorf("the server is shutting down: %w", io.EOF)
	}
	return m, err
}

// frame is a message of pgoutput, or else a keepalive.
type frame struct {
	message []byte // valid until the next frame
	sent    lsn    // the server has sent all transactions before it
	asks    bool   // for a report
}

func (r *replication) receive() (f frame, err error) {
	for {
		m, err := r.next()
		if err != nil {
			return f, err
		}
		data, ok := m.(*pgproto3.CopyData)
		if !ok {
			continue // a notice
		}
		w := wire{persisted.Reader{Rest: data.Data}}
		switch w.Byte() {
		case 'w':
			w.Take(3 * 8) // positions and time
			f.message = w.Rest
		case 'k':
			f.sent = lsn(w.number(8))
			w.Take(8) // time
			f.asks = w.Byte() != 0
		default:
			w.Bad = true
		}
		if w.Bad {
			return f, fmt.Errorf("a frame of the replication stream with %d bytes is malformed", len(data.Data))
		}
		return f, nil
	}
}

// drained reports whether receive would have to wait for the network.
func (r *replication) drained() bool {
	return r.frontend.ReadBufferLen() == 0 && r.buffer.Buffered() == 0
}

// report tells the server what was received, and what it may forget; 0: nothing new. With ask, the server
// responds with a keepalive.
func (r *replication) report(received, confirmed lsn, ask bool) error {
	b := []byte{'r'}
	for _, n := range []uint64{uint64(received), uint64(confirmed), 0, uint64(time.Now().UnixMicro() - epoch)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	if b = append(b, 0); ask {
		b[len(b)-1] = 1
	}
	return r.send(&pgproto3.CopyData{Data: b})
}

// close may be called from any goroutine, and more than once.
func (r *replication) close() { _ = r.conn.Close() } // nothing is left to send
