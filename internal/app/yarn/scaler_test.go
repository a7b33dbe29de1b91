package yarn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
)

func TestScaler(t *testing.T) {
	s := scaler{Scaling: Scaling{Min: 1, Max: 4, Slots: 2}}
	for _, step := range []struct {
		why           string
		second, slots int
		containers    string // each TaskManager's standing; "missing" if it has no container yet
		number        int
		drain         string
	}{
		{"the minimum stays", 0, 0, "open", 1, ""},
		{"also later", 100, 0, "open", 1, ""},
		{"slots are rounded up", 101, 5, "open", 3, ""},
		{"what is asked for counts", 102, 5, "open missing missing", 3, ""},
		{"the maximum", 103, 100, "open open open", 4, ""},
		{"spare ones stay at first", 110, 2, "open open open missing", 4, ""},
		{"and are needed again", 120, 8, "open open open missing", 4, ""},
		{"so the timer restarts", 130, 2, "open open open missing", 4, ""},
		{"and is not over", 159, 2, "open open open missing", 4, ""},
		{"a request is withdrawn", 160, 2, "open open open missing", 3, ""},
		{"the last one is drained", 161, 2, "open open open", 3, "c2"},
		{"and stays while it has subtasks", 500, 2, "open open draining", 3, ""},
		{"then it goes", 501, 2, "open open drained", 2, ""},
		{"one that a user drains is replaced", 502, 4, "draining open", 3, ""},
	} {
		var c component
		var registered []api.TaskManager
		for i, standing := range strings.Fields(step.containers) {
			if c.Number++; standing != "missing" {
				c.Containers = append(c.Containers, container{Name: fmt.Sprint("taskmanager-", i), ID: fmt.Sprint("c", i)})
				registered = append(registered, api.TaskManager{ID: fmt.Sprint("c", i), Standing: standing})
			}
		}
		if number, drain := s.step(time.Unix(int64(step.second), 0), step.slots, registered, c); number != step.number || drain != step.drain {
			t.Errorf("%s: %d containers, drain %q; want %d, %q", step.why, number, drain, step.number, step.drain)
		}
	}
}

func TestSpareForCopies(t *testing.T) {
	s := scaler{Scaling: Scaling{Min: 1, Max: 4, Slots: 2}}
	plain, stateless := &api.Job{}, &api.Job{Copies: &api.Copies{}}
	copied := &api.Job{Copies: &api.Copies{Slots: make([]api.Copy, 1)}}
	for _, c := range []struct {
		why           string
		jobs          []*api.Job
		slots, number int
	}{
		{"no job has copies", []*api.Job{plain, stateless}, 2, 1},
		{"one has", []*api.Job{plain, copied}, 2, 2},
		{"jobs share the spare", []*api.Job{copied, copied}, 3, 3},
		{"the maximum holds", []*api.Job{copied}, 8, 4},
	} {
		if n := s.needed(s.slotsFor(c.slots, c.jobs), nil); n != c.number {
			t.Errorf("%s: %d TaskManagers, want %d", c.why, n, c.number)
		}
	}
}
