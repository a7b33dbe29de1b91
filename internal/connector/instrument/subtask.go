package instrument

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Subtask implements task.Instrument for one attempt. Only the subtask's goroutine may use it.
type Subtask struct {
	Options
	Written int64 // for the next Event

	read    int64
	source  *Source
	sinks   []string
	output  string
	windows []string // see Reply.Windows
	keys    bool     // see Reply.Keys
	tracer  tracer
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

// SetSource notes the capabilities of the subtask's source.
func (s *Subtask) SetSource(uid string, ends *bool, readOnly bool) {
	s.source = &Source{UID: uid, Ends: ends, Commits: !readOnly}
}

// Linked connects to the command until the attempt ends.
func (s *Subtask) Linked(rt *operator.Runtime) error {
	conn, err := net.Dial("unix", s.Socket)
	if err != nil {
		return fmt.Errorf("connect to the failover test: %w", err)
	}
	context.AfterFunc(rt.Context, func() { conn.Close() })
	s.encoder = json.NewEncoder(conn)
	s.decoder = json.NewDecoder(conn)
	reply, err := s.call(Event{Point: Linked, Attempt: &Attempt{
		JobID: rt.JobID, WorkerPID: os.Getpid(), TaskManagerPID: os.Getppid(),
		Subtask: rt.Subtask, Parallelism: rt.Parallelism, Source: s.source, Sinks: s.sinks,
	}})
	s.output, s.windows = reply.Output, reply.Windows
	// A careful replay has a tracer of its own. Its firings are not listed.
	if len(s.windows) > 0 && rt.Tracer == nil {
		s.tracer = tracer{subtask: s, rt: rt}
		rt.Tracer = &s.tracer
	}
	return err
}

// BeforePoll returns how many records the source may read now.
func (s *Subtask) BeforePoll() (int, error) {
	reply, err := s.call(Event{Point: Poll})
	return reply.Records, err
}

// AfterPoll notes the result of a poll for the next Event.
func (s *Subtask) AfterPoll(records int) {
	s.read += int64(records)
}

// Prepared reports the point Checkpoint.
func (s *Subtask) Prepared(id stream.CheckpointID) error {
	_, err := s.call(Event{Point: Checkpoint, Checkpoint: id})
	return err
}

// Commit calls commit between the points BeforeCommit and AfterCommit.
func (s *Subtask) Commit(id stream.CheckpointID, terminal bool, commit func(stream.CheckpointID) error) error {
	if _, err := s.call(Event{Point: BeforeCommit, Checkpoint: id, Terminal: terminal}); err != nil {
		return err
	}
	if err := commit(id); err != nil {
		return err
	}
	_, err := s.call(Event{Point: AfterCommit, Checkpoint: id, Terminal: terminal})
	return err
}

func (s *Subtask) call(e Event) (reply Reply, err error) {
	e.Read, e.Written = s.read, s.Written
	s.read, s.Written = 0, 0
	if err := s.encoder.Encode(e); err != nil {
		return reply, fmt.Errorf("report to the failover test: %w", err)
	}
	if err := s.decoder.Decode(&reply); err != nil {
		return reply, fmt.Errorf("wait for the failover test: %w", err)
	}
	s.keys = reply.Keys
	if reply.Error != "" {
		return reply, errors.New(reply.Error)
	}
	return reply, nil
}
