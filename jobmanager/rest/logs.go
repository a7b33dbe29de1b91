package rest

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// Logs is the part of Cluster that reads logs. In its methods, an empty taskManager argument
// selects this JobManager.
type Logs interface {
	// LogFiles lists the log files of a JobManager or TaskManager. The process's own log is named
	// NAME.log. The output of a TaskManager's workers is in files named JOB/NAME.log.
	LogFiles(ctx context.Context, taskManager string) ([]api.LogFile, error)
	// ReadLog reads a file that LogFiles returned, from offset to its current end.
	ReadLog(ctx context.Context, taskManager, name string, offset int64) (io.ReadCloser, error)
	// LogLines calls emit for each log line that q selects, ordered by time. When it has to wait
	// for more lines, it calls emit(nil) immediately and then once per second. It stops when emit
	// returns an error.
	LogLines(ctx context.Context, q api.LogQuery, emit func(*api.LogLine) error) error
}

// streamWriter renews the write deadline before each write, so that a long response may take any
// time as long as the client keeps reading.
type streamWriter struct {
	http.ResponseWriter
	c *http.ResponseController
}

// newStreamWriter returns a streamWriter for w. It also removes the read deadline, because net/http
// would cancel the request's context when that deadline passes.
func newStreamWriter(w http.ResponseWriter) *streamWriter {
	p := &streamWriter{w, http.NewResponseController(w)}
	p.c.SetReadDeadline(time.Time{})
	return p
}

// Write implements io.Writer.
func (p *streamWriter) Write(b []byte) (int, error) {
	p.c.SetWriteDeadline(time.Now().Add(responseTimeout))
	return p.ResponseWriter.Write(b)
}

// flinkLogFile is an entry in Flink's list of log files. Clients use Name as a path segment, so the
// slash in the name of a worker's log is replaced by a dash.
type flinkLogFile struct {
	Name  string `json:"name"`
	Size  int64  `json:"size"`
	MTime int64  `json:"mtime"`
}

func (s *Server) logFiles(w http.ResponseWriter, r *http.Request) error {
	files, err := s.opts.Cluster.LogFiles(r.Context(), r.PathValue("id"))
	if err != nil {
		return err
	}
	list := []flinkLogFile{}
	for _, f := range files {
		list = append(list, flinkLogFile{strings.Replace(f.Name, "/", "-", 1), f.Bytes, millis(f.Modified)})
	}
	return s.writeOK(w, r, map[string]any{"logs": list})
}

// logFile responds with one of the files that logFiles lists.
func (s *Server) logFile(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("file")
	if id, file, ok := strings.Cut(name, "-"); ok && job.ID(id).Validate() == nil {
		name = id + "/" + file
	}
	return s.serveLog(w, r, func(f api.LogFile) bool { return f.Name == name },
		fmt.Sprintf("there is no log %.80q", name))
}

// ownLog responds with the current log file of a JobManager or TaskManager, without its rotated
// files.
func (s *Server) ownLog(w http.ResponseWriter, r *http.Request) error {
	return s.serveLog(w, r, func(f api.LogFile) bool {
		return isCurrentLog(f) && !strings.Contains(f.Name, "/")
	}, "the process has no log file")
}

// stdout responds with the output of the worker that wrote most recently. For a JobManager the
// response is empty.
func (s *Server) stdout(w http.ResponseWriter, r *http.Request) error {
	return s.serveLog(w, r, func(f api.LogFile) bool { return isCurrentLog(f) && strings.Contains(f.Name, "/") }, "")
}

// isCurrentLog reports whether f is the current file of its log rather than a rotated one.
func isCurrentLog(f api.LogFile) bool { return strings.HasSuffix(f.Name, ".log") }

// serveLog responds with the newest log file for which matches returns true. It supports range
// requests. If there is no such file, it responds with 404 and the text in notFound. If notFound is
// "", it responds with an empty body instead.
func (s *Server) serveLog(w http.ResponseWriter, r *http.Request, matches func(api.LogFile) bool,
	notFound string) error {
	taskManager := r.PathValue("id")
	files, err := s.opts.Cluster.LogFiles(r.Context(), taskManager)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f api.LogFile) bool { return !matches(f) })
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if len(files) == 0 {
		if notFound != "" {
			return api.NewError(api.ErrNotFound, "LOG_NOT_FOUND", notFound)
		}
		w.WriteHeader(http.StatusOK)
		return nil
	}
	newest := slices.MaxFunc(files, func(a, b api.LogFile) int {
		return cmp.Or(a.Modified.Compare(b.Modified), strings.Compare(a.Name, b.Name))
	})
	content := &logContent{open: func() (io.ReadCloser, error) {
		log, err := s.opts.Cluster.ReadLog(r.Context(), taskManager, newest.Name, 0)
		if err != nil {
			return nil, err
		}
		return viewOf(r).lines(log), nil
	}}
	defer content.Close()
	if content.size, err = io.Copy(io.Discard, content); err != nil {
		return err
	}
	http.ServeContent(newStreamWriter(w), r, "", newest.Modified, content)
	return nil
}

// logContent adapts a log to the io.ReadSeeker that http.ServeContent needs. Offsets are those of the
// log as the client sees it, so the first Read after a Seek reads the log from its beginning.
type logContent struct {
	open     func() (io.ReadCloser, error)
	size, at int64
	from     io.ReadCloser // reader at the current offset; nil until the next Read opens it
}

// Seek implements io.Seeker.
func (c *logContent) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += c.at
	case io.SeekEnd:
		offset += c.size
	}
	if offset != c.at {
		c.Close()
	}
	c.at = offset
	return offset, nil
}

// Read implements io.Reader.
func (c *logContent) Read(b []byte) (n int, err error) {
	if c.from == nil {
		if c.from, err = c.open(); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(io.Discard, c.from, c.at); err != nil {
			return 0, err
		}
	}
	n, err = c.from.Read(b)
	c.at += int64(n)
	return n, err
}

// Close implements io.Closer.
func (c *logContent) Close() error {
	if c.from == nil {
		return nil
	}
	from := c.from
	c.from = nil
	return from.Close()
}

// logURL responds with the URL of a process's log.
func (s *Server) logURL(w http.ResponseWriter, r *http.Request) error {
	if _, err := s.findJob(r); err != nil {
		return err
	}
	path := "/jobmanager/log"
	if id := r.PathValue("taskmanager"); id != "" {
		path = "/taskmanagers/" + id + "/log"
	}
	return s.writeOK(w, r, map[string]string{"url": s.scheme() + r.Host + path})
}

// ndjson is the content type of a response with one JSON object per line.
const ndjson = "application/x-ndjson"

// logLines streams log lines as JSON objects. It accepts ?since=TIME|DURATION, ?last=N,
// ?level=LEVEL and ?follow. While it follows a log and nothing is added, it sends an empty line
// each second as a keep-alive.
func (s *Server) logLines(w http.ResponseWriter, r *http.Request) error {
	q, err := s.logQuery(r)
	if err != nil {
		return err
	}
	p := newStreamWriter(w)
	out := bufio.NewWriterSize(p, 32<<10)
	lines, view, started := json.NewEncoder(out), viewOf(r), false
	emit := func(l *api.LogLine) error {
		if !started {
			started = true
			w.Header().Set("Content-Type", ndjson)
		}
		if l != nil {
			shown := *l
			shown.Text, shown.Problem = view(l.Text), view(l.Problem)
			return lines.Encode(&shown)
		}
		if out.Buffered() == 0 {
			out.WriteByte('\n')
		}
		return errors.Join(out.Flush(), p.c.Flush())
	}
	err = s.opts.Cluster.LogLines(r.Context(), q, emit)
	switch {
	case r.Context().Err() != nil:
		return nil // the client has gone away
	case err != nil && !started:
		return err
	case errors.Is(err, api.ErrUnavailable):
		// Abort the connection, so that the client retries with the next leader.
		panic(http.ErrAbortHandler)
	case err != nil:
		emit(&api.LogLine{Problem: err.Error()})
	case !started: // there are no lines
		w.Header().Set("Content-Type", ndjson)
	}
	out.Flush()
	return nil
}

// logQuery parses the path and query parameters of a request for log lines.
func (s *Server) logQuery(r *http.Request) (q api.LogQuery, err error) {
	if r.PathValue("id") != "" {
		id, err := jobID(r)
		if err != nil {
			return q, err
		}
		q.JobID = string(id)
	}
	q.TaskManager = r.PathValue("taskmanager")
	form := r.URL.Query()
	bad := func(name, wanted string) error {
		return api.NewError(api.ErrInvalid, "BAD_REQUEST",
			fmt.Sprintf("%s=%.40q is not %s", name, form.Get(name), wanted))
	}
	if text := form.Get("since"); text != "" {
		d, err := time.ParseDuration(text)
		if q.Since = s.now().Add(-d); err != nil || d < 0 {
			if q.Since, err = time.Parse(time.RFC3339, text); err != nil {
				return q, bad("since", "a duration such as 10m, or a time such as "+s.now().UTC().Format(time.RFC3339))
			}
		}
	}
	if text := form.Get("last"); text != "" {
		n, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return q, bad("last", "a number")
		}
		q.Last = int(n)
	}
	if q.Level = form.Get("level"); q.Level != "" && new(slog.Level).UnmarshalText([]byte(q.Level)) != nil {
		return q, bad("level", "one of debug, info, warn, error")
	}
	q.Follow = form.Has("follow") && form.Get("follow") != "false"
	return q, nil
}
