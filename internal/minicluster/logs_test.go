package minicluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
)

// printed appends a line to the log of a worker. Workers of this cluster are not processes, so they
// write no log themselves.
func (c *cluster) printed(taskManager int, worker, text string) {
	c.t.Helper()
	path := filepath.Join(c.dir, fmt.Sprintf("tm-%d", taskManager), "logs", string(c.id), worker+".log")
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		c.t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()
	if _, err := fmt.Fprintf(f, "time=%s level=INFO msg=%s\n", time.Now().Format(time.RFC3339Nano), text); err != nil {
		c.t.Fatal(err)
	}
}

// lines collects the lines of the job until ctx is done.
func (c *cluster) lines(ctx context.Context, q api.LogQuery, got chan<- string) error {
	q.JobID = string(c.id)
	return c.JobManager().API().LogLines(ctx, q, func(l *api.LogLine) error {
		if l != nil {
			_, text, _ := strings.Cut(l.Text, "msg=")
			got <- l.TaskManager + ":" + text + l.Problem
		}
		return nil
	})
}

func all(got <-chan string) (lines []string) {
	for len(got) > 0 {
		lines = append(lines, <-got)
	}
	return lines
}

// TestLogLines checks that the lines of all workers are ordered by time. An unresponsive
// TaskManager must be reported, and may delay the others by at most inspect.ResponseTimeout.
func TestLogLines(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		for i, text := range []string{"a", "b", "c", "d"} {
			c.printed(i%2, fmt.Sprintf("worker-%d", i), text)
			<-time.After(time.Second) // in virtual time
		}
		got := make(chan string, 100)
		if err := c.lines(t.Context(), api.LogQuery{}, got); err != nil {
			t.Fatal(err)
		}
		if lines := strings.Join(all(got), " "); lines != "tm-0:a tm-1:b tm-0:c tm-1:d" {
			t.Errorf("got %s", lines)
		}
		c.Silence(1, 2*inspect.ResponseTimeout)
		begun := time.Now()
		if err := c.lines(t.Context(), api.LogQuery{}, got); err != nil {
			t.Fatal(err)
		}
		lines := strings.Join(all(got), " ")
		if !strings.HasPrefix(lines, "tm-1:TaskManager tm-1 (127.0.0.1) does not respond") ||
			!strings.HasSuffix(lines, "tm-0:a tm-0:c") {
			t.Errorf("with a frozen TaskManager: %s", lines)
		}
		if _, err := c.JobManager().API().LogFiles(t.Context(), "tm-1"); err == nil ||
			!strings.Contains(err.Error(), "TaskManager tm-1 (127.0.0.1) does not respond") {
			t.Errorf("files of a frozen TaskManager: %v", err)
		}
		if took := time.Since(begun); took > 2*inspect.ResponseTimeout {
			t.Errorf("two requests took %v", took)
		}
	})
}

// TestFollowedLines checks that following a job's log continues when the job moves to another
// TaskManager, and ends with the job.
func TestFollowedLines(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.printed(0, "worker-1", "first")
		got, ended := make(chan string, 100), make(chan error, 1)
		go func() { ended <- c.lines(t.Context(), api.LogQuery{Follow: true}, got) }()
		c.until("the first line", func() bool { return len(got) == 1 })
		c.printed(1, "worker-2", "second")
		c.until("the second line", func() bool { return len(got) == 2 })
		if err := c.StopTaskManager(0); err != nil {
			t.Fatal(err)
		}
		if err := c.AddTaskManager(); err != nil {
			t.Fatal(err)
		}
		c.until("the job runs on the new TaskManager", func() bool {
			for _, v := range c.view().Vertices {
				for _, s := range v.Subtasks {
					if s.TaskManagerID == "tm-2" && s.State == "RUNNING" {
						return true
					}
				}
			}
			return false
		})
		c.printed(2, "worker-3", "third")
		c.printed(1, "worker-2", "fourth")
		c.finished()
		c.printed(2, "worker-3", "last")
		synctest.Wait()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if lines := strings.Join(all(got), " "); !strings.HasPrefix(lines, "tm-0:first tm-1:second ") ||
			!strings.HasSuffix(lines, " tm-2:last") ||
			strings.Count(lines, "third") != 1 || strings.Count(lines, "fourth") != 1 ||
			strings.Count(lines, "first") != 1 {
			t.Errorf("got %s", lines)
		}
	})
}

// TestLinesUnderNewLeader checks that a request that reaches a new leader before the TaskManagers
// do, as a resumed one does, gets the lines of all of them.
func TestLinesUnderNewLeader(t *testing.T) {
	for _, ended := range []bool{false, true} {
		inBubble(t, func(t *testing.T, c *cluster) {
			c.printed(0, "worker-0", "a")
			<-time.After(time.Second) // in virtual time
			c.printed(1, "worker-1", "b")
			if ended {
				c.finished()
			}
			if err := c.ReplaceJobManager(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			got := make(chan string, 100)
			err := c.lines(t.Context(), api.LogQuery{}, got)
			if lines := strings.Join(all(got), " "); err != nil || lines != "tm-0:a tm-1:b" {
				t.Errorf("ended: %v: got %q (%v)", ended, lines, err)
			}
		})
	}
}

// TestFollowersEnd checks that following a log ends when the client cancels, and when the leader is
// deposed.
func TestFollowersEnd(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		got, ended := make(chan string, 100), make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { ended <- c.lines(ctx, api.LogQuery{Follow: true}, got) }()
		<-time.After(3 * time.Second) // in virtual time
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("without its client: %v", err)
		}
		go func() { ended <- c.lines(t.Context(), api.LogQuery{Follow: true}, got) }()
		<-time.After(3 * time.Second) // in virtual time
		c.depose()
		if err := <-ended; !errors.Is(err, api.ErrUnavailable) {
			t.Errorf("without its leader: %v", err)
		}
	})
}
