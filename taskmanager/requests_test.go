package taskmanager

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

func (j *jobManager) Answer(s grpc.ClientStreamingServer[weirpb.AnswerPiece, weirpb.Answered]) error {
	return j.inspections.Answer(s)
}

// ask sends a request to the agent, or to its worker if q names a job, and returns the response.
func (w *world) ask(q *weirpb.Ask) (string, error) {
	response, err := w.jm.inspections.Ask(w.t.Context(), q, func(q *weirpb.Ask) {
		w.stream.to <- &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_Ask{Ask: q}}
	})
	if err != nil {
		return "", err
	}
	defer response.Close()
	b, err := io.ReadAll(response)
	return string(b), err
}

// refusedWith checks that the response to q is an error with this code and text.
func (w *world) refusedWith(q *weirpb.Ask, code, text string) {
	w.t.Helper()
	got, err := w.ask(q)
	if e := (*inspect.Error)(nil); !errors.As(err, &e) || e.Code != code || !strings.Contains(e.Text, text) {
		w.t.Errorf("%v: %q, %v; want %s, %s", q, got, err, code, text)
	}
}

// TestLogRequests checks that the agent serves its logs, and no other file of its host.
func TestLogRequests(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		for name, text := range map[string]string{
			"logs/taskmanager.log": "own\n", "logs/" + jobA + "/worker-1.log": "first\nsecond\n",
			"secret.log": "secret\n",
		} {
			if err := os.MkdirAll(filepath.Dir(filepath.Join(w.dir, name)), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		const another = "ffffffffffffffffffffffffffffffff" // its worker has put a link there
		if err := os.Symlink(w.dir, filepath.Join(w.dir, "logs", another)); err != nil {
			t.Fatal(err)
		}
		listed, err := w.ask(&weirpb.Ask{Question: &weirpb.Ask_ListLogs{}})
		files := new(weirpb.LogFiles)
		if err := errors.Join(err, proto.Unmarshal([]byte(listed), files)); err != nil || len(files.Files) != 2 ||
			files.Files[0].Name != jobA+"/worker-1.log" || files.Files[0].Bytes != 13 {
			t.Errorf("files %v, %v", files, err)
		}
		read := func(m *weirpb.ReadLog) *weirpb.Ask { return &weirpb.Ask{Question: &weirpb.Ask_ReadLog{ReadLog: m}} }
		for want, m := range map[string]*weirpb.ReadLog{
			"first\nsecond\n": {Name: jobA + "/worker-1.log"}, "st": {
				Name: jobA + "/worker-1.log", Offset: 3, Limit: 2,
			}, "": {Name: jobA + "/worker-1.log", Offset: 1 << 62},
		} {
			if got, err := w.ask(read(m)); got != want || err != nil {
				t.Errorf("%v: %q, %v", m, got, err)
			}
		}
		for _, name := range []string{"../../etc/passwd", "/etc/passwd", "../secret.log", "nope.log", ""} {
			w.refusedWith(read(&weirpb.ReadLog{Name: name}), "LOG_NOT_FOUND", "has no log")
		}
		if got, err := w.ask(read(&weirpb.ReadLog{Name: another + "/secret.log"})); err == nil {
			t.Errorf("a file behind a link: %q", got)
		}
		lines := func(id string) *weirpb.Ask {
			return &weirpb.Ask{Question: &weirpb.Ask_ReadLines{ReadLines: &weirpb.ReadLines{JobId: id, Last: 1}}}
		}
		got, err := w.ask(lines(jobA))
		first := new(weirpb.LogLine)
		if err := errors.Join(err, protodelim.UnmarshalFrom(bufio.NewReader(strings.NewReader(got)),
			first)); err != nil || string(first.Text) != "second" || first.Log != "worker-1.log" {
			t.Errorf("last line %v, %v", first, err)
		}
		if got, err := w.ask(lines("0000000000000000000000000000000a")); got != "" || err != nil {
			t.Errorf("lines of a job that was never here: %q, %v", got, err)
		}
		w.refusedWith(lines("../.."), "BAD_JOB_ID", "job id")
		if got, err := w.ask(lines(another)); err == nil {
			t.Errorf("lines of another folder: %q", got)
		}
	})
}

// TestWorkerRequests checks that a request to a frozen worker fails after inspect.ResponseTimeout.
func TestWorkerRequests(t *testing.T) {
	profile := func() *weirpb.Ask {
		return &weirpb.Ask{
			JobId: jobA, Question: &weirpb.Ask_Profile{Profile: &weirpb.Profile{Kind: weirpb.Profile_KIND_GOROUTINES}},
		}
	}
	inWorld(t, nil, func(w *world) {
		w.refusedWith(profile(), "NO_WORKER", "has no worker on this TaskManager")
		p, _ := w.ready(1)
		begun := time.Now()
		w.refusedWith(profile(), "WORKER_SILENT", "process 7 on TaskManager tm (127.0.0.1), does not respond")
		if took := time.Since(begun); took > inspect.ResponseTimeout { // in virtual time
			t.Errorf("it took %v", took)
		}
		if _, err := w.ask(&weirpb.Ask{Question: &weirpb.Ask_MakePlan{}}); err == nil {
			t.Error("an unsupported request has succeeded")
		}
		w.stop(1, 0)
		<-p.killed
		w.ended(p, 1, "because", false)
	})
}
