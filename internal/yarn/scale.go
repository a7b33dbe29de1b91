package yarn

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
)

// scaleEvery is the pause between two looks at the slots that the leader wants.
const scaleEvery = 2 * time.Second

// Leader is a JobManager. While it does not lead, its methods return api.ErrUnavailable.
type Leader interface {
	Overview(context.Context) (api.Overview, error)
	TaskManagers(context.Context) ([]api.TaskManager, error)
	Drain(ctx context.Context, taskManager string, r api.DrainRequest) error
}

// Scale asks YARN for the TaskManagers that have the slots which the leader wants, until ctx is done.
func (c *Client) Scale(ctx context.Context, s Scaling, leader Leader, log *slog.Logger) {
	l := scaleLoop{core: scaler{Scaling: s}, cluster: &Cluster{Name: s.Name, client: c}, leader: leader, log: log, number: -1}
	for said := ""; ; {
		select {
		case <-time.After(scaleEvery):
		case <-ctx.Done():
			return
		}
		err := l.adjust(ctx)
		if err == nil {
			said = ""
			continue
		}
		l.core, l.number = scaler{Scaling: s}, -1
		if !errors.Is(err, api.ErrUnavailable) && ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			log.Warn("the number of TaskManagers can't be adjusted; trying again", "cause", err)
		}
	}
}

// scaleLoop carries out what a scaler decides.
type scaleLoop struct {
	core    scaler
	cluster *Cluster
	leader  Leader
	log     *slog.Logger
	number  int // of containers, as YARN has last reported it; -1: not known
}

func (l *scaleLoop) adjust(ctx context.Context) error {
	o, err := l.leader.Overview(ctx)
	if err != nil {
		return err
	}
	registered, err := l.leader.TaskManagers(ctx)
	if err != nil {
		return err
	}
	drained := slices.ContainsFunc(registered, func(t api.TaskManager) bool { return t.Standing == api.TaskManagerDrained })
	if n := l.core.needed(o.SlotsWanted, registered); n == l.number && n == len(registered) && !drained && l.core.spareSince.IsZero() {
		return nil // the usual case costs the ResourceManager nothing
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
	switch number, drain := l.core.step(time.Now(), o.SlotsWanted, registered, s.Components[i]); {
	case drain != "":
		return l.leader.Drain(ctx, drain, api.DrainRequest{Reason: "no job needs it; its container goes back to YARN"})
	case number != l.number:
		l.log.Info("asking YARN for TaskManagers", "from", l.number, "to", number, "slots-wanted", o.SlotsWanted)
		l.number = -1
		return l.cluster.flex(ctx, number)
	}
	return nil
}
