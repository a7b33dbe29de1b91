package socket

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// reader emits the lines of its connections. Each connection has a goroutine, which sends lines to
// the channel In. Poll takes them from there and never blocks.
type reader struct {
	pushed.Reader[received] // the keys of its Splits are addresses

	c         *operator.SourceContext
	config    config
	addresses []string // those of the program
	now       received // the lines that are being emitted
}

// received has some lines of a connection, or its end.
type received struct {
	split *pushed.Split // its name is the address
	lines []string
	bytes int           // of the lines
	taken chan struct{} // if it is not nil, it is closed when Poll begins with the lines
	over  bool
	err   error
}

const (
	// ahead is how many receiveds may wait for the subtask's goroutine. When the channel is full,
	// TCP slows down the server.
	ahead = 16
	// A line may have minLineLimit bytes, or the worker's memory divided by lineShare if that is more.
	// The share is small, because each connection buffers a line before it knows its length.
	minLineLimit, lineShare = 16 << 20, 128
	// maxBytes ends a received and a batch early. A connection waits until a received of twice that
	// size, which has a long line, is taken.
	maxBytes = 256 << 10
	// together is the largest number of lines in one received.
	together = 512
)

// Start implements operator.Reader.
func (r *reader) Start(splits [][]byte, notify func()) error {
	r.Init(r.c.Context, notify, ahead)
	for _, address := range splits {
		if r.c.Drill && r.c.OnCopy && slices.Contains(r.addresses, string(address)) {
			return operator.Fatal(fmt.Errorf("a drill must not read from %s, because it could take the lines of the original job; "+
				"give the drill another address with the program's arguments after --", address))
		}
	}
	r.add(splits, true)
	return nil
}

// AddSplits implements operator.Reader.
func (r *reader) AddSplits(splits [][]byte) error {
	r.add(splits, false)
	return nil
}

// add begins to read splits. restored is set if they are from the reader's snapshot.
func (r *reader) add(splits [][]byte, restored bool) {
	for _, b := range splits {
		address := string(b)
		if !slices.Contains(r.addresses, address) {
			r.c.Log.Info("an address of the snapshot is not read, because the program does not name it any more", "address", address)
			continue
		}
		split := r.Add(address, address)
		r.Go(func() { r.follow(split, pushed.NewGaps(r.c, restored)) })
	}
	r.SplitsAdded()
}

// Poll implements operator.Reader. A batch has lines of one connection.
func (r *reader) Poll(b *stream.Batch[string]) (operator.Polled, error) {
	var of *pushed.Split
	for bytes := 0; len(b.Values) < cap(b.Values) && bytes < maxBytes && (len(r.now.lines) > 0 || r.receive()); {
		if r.now.err != nil {
			return operator.Polled{}, r.now.err
		}
		if of != nil && of != r.now.split {
			break
		}
		n := min(len(r.now.lines), cap(b.Values)-len(b.Values))
		for _, line := range r.now.lines[:n] {
			b.Values, b.Times = append(b.Values, line), append(b.Times, operator.NoTime)
			bytes += len(line)
		}
		of, r.now.lines = r.now.split, r.now.lines[n:]
		of.Queued.Add(-int64(n))
	}
	return r.Polled(of), nil
}

// receive takes the next lines from the channel In, if there are any.
func (r *reader) receive() bool {
	select {
	case r.now = <-r.In:
		if r.now.taken != nil {
			close(r.now.taken)
		}
		if r.now.over {
			delete(r.Splits, r.now.split.Name)
		}
		return true
	default:
		return false
	}
}

// Snapshot implements operator.Reader.
func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, a := range slices.Sorted(maps.Keys(r.Splits)) {
		dst = append(dst, []byte(a))
	}
	return dst, nil
}

// Position implements operator.Reader.
func (r *reader) Position() string {
	if r.now.split == nil {
		return "before the first line"
	}
	return r.now.split.Name
}

// Pauses between two connections.
const (
	pauseFirst = 100 * time.Millisecond
	maxPause   = 10 * time.Second
)

// follow reads an address until its input has ended.
func (r *reader) follow(split *pushed.Split, gaps pushed.Gaps) {
	address := split.Name
	retry := backoff.Backoff{Initial: pauseFirst, Max: maxPause}
	for {
		lines, err := r.read(split, &gaps)
		if r.Context.Err() != nil {
			return
		}
		if err != nil {
			split.Connected.Store(false)
			r.c.Waiting(r.c.UID, address, err)
			err = fmt.Errorf("read lines of %s: %w", address, err)
		}
		if !r.config.reconnect || operator.IsFatal(err) {
			r.send(received{split: split, over: err == nil, err: err})
			return
		}
		if lines > 0 {
			retry.Reset()
		}
		r.c.Log.Info("a connection has ended; connecting again", "address", address, "lines", lines, "cause", err, "in", retry.Peek())
		if retry.Wait(r.Context) != nil {
			return
		}
	}
}

// read sends the lines of one connection and returns their number. err is nil if the server has
// closed the connection.
func (r *reader) read(split *pushed.Split, gaps *pushed.Gaps) (lines int, err error) {
	var d net.Dialer
	conn, err := d.DialContext(r.Context, "tcp", split.Name)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	gaps.Connected(r.c, split.Name)
	split.Connected.Store(true)
	r.c.Waiting(r.c.UID, split.Name, nil)
	r.Notify() // the split may become idle from now on
	defer context.AfterFunc(r.Context, func() { conn.Close() })()
	from := bufio.NewReaderSize(conn, 64<<10)
	limit := int(max(minLineLimit, r.c.Memory/lineShare))
	batch := received{split: split}
	for {
		line, err := readLine(from, limit)
		if operator.IsFatal(err) {
			err = fmt.Errorf("line %d of the connection: %w", lines+len(batch.lines)+1, err)
		}
		if err == nil || line != "" && errors.Is(err, io.EOF) { // an incomplete line is dropped if the connection broke
			batch.lines, batch.bytes = append(batch.lines, line), batch.bytes+len(line)
		}
		// Lines that have arrived together are sent together, without waiting for more.
		if n := len(batch.lines); n > 0 && (err != nil || n == together || batch.bytes >= maxBytes || from.Buffered() == 0) {
			if !r.send(batch) {
				return lines, r.Context.Err()
			}
			lines, batch = lines+n, received{split: split}
		}
		if errors.Is(err, io.EOF) {
			return lines, nil
		}
		if err != nil {
			return lines, err
		}
	}
}

// readLine returns the next line without its end. With an error it returns the incomplete line.
func readLine(from *bufio.Reader, limit int) (string, error) {
	var line []byte
	for {
		part, err := from.ReadSlice('\n')
		if line = append(line, part...); len(line) > limit {
			return "", operator.Fatal(fmt.Errorf("a line is longer than %d MiB, the limit for the memory of this worker: let the server "+
				"end its lines with a newline, or raise taskmanager.memory.process.size (in one process: WEIR_TASKMANAGER_MEMORY_PROCESS_SIZE) "+
				"until the worker has %d times the length", limit>>20, lineShare))
		}
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if n := len(line); n > 0 && line[n-1] == '\n' {
			line = line[:n-1]
		}
		if n := len(line); n > 0 && line[n-1] == '\r' {
			line = line[:n-1]
		}
		return string(line), err
	}
}

func (r *reader) send(m received) bool {
	m.split.Queued.Add(int64(len(m.lines)))
	if m.bytes > 2*maxBytes {
		m.taken = make(chan struct{})
	}
	if !r.Send(m) {
		return false
	}
	if m.taken != nil {
		select {
		case <-m.taken:
		case <-r.Context.Done():
			return false
		}
	}
	return true
}
