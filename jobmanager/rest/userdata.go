package rest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/userdata"
)

// view turns a message with marked keys and values into what the sender of a request may see. JSON
// responses, logs and metrics all pass through it.
type view func(message string) string

// viewOf returns the view of the sender of r. Keys and values need the right operate.
func viewOf(r *http.Request) view {
	if p := principalOf(r); p != nil && p.right >= operate {
		return userdata.Reveal
	}
	return userdata.Omit
}

// json applies v to each string of a JSON document that package json has encoded.
func (v view) json(doc []byte) []byte {
	if text := string(doc); v(text) == text {
		return doc
	}
	shown := make([]byte, 0, len(doc))
	for {
		from := bytes.IndexByte(doc, '"')
		if from < 0 {
			return append(shown, doc...)
		}
		to := from + 1
		for ; doc[to] != '"'; to++ {
			if doc[to] == '\\' {
				to++
			}
		}
		var text string
		json.Unmarshal(doc[from:to+1], &text) // strings can't fail, in either direction
		quoted, _ := json.Marshal(v(text))
		shown, doc = append(append(shown, doc[:from]...), quoted...), doc[to+1:]
	}
}

// job returns a copy of j with v applied to its last failure. Flink's format also has that text as a
// serialized Java object, in which method json can't find it.
func (v view) job(j *api.Job) *api.Job {
	if j = new(*j); j.LastFailure != nil {
		j.LastFailure = new(*j.LastFailure)
		j.LastFailure.Cause = v(j.LastFailure.Cause)
	}
	return j
}

// operation is like job, for the failure of an operation.
func (v view) operation(o *api.Operation) *api.Operation {
	if o = new(*o); o.Result != nil && o.Result.FailureCause != nil {
		o.Result = new(*o.Result)
		o.Result.FailureCause = new(*o.Result.FailureCause)
		o.Result.FailureCause.StackTrace = v(o.Result.FailureCause.StackTrace)
	}
	return o
}

// labels applies v to the labels of metrics, some of which are errors.
func (v view) labels(all []*dto.MetricFamily) []*dto.MetricFamily {
	for _, family := range all {
		for _, m := range family.Metric {
			for _, l := range m.Label {
				if shown := v(l.GetValue()); shown != l.GetValue() {
					l.Value = &shown
				}
			}
		}
	}
	return all
}

// maxLogLine is the length in bytes from which a line of a log is read in pieces.
const maxLogLine = 256 << 10

// lines returns a reader that applies v to each line of a log.
func (v view) lines(log io.ReadCloser) io.ReadCloser {
	return &viewedLines{Closer: log, view: v, from: bufio.NewReaderSize(log, maxLogLine)}
}

type viewedLines struct {
	io.Closer
	view view
	from *bufio.Reader
	rest string // of the current line
	err  error  // follows rest
}

// Read implements io.Reader.
func (l *viewedLines) Read(b []byte) (n int, err error) {
	for n < len(b) {
		if l.rest == "" {
			if l.err != nil {
				return n, l.err
			}
			var line []byte
			if line, l.err = l.from.ReadSlice('\n'); l.err == bufio.ErrBufferFull {
				l.err = nil
			}
			l.rest = l.view(string(line))
		}
		copied := copy(b[n:], l.rest)
		n, l.rest = n+copied, l.rest[copied:]
	}
	return n, nil
}
