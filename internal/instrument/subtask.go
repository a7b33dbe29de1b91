package instrument

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// RetryInterval is the time after which a source that may not read asks again.
const RetryInterval = 10 * time.Millisecond

// Subtask instruments one attempt of a subtask. Only the subtask's goroutine may use it. Connect,
// Reach and SetSource do nothing for a nil Subtask.
type Subtask struct {
	Options
	// Read and Written are for the next Event.
	Read, Written int64

	source  *Source
	output  string
	encoder *json.Encoder
	decoder *json.Decoder
}

// New returns a Subtask for a value of Env.
func New(options string) (*Subtask, error) {
	s := new(Subtask)
	if err := json.Unmarshal([]byte(options), &s.Options); err != nil {
		return nil, fmt.Errorf("%s is for Weir's own use; unset it: %w", Env, err)
	}
	return s, nil
}

// SetSource notes what the subtask's source and its reader declare; see operator.Reader.
func (s *Subtask) SetSource(uid string, source, reader any) {
	if s == nil {
		return
	}
	s.source = &Source{UID: uid}
	if b, ok := source.(interface{ Bounded() bool }); ok {
		s.source.Ends = new(b.Bounded())
	}
	if r, ok := reader.(interface{ Ends() bool }); ok {
		s.source.Ends = new(r.Ends())
	}
	_, s.source.Commits = reader.(operator.Committer)
	if r, ok := reader.(interface{ ReadOnly() bool }); ok {
		s.source.Commits = !r.ReadOnly()
	}
}

// Connect connects to the command until the attempt ends, and reports Linked.
func (s *Subtask) Connect(rt *operator.Runtime) error {
	if s == nil {
		return nil
	}
	conn, err := net.Dial("unix", s.Socket)
	if err != nil {
		return fmt.Errorf("connect to the failover test: %w", err)
	}
	context.AfterFunc(rt.Context, func() { conn.Close() })
	s.encoder = json.NewEncoder(conn)
	s.decoder = json.NewDecoder(conn)
	reply, err := s.call(Event{Point: Linked, Attempt: &Attempt{
		JobID: rt.JobID, WorkerPID: os.Getpid(), TaskManagerPID: os.Getppid(),
		Subtask: rt.Subtask, Parallelism: rt.Parallelism, Source: s.source,
	}})
	s.output = reply.Output
	return err
}

// Allowance returns how many records the source may read now.
func (s *Subtask) Allowance() (int, error) {
	reply, err := s.call(Event{Point: Poll})
	return reply.Records, err
}

// Reach reports a point in the course of a checkpoint.
func (s *Subtask) Reach(p Point, id stream.CheckpointID, terminal bool) error {
	if s == nil {
		return nil
	}
	_, err := s.call(Event{Point: p, Checkpoint: id, Terminal: terminal})
	return err
}

func (s *Subtask) call(e Event) (reply Reply, err error) {
	e.Read, e.Written = s.Read, s.Written
	s.Read, s.Written = 0, 0
	if err := s.encoder.Encode(e); err != nil {
		return reply, fmt.Errorf("report to the failover test: %w", err)
	}
	if err := s.decoder.Decode(&reply); err != nil {
		return reply, fmt.Errorf("wait for the failover test: %w", err)
	}
	if reply.Error != "" {
		return reply, errors.New(reply.Error)
	}
	return reply, nil
}
