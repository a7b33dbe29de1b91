package client

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
)

// Find returns the job that ref names. ref is an id, a name, or an unambiguous prefix of either. If
// several jobs have the same name, Find returns the one that has not ended, or else the newest.
// During a blue/green upgrade, and after one that failed before the switch, it returns the old job.
func (c *Client) Find(ctx context.Context, ref string) (*api.Job, error) {
	if job.ID(ref).Validate() == nil {
		return c.Job(ctx, ref)
	}
	jobs, err := c.Jobs(ctx)
	if err != nil {
		return nil, err
	}
	return pickJob(jobs, ref)
}

// pickJob implements Find for a list of jobs that is ordered from newest to oldest.
func pickJob(jobs []*api.Job, ref string) (*api.Job, error) {
	match := func(fits func(*api.Job) bool) (found []*api.Job) {
		for _, j := range jobs {
			if fits(j) {
				found = append(found, j)
			}
		}
		return found
	}
	named := match(func(j *api.Job) bool { return j.Name == ref })
	if len(named) == 0 && ref != "" {
		byID := match(func(j *api.Job) bool { return strings.HasPrefix(j.ID, ref) })
		named = match(func(j *api.Job) bool { return strings.HasPrefix(j.Name, ref) })
		all := append(byID, named...)
		for _, j := range all {
			if len(byID) > 0 && j != all[0] || j.Name != all[0].Name {
				return nil, ambiguousError(ref, all)
			}
		}
		named = all
	}
	var live []*api.Job
	for _, j := range named {
		if !api.Terminal(j.State) && !slices.Contains(live, j) {
			live = append(live, j)
		}
	}
	live, named = withoutStandbys(live), withoutStandbys(named)
	switch {
	case len(named) == 0:
		return nil, api.NewError(api.ErrNotFound, "JOB_NOT_FOUND", fmt.Sprintf("no job is called %q", ref), advice.List().String())
	case len(live) == 1:
		return live[0], nil
	case len(live) > 1:
		return nil, ambiguousError(ref, live)
	}
	return named[0], nil
}

// isStandby reports whether j is the new job of a blue/green upgrade before the switch.
func isStandby(j *api.Job) bool { return j.Follows != nil && !j.Follows.Switched }

// withoutStandbys filters out the standby jobs of blue/green upgrades. If all jobs are standbys, it
// returns all of them.
func withoutStandbys(jobs []*api.Job) []*api.Job {
	if own := slices.DeleteFunc(slices.Clone(jobs), isStandby); len(own) > 0 {
		return own
	}
	return jobs
}

func ambiguousError(ref string, jobs []*api.Job) error {
	var hints []string
	for _, j := range jobs[:min(len(jobs), 5)] {
		hints = append(hints, fmt.Sprintf("%s  %s  %s", j.ID, j.Name, j.State))
	}
	return api.NewError(api.ErrInvalid, "JOB_AMBIGUOUS", fmt.Sprintf("%q matches %d jobs; give an id", ref, len(jobs)),
		hints...)
}

// InstalledAs returns the name under which `weir upgrade --install` started the job or one of its
// predecessors. It returns "" if the job was not installed.
func InstalledAs(j *api.Job) string { return j.Settings["job.install.name"] }

// Installed looks up the jobs that were installed under name. current is the job that holds their
// state: the one that has not ended, or else the newest. It is nil if there is no such job. During
// a blue/green upgrade, follower is the job that will replace current.
//
// jobs is the result of Client.Jobs, which omits jobs that have left the job history.
// Client.Lineages still returns the name and id of such a job.
func Installed(jobs []*api.Job, name string) (current, follower *api.Job) {
	for _, j := range jobs {
		switch {
		case InstalledAs(j) != name:
		case isStandby(j):
			if !api.Terminal(j.State) {
				follower = j
			}
		case current == nil, api.Terminal(current.State) && !api.Terminal(j.State):
			current = j
		}
	}
	// If the old job has already ended, the cluster will complete the switch.
	if follower != nil && (current == nil || api.Terminal(current.State)) {
		return follower, nil
	}
	return current, follower
}
