package yarn

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
)

// scaleEvery is the interval at which the leader's demand for slots is polled.
const scaleEvery = 2 * time.Second

// Leader is the API of a JobManager. Its methods return api.ErrUnavailable while that JobManager is
// not the leader.
type Leader interface {
	Overview(context.Context) (api.Overview, error)
	Jobs(context.Context) ([]*api.Job, error)
	TaskManagers(context.Context) ([]api.TaskManager, error)
	Drain(ctx context.Context, taskManager string, r api.DrainRequest) error
}

// Scale adjusts the number of TaskManager containers to the leader's demand for slots, until ctx is
// done.
func (c *Client) Scale(ctx context.Context, s Scaling, leader Leader, log *slog.Logger) {
	l := scaleLoop{
		core: scaler{Scaling: s}, cluster: &Cluster{Name: s.Name, client: c}, leader: leader, log: log, number: -1,
	}
	for lastMessage := ""; ; {
		select {
		case <-time.After(scaleEvery):
		case <-ctx.Done():
			return
		}
		err := l.adjust(ctx)
		if err == nil {
			lastMessage = ""
			continue
		}
		l.core, l.number = scaler{Scaling: s}, -1
		if !errors.Is(err, api.ErrUnavailable) && ctx.Err() == nil && err.Error() != lastMessage {
			lastMessage = err.Error()
			log.Warn("the number of TaskManagers can't be adjusted; trying again", "cause", err)
		}
	}
}

// scaleLoop executes the decisions of a scaler.
type scaleLoop struct {
	core    scaler
	cluster *Cluster
	leader  Leader
	log     *slog.Logger
	number  int // number of containers that YARN last reported; -1 if unknown
}

// adjust runs one round: it compares the demand with the containers, and drains a TaskManager or
// changes the number of containers if necessary.
func (l *scaleLoop) adjust(ctx context.Context) error {
	o, err := l.leader.Overview(ctx)
	if err != nil {
		return err
	}
	jobs, err := l.leader.Jobs(ctx)
	if err != nil {
		return err
	}
	slots := l.core.slotsFor(o.SlotsWanted, jobs)
	registered, err := l.leader.TaskManagers(ctx)
	if err != nil {
		return err
	}
	drained := slices.ContainsFunc(registered, func(t api.TaskManager) bool { return t.Standing == api.TaskManagerDrained })
	if n := l.core.needed(slots, registered); n == l.number && n == len(registered) && !drained &&
		l.core.spareSince.IsZero() {
		return nil // the steady state needs no request to the ResourceManager
	}
	s, err := l.cluster.service(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.Components, func(c component) bool { return c.Name == taskManager })
	if i < 0 {
		return errors.New("the service has no ApplicationMaster")
	}
	l.number = s.Components[i].Number
	switch number, drain := l.core.step(time.Now(), slots, registered, s.Components[i]); {
	case drain != "":
		return l.leader.Drain(ctx, drain, api.DrainRequest{Reason: "no job needs it; its container goes back to YARN", FetchTimeoutMS: -1})
	case number != l.number:
		l.log.Info("asking YARN for TaskManagers", "from", l.number, "to", number, "slots-wanted", o.SlotsWanted,
			"spare-slots", slots-o.SlotsWanted)
		l.number = -1
		return l.cluster.flex(ctx, number)
	}
	return nil
}
