package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/app/daemon"
	"github.com/weirstream/weir/internal/app/yarn"
	"github.com/weirstream/weir/internal/base/advice"
)

const envHadoop = "HADOOP_CONF_DIR"

func (c *cli) yarnCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "yarn", Short: "Start and stop a cluster on Hadoop YARN", Args: unknownCommand,
		Long: `Run a cluster as a service of Hadoop YARN, which ` + envHadoop + ` describes. Each of your clusters has a NAME; without
one it is called default. All other verbs reach it with -yid and the id of its application.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	on := func(verb func(context.Context, *yarn.Cluster) error) func(*cobra.Command, []string) error {
		return func(cmd *cobra.Command, args []string) error {
			cluster, err := c.yarnCluster(cmd.Context(), args)
			if err != nil {
				return err
			}
			return verb(cmd.Context(), cluster)
		}
	}
	cmd.AddCommand(c.yarnStartCommand(), &cobra.Command{
		Use: "status [NAME]", Short: "Show the application id, the leader and the containers", Args: atMostOne,
		RunE: on(c.yarnStatus),
	}, &cobra.Command{
		Use: "stop [NAME]", Short: "Stop a cluster; its jobs continue with the next start", Args: atMostOne,
		RunE: on(c.yarnStop),
		Long: `Take a checkpoint of each running job, and release all containers to YARN. The HA metadata stays in
HDFS, so the jobs continue when a cluster with this NAME is started again. A job's restart strategy
counts this as a failure: a job that may not restart becomes FAILED, and weir start JOB continues it.`,
	})
	return cmd
}

// yarnName returns the NAME argument, or "default" if there is none.
func yarnName(args []string) string {
	if len(args) == 0 {
		return "default"
	}
	return args[0]
}

// yarnCluster returns the cluster that -yid or the NAME argument selects.
func (c *cli) yarnCluster(ctx context.Context, args []string) (*yarn.Cluster, error) {
	if c.yarnID != "" && len(args) > 0 {
		return nil, usage("both -yid and NAME name a cluster", "leave one of them out")
	}
	if c.yarnID == "" && c.address != "" {
		return nil, usage("-m does not name a cluster on YARN", "use its NAME, or -yid")
	}
	e, err := c.resolve(nil, &daemonFlags{})
	if err != nil {
		return nil, err
	}
	y, err := yarn.New(c.getenv(envHadoop), e)
	if err != nil {
		return nil, err
	}
	if c.yarnID != "" {
		return y.WithID(ctx, c.yarnID)
	}
	return y.Named(ctx, yarnName(args))
}

// checkYARNID rejects a -yid that is empty or conflicts with -m, because the command could then
// reach a different cluster than the user intends.
func (c *cli) checkYARNID(cmd *cobra.Command) error {
	switch {
	case !cmd.Flags().Changed("yarnapplicationId"):
	case c.yarnID == "":
		return usage("-yid is empty", advice.YARNStatus("NAME").For("to find a cluster's id").String())
	// Flink scripts pass "-m yarn-cluster" together with -yid, so that value is not a conflict.
	case c.address != "" && c.address != "yarn-cluster":
		return usage("both -yid and -m name a cluster", "leave one of them out")
	}
	return nil
}

// yarnOptions returns client options that find the cluster's leader through its storage folder.
func (c *cli) yarnOptions(cluster *yarn.Cluster) client.Options {
	return client.Options{
		Token: c.token(), TokenFile: c.getenv(envTokenFile), Locate: daemon.LocateREST(cluster.Storage()),
	}
}

func (c *cli) yarnStatus(ctx context.Context, cluster *yarn.Cluster) (err error) {
	var s struct {
		yarn.Status
		Leader string `json:"leader,omitempty"` // REST address
	}
	if s.Status, err = cluster.Status(ctx); err != nil {
		return err
	}
	leader := "none"
	if all, err := daemon.LocateREST(s.Storage)(ctx); err != nil {
		leader += ": " + err.Error()
	} else {
		s.Leader, leader = all[0], "https://"+all[0]
	}
	if done, err := c.printStructured(s, []string{s.ID}); done {
		return err
	}
	rows := [][]string{{"application", s.ID}, {"queue", s.Queue}, {"storage", s.Storage}, {"leader", leader}}
	if s.Waiting != "" {
		rows = append(rows, []string{"waiting for", s.Waiting})
	}
	c.printTable(rows)
	rows = [][]string{{"NAME", "CONTAINER", "HOST"}}
	for _, one := range s.Containers {
		rows = append(rows, []string{one.Name, one.ID, one.Host})
	}
	fmt.Fprintln(c.stdout)
	c.printTable(rows)
	return nil
}

// yarnStop implements `weir yarn stop`: it takes a checkpoint of each running job and stops the
// cluster.
func (c *cli) yarnStop(ctx context.Context, cluster *yarn.Cluster) error {
	if cluster.ID == "" {
		c.say(fmt.Sprintf("cluster %s does not run", cluster.Name))
		return cluster.Stop(ctx)
	}
	if err := c.takeLastCheckpoints(ctx, cluster); err != nil {
		c.say("no checkpoints are taken, so jobs will continue from their last ones: " + firstLine(err.Error()))
	}
	if err := cluster.Stop(ctx); err != nil {
		return err
	}
	c.say(fmt.Sprintf("cluster %s is stopped, and its jobs are kept in %s; to continue them, %v", cluster.Name, cluster.Storage(), advice.YARNStart(cluster.Name)))
	return nil
}

// lastCheckpointTime limits how long `weir yarn stop` waits for the checkpoints.
const lastCheckpointTime = time.Minute

// takeLastCheckpoints takes a checkpoint of each running job, so that the job has little input to
// replay after the next start.
func (c *cli) takeLastCheckpoints(ctx context.Context, cluster *yarn.Cluster) error {
	ctx, cancel := context.WithTimeoutCause(ctx, lastCheckpointTime, fmt.Errorf("%v passed", lastCheckpointTime))
	defer cancel()
	cl, err := client.New(c.yarnOptions(cluster))
	if err != nil {
		return err
	}
	jobs, err := cl.Jobs(ctx)
	errs := make([]error, len(jobs))
	var wg sync.WaitGroup
	for i, j := range jobs {
		if j.State != api.StateRunning {
			continue
		}
		wg.Go(func() {
			var o client.Operation
			if o, errs[i] = cl.Checkpoint(ctx, j.ID, api.CheckpointRequest{CheckpointType: api.CheckpointConfigured}); errs[i] == nil {
				_, errs[i] = cl.Watch(ctx, o, nil)
			}
		})
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			c.say(fmt.Sprintf("job %q will continue from an earlier checkpoint: %s", jobs[i].Name, firstLine(err.Error())))
		}
	}
	return err
}
