package taskmanager

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/logfile"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

// The functions in this file serve requests for logs. They run outside the loop and access only
// files.

func (t *TaskManager) logFolder() string { return filepath.Join(t.cfg.Data, "logs") }

func (t *TaskManager) listLogs(_ context.Context, to io.Writer) error {
	root, err := os.OpenRoot(t.logFolder())
	if err != nil {
		return fmt.Errorf("open folder of logs: %w", err)
	}
	defer root.Close()
	files, err := logfile.Files(root)
	if err != nil {
		return err
	}
	response := &weirpb.LogFiles{}
	for _, f := range files {
		response.Files = append(response.Files, &weirpb.LogFile{
			Name: f.Name, Bytes: uint64(f.Bytes), ModifiedMs: f.Modified.UnixMilli(),
		})
	}
	b, err := proto.Marshal(response)
	if err == nil {
		_, err = to.Write(b)
	}
	return err
}

func (t *TaskManager) readLog(to io.Writer, q *weirpb.ReadLog) error {
	f, size, err := logfile.OpenFile(t.logFolder(), q.Name)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return &inspect.Error{
				Kind: "not found", Code: "LOG_NOT_FOUND",
				Text: fmt.Sprintf("TaskManager %s has no log %.80q", t.cfg.ID, q.Name),
			}
		}
		return err
	}
	defer f.Close()
	from := min(int64(q.Offset), size)
	part := io.NewSectionReader(f, from, size-from) // data appended meanwhile is left for the next request
	if q.Limit > 0 {
		part = io.NewSectionReader(f, from, min(size-from, int64(q.Limit)))
	}
	_, err = io.CopyBuffer(to, onlyReader{part}, make([]byte, 256<<10))
	return err
}

// onlyReader hides WriteTo, which would use a small buffer.
type onlyReader struct{ io.Reader }

func (t *TaskManager) readLines(ctx context.Context, to io.Writer, m *weirpb.ReadLines) error {
	root, err := os.OpenRoot(t.logFolder())
	if err != nil {
		return fmt.Errorf("open folder of logs: %w", err)
	}
	defer root.Close()
	match := func(log string) bool { return log == OwnLog }
	if m.JobId != "" {
		if err := job.ID(m.JobId).Validate(); err != nil { // it becomes a path
			return &inspect.Error{Kind: "invalid request", Code: "BAD_JOB_ID", Text: err.Error()}
		}
		folder, err := root.OpenRoot(m.JobId)
		if errors.Is(err, fs.ErrNotExist) { // no worker of the job has run here
			return nil
		} else if err != nil {
			return fmt.Errorf("open folder of logs: %w", err)
		}
		defer folder.Close()
		root, match = folder, func(string) bool { return true }
	}
	q := logfile.Query{Last: int(m.Last), Follow: m.Follow}
	if m.SinceMs != 0 {
		q.Since = time.UnixMilli(m.SinceMs)
	}
	if m.Level != nil {
		l := slog.Level(*m.Level)
		q.Level = &l
	}
	w, sent := bufio.NewWriterSize(to, 64<<10), true
	send := func(l *weirpb.LogLine) error {
		_, err := protodelim.MarshalTo(w, l)
		return err
	}
	return logfile.Read(ctx, root, match, q, func(l *logfile.Line) error {
		sent = true
		line := &weirpb.LogLine{Log: l.Log, File: l.File, End: uint64(l.End), Level: l.Level, Text: []byte(l.Text)}
		if !l.Time.IsZero() {
			line.TimeNs = l.Time.UnixNano()
		}
		return send(line)
	}, func() error {
		if !sent {
			return nil
		}
		sent = false
		if err := send(&weirpb.LogLine{Idle: true}); err != nil {
			return err
		}
		return w.Flush()
	})
}
