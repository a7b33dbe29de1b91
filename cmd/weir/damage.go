package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// reportTimeout limits the wait for a cluster, which commands that read snapshots do not need.
const reportTimeout = 5 * time.Second

// reportDamage is called with the result of a command that has read the snapshots at paths. If it has
// found damage, the running jobs that these are checkpoints of verify and repair their files.
func (c *cli) reportDamage(ctx context.Context, err error, paths []string) {
	if e, ok := errors.AsType[*exitError](err); !ok || e.Code != "SNAPSHOT_DAMAGED" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	told := map[string]bool{}
	for _, p := range paths {
		// The path tells the job even if _metadata is damaged.
		folder := path.Clean(strings.TrimSuffix(p, metapb.MetadataFile))
		id := path.Base(path.Dir(folder))
		if !strings.HasPrefix(path.Base(folder), "chk-") || job.ID(id).Validate() != nil || told[id] {
			continue
		}
		told[id] = true
		switch err := c.startVerification(ctx, id); {
		case err == nil:
			c.say(fmt.Sprintf("job %s is running, and now verifies and repairs its newest checkpoint; %v", id,
				advice.Describe(id).For("to see the result")))
		case !errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrConflict): // otherwise it has ended
			c.warn(fmt.Sprintf("if job %s is running, it has not been told of the damage: %s", id, firstLine(err.Error())))
		}
	}
}

func (c *cli) startVerification(ctx context.Context, id string) error {
	o, err := c.clientOptions(ctx)
	if err != nil {
		return err
	}
	cl, err := client.New(o)
	if err == nil {
		_, err = cl.Checkpoint(ctx, id, api.CheckpointRequest{CheckpointType: api.CheckpointVerify})
	}
	return err
}
