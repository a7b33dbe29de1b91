package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/logfile"
	"github.com/weirstream/weir/proto/weirpb"
)

// OwnLog is the file name of the JobManager's log in Config.Logs.
const OwnLog = "jobmanager.log"

// LogFiles implements rest.Cluster.
func (a API) LogFiles(ctx context.Context, taskManager string) ([]api.LogFile, error) {
	all := []api.LogFile{}
	if taskManager == "" {
		root, err := a.openLogs()
		if err != nil {
			return nil, err
		}
		defer root.Close()
		files, err := logfile.Files(root)
		for _, f := range files {
			all = append(all, api.LogFile{Name: f.Name, Bytes: f.Bytes, Modified: f.Modified.UTC()})
		}
		return all, err
	}
	d, tm, err := a.findTaskManager(taskManager)
	if err != nil {
		return nil, err
	}
	response, err := tm.Ask(ctx, d.epoch(), &weirpb.Ask{Question: &weirpb.Ask_ListLogs{ListLogs: &weirpb.ListLogs{}}})
	if err != nil {
		return nil, taskManagerError(tm, err)
	}
	defer response.Close()
	b, err := io.ReadAll(io.LimitReader(response, weirpb.MaxMessage))
	files := new(weirpb.LogFiles)
	if err == nil {
		err = proto.Unmarshal(b, files)
	}
	if err != nil {
		return nil, fmt.Errorf("list logs of TaskManager %s: %w", taskManager, err)
	}
	for _, f := range files.Files {
		all = append(all, api.LogFile{
			Name: f.Name, Bytes: int64(f.Bytes), Modified: time.UnixMilli(f.ModifiedMs).UTC(),
		})
	}
	return all, nil
}

// openLogs opens the folder of this process's own log.
func (a API) openLogs() (*os.Root, error) {
	if a.m.cfg.Logs == "" {
		return nil, api.NewError(api.ErrNotFound, "LOG_NOT_FOUND", "this JobManager has no log file")
	}
	root, err := os.OpenRoot(a.m.cfg.Logs)
	if err != nil {
		return nil, fmt.Errorf("open folder of logs: %w", err)
	}
	return root, nil
}

// ReadLog implements rest.Cluster.
func (a API) ReadLog(ctx context.Context, taskManager, name string, offset int64) (io.ReadCloser, error) {
	if taskManager == "" {
		f, size, err := logfile.OpenFile(a.m.cfg.Logs, name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, api.NewError(api.ErrNotFound, "LOG_NOT_FOUND", fmt.Sprintf("the JobManager has no log %.80q",
				name))
		} else if err != nil {
			return nil, err
		}
		return struct {
			io.Reader
			io.Closer
		}{io.NewSectionReader(f, offset, max(0, size-offset)), f}, nil
	}
	d, tm, err := a.findTaskManager(taskManager)
	if err != nil {
		return nil, err
	}
	response, err := tm.Ask(ctx, d.epoch(),
		&weirpb.Ask{Question: &weirpb.Ask_ReadLog{ReadLog: &weirpb.ReadLog{Name: name, Offset: uint64(offset)}}})
	if err != nil {
		return nil, taskManagerError(tm, err)
	}
	return response, nil
}

// readOwnLog emits the lines of this process's log that match q.
func (a API) readOwnLog(ctx context.Context, q api.LogQuery, emit func(*api.LogLine) error) error {
	root, err := a.openLogs()
	if err != nil {
		return err
	}
	defer root.Close()
	return logfile.Read(ctx, root, func(log string) bool { return log == OwnLog }, logfile.Query{
		Since: q.Since, Last: q.Last, Level: levelOf(q), Follow: q.Follow,
	},
		func(l *logfile.Line) error {
			line := &api.LogLine{Log: l.Log, File: l.File, End: l.End, Level: l.Level, Text: l.Text}
			if !l.Time.IsZero() {
				at := l.Time.UTC()
				line.Time = &at
			}
			return emit(line)
		}, func() error { return emit(nil) })
}

// LogLines implements rest.Cluster.
func (a API) LogLines(ctx context.Context, q api.LogQuery, emit func(*api.LogLine) error) error {
	d := a.m.leader()
	if d == nil {
		return apiError(ErrNotLeader)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Cancel the request when this process stops leading, because only the leader can reach the
	// TaskManagers.
	go func() {
		select {
		case <-d.loop.Done():
			cancel(apiError(ErrNotLeader))
		case <-ctx.Done():
		}
	}()
	l := &logMerger{
		api: a, d: d, q: q, emit: emit, begun: time.Now(), last: map[string]time.Time{},
		lastProblem: map[string]string{},
	}
	switch {
	case q.TaskManager != "":
		if _, _, err := a.findTaskManager(q.TaskManager); err != nil {
			return err
		}
	case q.JobID == "":
		return a.readOwnLog(ctx, q, emit)
	default:
		j, err := l.awaitJob(ctx)
		if err != nil {
			return err
		}
		l.q.Follow = q.Follow && !api.Terminal(j.State)
	}
	err := l.run(ctx)
	// The job has ended while its log was followed. Read once more to get its last lines.
	if errors.Is(err, errJobEnded) {
		l.q.Follow = false
		err = l.run(ctx)
	}
	return err
}
