package logfile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestHead(t *testing.T) {
	at := time.Date(2026, 11, 21, 12, 0, 5, 250e6, time.UTC)
	local := time.Date(2026, 11, 21, 12, 0, 5, 250e6, time.Local)
	second := local.Truncate(time.Second)
	for line, want := range map[string]struct {
		at    time.Time
		level string
	}{
		`time=2026-11-21T12:00:05.250Z level=WARN msg="disk is full" path=/x`:     {at, "WARN"},
		`time="2026-11-21T12:00:05.250Z" level=warning msg="of logrus"`:           {at, "warning"},
		`{"time":"2026-11-21T12:00:05.25Z","level":"INFO+2","msg":"of slog"}`:     {at, "INFO+2"},
		`{"level":"error","ts":1795262405.25,"msg":"of zap"}`:                     {at, "error"},
		`{"ts": "2026-11-21T12:00:05.25Z", "level": 3}`:                           {at, ""},
		`2026/11/21 12:00:05 of package log`:                                      {second, ""},
		`2026-11-21 12:00:05,250 INFO  org.apache.flink.Main [] - of log4j`:       {local, "INFO"},
		`2026-11-21T12:00:05.250Z [main] ERROR of others`:                         {at, "ERROR"},
		`2026-11-21T12:00:05.250Z no level: this is an ERROR somewhere in a text`: {at, ""},
		`goroutine 7 [running]:`:                                                  {},
		`level=WARN without a time`:                                               {},
		`2026`:                                                                    {},
		`17 apples, INFO about pears`:                                             {},
		`{"name":"Ann"}`:                                                          {},
		``:                                                                        {},
		"\x00\x00\x00":                                                            {},
		`{"time":`:                                                                {},
		`time=`:                                                                   {},
	} {
		if got, level := parseHead([]byte(line)); !got.Equal(want.at) || level != want.level {
			t.Errorf("%s: %v, %q; want %v, %q", line, got, level, want.at, want.level)
		}
	}
}

// stampOf is the time of the n-th second.
func stampOf(n int) time.Time { return time.Date(2026, 11, 21, 12, 0, n, 0, time.UTC) }

func timed(n int, text string) string {
	return fmt.Sprintf("time=%s level=INFO msg=%s\n", stampOf(n).Format(time.RFC3339Nano), text)
}

// write writes a file and sets its modification time to the n-th second.
func write(t *testing.T, path string, n int, text ...string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Join(text, "")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(path, stampOf(n), stampOf(n)); err != nil {
		t.Fatal(err)
	}
}

func folder(t *testing.T, dir string) *os.Root {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return root
}

func everything(string) bool { return true }

// texts returns the lines that q selects. For lines with a timestamp, it returns only the message.
func texts(t *testing.T, dir string, q Query) (all []string) {
	t.Helper()
	err := Read(t.Context(), folder(t, dir), everything, q, func(l *Line) error {
		_, text, found := strings.Cut(l.Text, "msg=")
		if !found {
			text = l.Text
		}
		all = append(all, text)
		return nil
	}, func() error { return nil })
	if err != nil {
		t.Error(err)
	}
	return all
}

// TestSelected checks that lines from all files of all logs are ordered by time, and that a line
// without a timestamp stays after its predecessor.
func TestSelected(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/a.log.2", 2, timed(1, "a1"), timed(2, "a2"))
	write(t, dir+"/a.log.1", 6, timed(5, "a5"), "of a5\n", timed(6, "a6"))
	write(t, dir+"/a.log", 9, timed(9, "a9"), "unfinished")
	write(t, dir+"/b.log", 8, timed(3, "b3"), "of b3\n", strings.Replace(timed(8, "b8"), "INFO", "WARN", 1))
	write(t, dir+"/b.txt", 8, "no log\n")
	warn := slog.LevelWarn
	for name, x := range map[string]struct {
		q    Query
		want string
	}{
		"all":                    {Query{}, "a1 a2 b3 of b3 a5 of a5 a6 b8 a9 unfinished"},
		"since":                  {Query{Since: stampOf(6)}, "a6 b8 a9 unfinished"},
		"since between":          {Query{Since: stampOf(7)}, "b8 a9 unfinished"},
		"since before all":       {Query{Since: stampOf(0)}, "a1 a2 b3 of b3 a5 of a5 a6 b8 a9 unfinished"},
		"since after all":        {Query{Since: stampOf(10)}, ""},
		"last":                   {Query{Last: 2}, "of b3 b8 a9 unfinished"},
		"last of several files":  {Query{Last: 4}, "of a5 b3 of b3 a6 b8 a9 unfinished"}, // the first has no time before it
		"more than there are":    {Query{Last: 100}, "a1 a2 b3 of b3 a5 of a5 a6 b8 a9 unfinished"},
		"last, since":            {Query{Last: 3, Since: stampOf(9)}, "a9 unfinished"},
		"level":                  {Query{Level: &warn}, "of b3 of a5 b8 unfinished"},
		"level of the last ones": {Query{Last: 1, Level: &warn}, "unfinished b8"},
	} {
		if got := strings.Join(texts(t, dir, x.q), " "); got != x.want {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
	}
}

// TestPrints checks Query.Since on a log that ends with lines without a timestamp.
func TestPrints(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/a.log.1", 5, timed(1, "start"), "one\n")
	write(t, dir+"/a.log", 9, "two\n", "three\n")
	if got := strings.Join(texts(t, dir, Query{Since: stampOf(8)}), " "); got != "two three" {
		t.Errorf("%q", got)
	}
	write(t, dir+"/a.log.1", 8, timed(1, "start"), "one\n")
	if got := strings.Join(texts(t, dir, Query{Since: stampOf(8)}), " "); got != "start one two three" {
		t.Errorf("%q", got)
	}
}

// TestFollow checks that appended lines are emitted once and in order while files are rotated,
// deleted and truncated, and while new logs appear.
func TestFollow(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w, err := Open(dir+"/a.log", Limits{Bytes: 100, Full: 3})
		if err != nil {
			t.Fatal(err)
		}
		var want, got []string
		add := func(text string) {
			want = append(want, text)
			fmt.Fprintln(w, text)
		}
		add("first")
		ctx, cancel := context.WithCancel(t.Context())
		idle, ended := make(chan struct{}, 1), make(chan error)
		seen, root := map[string]int64{}, folder(t, dir)
		go func() {
			ended <- Read(ctx, root, everything, Query{Follow: true}, func(l *Line) error {
				got = append(got, l.Text)
				if l.Text == "after it was emptied" {
					clear(seen)
				}
				if file := fmt.Sprint(l.Log, l.File); l.End <= seen[file] {
					t.Errorf("%s: position %d after %d", l.Text, l.End, seen[file])
				} else {
					seen[file] = l.End
				}
				return nil
			}, func() error {
				select {
				case idle <- struct{}{}:
				default:
				}
				return nil
			})
		}()
		<-idle
		for i := range 50 {
			add(fmt.Sprint("line ", i))
			if i%7 == 0 {
				time.Sleep(time.Second)
			}
		}
		time.Sleep(time.Second)
		fmt.Fprint(w, "unfinished ")
		time.Sleep(time.Second)
		add("line")
		want[len(want)-1] = "unfinished line"
		time.Sleep(time.Second)
		if err := os.Truncate(dir+"/a.log", 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		add("after it was emptied")
		time.Sleep(time.Second)
		write(t, dir+"/b.log", 1, "of another log\n")
		want = append(want, "of another log")
		time.Sleep(time.Second)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got  %q\nwant %q", got, want)
		}
		w.Close()
	})
}

// TestLarge checks that the last lines of a sparse 10 GB log are found without reading the rest.
func TestLarge(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/a.log", 9, timed(1, "first"))
	f, err := os.OpenFile(dir+"/a.log", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("\n"+timed(8, "eight")+timed(9, "nine")), 10<<30); err != nil {
		t.Skip("no such large files here: ", err)
	}
	for name, q := range map[string]Query{"last": {Last: 2}, "since": {Since: stampOf(8)}} {
		if got := texts(t, dir, q); len(got) > 3 || !slices.Equal(got[len(got)-2:], []string{"eight", "nine"}) {
			t.Errorf("%s: %d lines", name, len(got))
		}
	}
	stop := errors.New("stop")
	longest := 0
	err = Read(t.Context(), folder(t, dir), everything, Query{}, func(l *Line) error {
		if longest = max(longest, len(l.Text)); l.End > 100<<20 {
			return stop
		}
		return nil
	}, nil)
	if !errors.Is(err, stop) || longest > lineBytes {
		t.Errorf("%v; the longest piece has %d bytes", err, longest)
	}
}

// TestNames checks that only log files inside the folder can be read.
func TestNames(t *testing.T) {
	outside, dir := t.TempDir(), t.TempDir()+"/logs"
	write(t, outside+"/secret.log", 1, "secret\n")
	write(t, dir+"/job/worker-1.log", 1, "1\n")
	write(t, dir+"/job/worker-1.log.1", 1, "0\n")
	write(t, dir+"/token", 1, "secret\n")
	for link, to := range map[string]string{
		"/link.log": outside + "/secret.log", "/job/link.log": "../../secret.log", "/folder": outside,
		"/inside.log": "job/worker-1.log",
	} {
		if err := os.Symlink(to, dir+link); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mkfifo(dir+"/pipe.log", 0o600); err != nil {
		t.Fatal(err)
	}
	for name, ok := range map[string]bool{
		"job/worker-1.log": true, "job/worker-1.log.1": true,
		"../secret.log": false, "job/../../secret.log": false, "/etc/passwd": false, "../../etc/passwd": false,
		outside + "/secret.log": false,
		"link.log":              false, "job/link.log": false, "folder/secret.log": false, "token": false, "job": false,
		"":  false,
		".": false, "pipe.log": false,
		"job/worker-1.log.x": false, "job/worker-1.log.-1": false, "nothing.log": false, "a\x00.log": false,
	} {
		f, _, err := OpenFile(dir, name)
		if (err == nil) != ok {
			t.Errorf("%q: %v", name, err)
		}
		if err == nil {
			f.Close()
		}
	}
	if got := texts(t, dir+"/job", Query{}); !slices.Equal(got, []string{"0", "1"}) {
		t.Errorf("read %q", got)
	}
	if got := texts(t, dir, Query{}); len(got) > 0 {
		t.Errorf("read %q", got)
	}
}

// TestWriter checks that a log keeps the number of files in its limits, even if it existed before,
// and that Remove deletes all of them.
func TestWriter(t *testing.T) {
	for _, full := range []int{0, 2} {
		dir := t.TempDir()
		path := filepath.Join(dir, "x", "a.log")
		for range 3 {
			w, err := Open(path, Limits{Bytes: 50, Full: full})
			if err != nil {
				t.Fatal(err)
			}
			for range 10 {
				fmt.Fprintln(w, "0123456789012345678")
			}
			if err := w.Close(); err != nil {
				t.Error(err)
			}
			if n, err := w.Write([]byte("dropped")); n != 7 || err != nil {
				t.Errorf("after Close: %d, %v", n, err)
			}
		}
		files, err := filepath.Glob(path + "*")
		if err != nil || len(files) != full+1 {
			t.Errorf("files %v, want %d full ones", files, full)
		}
		for _, f := range files {
			if b, err := os.ReadFile(f); err != nil || len(b) > 50 || strings.Contains(string(b), "dropped") {
				t.Errorf("%s: %q, %v", f, b, err)
			}
		}
		Remove(path)
		if left, _ := os.ReadDir(filepath.Dir(path)); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
}
