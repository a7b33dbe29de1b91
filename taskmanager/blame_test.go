package taskmanager

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// note writes the notes of subtask 0 of a vertex, as a worker does that is processing a record.
func note(dir string, vertex int, calls string) error {
	n, err := poison.CreateNotes(dir, vertex, 0)
	if err != nil {
		return err
	}
	n.Set(poison.Work{UID: "count", Key: "k\xff", Value: "7", Trace: poison.TraceOf(&metapb.SourceRecord{Source: "lines", Offset: 17})})
	n.SetCalls(calls)
	return nil
}

func TestBlame(t *testing.T) {
	const ambiguous = "other functions of the job were running when the process ended"
	one := func(dir string) error { return note(dir, 1, "") }
	for _, c := range []struct {
		name     string
		prepare  []func(dir string) error
		end      string // how the agent ends the worker, if it does
		exit     Exit
		byItself bool
		want     []string
	}{
		{name: "not careful", exit: Exit{ByItself: true}, byItself: true},
		{name: "exit", prepare: []func(string) error{one}, exit: Exit{ByItself: true}, byItself: true, want: []string{"KIND_EXIT count k� 7 17 "}},
		{name: "signal", prepare: []func(string) error{one}, want: []string{"KIND_EXIT count k� 7 17 "}},
		{name: "memory", prepare: []func(string) error{one}, exit: Exit{OutOfMemory: true}, want: []string{"KIND_OUT_OF_MEMORY count k� 7 17 "}},
		{name: "hang", prepare: []func(string) error{one}, end: "cancel", want: []string{"KIND_HANG count k� 7 17 "}},
		{name: "stopped", prepare: []func(string) error{one}, end: "stop"},
		{name: "shut down", prepare: []func(string) error{one, poison.MarkShutdown}, exit: Exit{ByItself: true}},
		{name: "two records", prepare: []func(string) error{one, func(dir string) error { return note(dir, 0, "") }},
			want: []string{"KIND_EXIT count k� 7 0 " + ambiguous, "KIND_EXIT count k� 7 0 " + ambiguous}},
		{name: "calls", prepare: []func(string) error{func(dir string) error { return note(dir, 1, "ask") }},
			want: []string{"KIND_EXIT count k� 7 0 " + ambiguous, "KIND_EXIT ask   0 asynchronous calls were running"}},
		{name: "damaged", prepare: []func(string) error{func(dir string) error { return os.WriteFile(filepath.Join(dir, "work1-1-0"), []byte("x"), 0o600) }}},
	} {
		inWorld(t, nil, func(w *world) {
			p, a := w.ready(1)
			w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
				Incarnation: 8, Subtasks: []*weirpb.SubtaskDeployment{{Subtask: &weirpb.SubtaskRef{}}, {Subtask: &weirpb.SubtaskRef{Vertex: 1}}}}}})
			if _, err := a.Recv(); err != nil {
				t.Fatal(err)
			}
			for _, prepare := range c.prepare {
				if err := prepare(p.spec.Dir); err != nil {
					t.Fatal(err)
				}
			}
			switch c.end {
			case "cancel":
				w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Cancel{Cancel: &weirpb.CancelAttempts{Incarnation: 8, GraceMs: 2000}}})
				<-p.killed
			case "stop":
				w.stop(1, 0)
				<-p.killed
			}
			p.ended <- c.exit
			e := w.exited(1, "", false)
			var got []string
			for _, r := range e.Records {
				got = append(got, fmt.Sprintf("%v %s %s %s %d %s", r.Kind, r.Uid, r.Key, r.Value, r.Source.GetOffset(), r.Untraced))
			}
			if e.ByItself != c.byItself || !slices.Equal(got, c.want) {
				t.Errorf("%s: by itself %v with %q, want %v with %q", c.name, e.ByItself, got, c.byItself, c.want)
			}
		})
	}
}

// endWithNotes is the mode "notes" of the test binary.
func endWithNotes(how string) {
	if err := note(".", 0, ""); err != nil {
		os.Exit(9)
	}
	switch how {
	case "crash":
		go panic("in another goroutine")
		stay()
	case "kill":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // it does not return
		stay()
	}
}

func TestNotesOutliveProcess(t *testing.T) {
	for _, how := range []string{"exit", "crash", "kill"} {
		p, log := launch(t, launcher(t), "notes "+how)
		exit := p.Wait()
		w, _, err := poison.ReadNotes(filepath.Dir(log), 0, 0)
		if exit.ByItself != (how != "kill") || w.Record(0, 0).Source.GetOffset() != 17 {
			t.Errorf("%s: %+v, with the notes %+v, %v", how, exit, w, err)
		}
	}
}
