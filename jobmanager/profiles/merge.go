package profiles

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/pprof/profile"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

// Labels of samples.
const (
	LabelUID         = "uid"     // uid of the operator; only set for goroutines of subtasks
	LabelVertex      = "vertex"  // uid of the first operator of the chain
	LabelSubtask     = "subtask" // index of the subtask
	LabelTaskManager = "taskmanager"
	LabelState       = "state" // "waiting" or "running"; only in ProfileBlock
)

// Merge combines the profiles of several processes and adds the Label* labels to the samples. It
// also returns the errors of the processes that sent no profile.
//
// A profile of the kind ProfileBlock consists of goroutine dumps that were taken over the given
// number of seconds. Each dump counts for an equal share of that time.
func Merge(
	kind string, seconds int, parts []inspect.ProcessProfile,
) (merged *profile.Profile, problems []string, err error) {
	var all []*profile.Profile
	for i := range parts {
		part := &parts[i]
		if part.Problem != nil {
			problems = append(problems, part.Problem.Error())
		}
		for _, data := range part.Profiled.GetProfiles() {
			p, err := profile.ParseData(data)
			if err != nil {
				return nil, nil, fmt.Errorf("read the profile of TaskManager %s: %w", part.TaskManager, err)
			}
			if kind == api.ProfileBlock {
				asTime(p, int64(seconds)*1e9/int64(len(part.Profiled.GetProfiles())))
			}
			for _, s := range p.Sample {
				label(s, part)
			}
			all = append(all, p)
		}
	}
	if len(all) == 0 {
		return nil, problems, errors.New("no process has returned a profile")
	}
	if merged, err = profile.Merge(all); err != nil {
		return nil, nil, fmt.Errorf("merge profiles: %w", err)
	}
	return merged, problems, nil
}

// label adds the operator and the process to the labels of a sample.
func label(s *profile.Sample, part *inspect.ProcessProfile) {
	if s.Label == nil {
		s.Label = map[string][]string{}
	}
	if part.TaskManager != "" {
		s.Label[LabelTaskManager] = []string{part.TaskManager}
	}
	uid := s.Label[LabelUID]
	if len(uid) == 0 {
		return
	}
	s.Label[LabelVertex] = uid
	if i := slices.IndexFunc(part.Profiled.GetVertices(), func(v *weirpb.ProfiledVertex) bool {
		return v.Uid == uid[0]
	}); i >= 0 && len(part.Profiled.GetVertices()[i].Operators) > 0 {
		s.Label[LabelUID] = []string{operatorOf(part.Profiled.GetVertices()[i].Operators, functions(s))}
	}
}

// asTime converts a goroutine profile to a time profile. The parameter each is the number of
// nanoseconds that one goroutine counts for. asTime also sets LabelState.
func asTime(p *profile.Profile, each int64) {
	p.SampleType = []*profile.ValueType{{Type: "time", Unit: "nanoseconds"}}
	p.PeriodType, p.Period, p.DurationNanos = p.SampleType[0], each, each
	for _, s := range p.Sample {
		s.Value = []int64{s.Value[0] * each}
		if s.Label == nil {
			s.Label = map[string][]string{}
		}
		state := "running"
		if names := functions(s); len(names) > 0 && waits(names[len(names)-1]) {
			state = "waiting"
		}
		s.Label[LabelState] = []string{state}
	}
}

// waits reports whether a goroutine whose innermost function is f is blocked, either in the
// scheduler or in a system call.
func waits(f string) bool {
	return f == "runtime.gopark" || f == "runtime.notetsleepg" || strings.HasPrefix(f, "syscall.") ||
		strings.HasPrefix(f, "internal/runtime/syscall.")
}

// onlyWaiting removes the samples of goroutines that did not wait.
func onlyWaiting(p *profile.Profile) {
	p.Sample = slices.DeleteFunc(p.Sample, func(s *profile.Sample) bool { return LabelOf(s, LabelState) != "waiting" })
}

// LabelOf returns the value of a label, or "".
func LabelOf(s *profile.Sample, name string) string {
	if v := s.Label[name]; len(v) > 0 {
		return v[0]
	}
	return ""
}
