package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/internal/app/yarn"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

// yarnStart holds the flags of `weir yarn start` and the Spec that is built from them.
type yarnStart struct {
	daemonFlags
	yarn.Spec
	jobManagerMemory, taskManagerMemory string
	tls, secrets, timeout               string
}

func (c *cli) yarnStartCommand() *cobra.Command {
	s := yarnStart{daemonFlags: daemonFlags{settingFlags: map[string]settingFlag{}}}
	cmd := &cobra.Command{
		Use: "start [NAME]", Short: "Start a cluster, with the jobs that it had", Args: atMostOne,
		Long: `Copy this binary, the settings and the certificates of weir cert to a private folder in HDFS, start the containers,
and wait until the leader has all TaskManagers. The id of the application is the only line on stdout.`,
		Example: "  id=$(weir yarn start payments --taskmanagers 4 --slots 2)\n  weir run -yid $id ./orders",
		RunE:    func(cmd *cobra.Command, args []string) error { return c.yarnStart(cmd, &s, yarnName(args)) },
	}
	fl := cmd.Flags()
	fl.IntVar(&s.JobManager.Number, "jobmanagers", 2, "number of JobManagers")
	fl.IntVar(&s.TaskManager.Number, "taskmanagers", 1, "number of TaskManagers")
	fl.IntVar(&s.MaxTaskManagers, "max-taskmanagers", 0, "add TaskManagers up to this number while jobs need more slots")
	s.setting(cmd, "slots", config.TaskSlots.Option, "slots of a TaskManager, and cores of its container (default 1)")
	fl.StringVar(&s.jobManagerMemory, "jobmanager-memory", "1gb", "memory of a JobManager's container")
	fl.StringVar(&s.taskManagerMemory, "taskmanager-memory", "2gb", "memory of a TaskManager's container")
	fl.StringVar(&s.Queue, "queue", "", "YARN queue")
	fl.StringVar(&s.tls, "tls", "", "folder that weir cert created (default ~/.weir/tls)")
	fl.StringVar(&s.secrets, "secrets", "", "folder with a file for each secret that jobs read with Env.Secret")
	fl.StringVar(&s.timeout, "timeout", "5min", "maximum time to wait for the containers; YARN keeps trying after it")
	fl.StringVar(&s.file, "config", "", "YAML file of settings (env "+envConfig+")")
	fl.StringArrayVarP(&s.settings, "define", "D", nil, "setting of Weir or yarn.service.*, as key=value; may be repeated")
	return cmd
}

// yarnStart implements `weir yarn start`: it builds the Spec, submits the service, and waits until
// the cluster is ready.
func (c *cli) yarnStart(cmd *cobra.Command, s *yarnStart, name string) error {
	if c.yarnID != "" {
		return usage("each start has a new application id, so -yid can't name the cluster", cmd.UseLine())
	}
	limit, err := parseTimeout(s.timeout)
	if err = cmp.Or(err, s.takeProperties()); err != nil {
		return err
	}
	e, err := c.resolve(cmd, &s.daemonFlags)
	if err != nil {
		return err
	}
	certificates := cmp.Or(s.tls, c.weirFolder("tls"))
	err = cmp.Or(s.checkSizes(e), yarn.CheckSettings(e), s.ReadCertificates(certificates, c.token()))
	if err == nil && s.secrets != "" {
		err = s.ReadSecrets(s.secrets)
	}
	if err != nil {
		return err
	}
	y, err := yarn.New(c.getenv(envHadoop), e)
	if err == nil && y.Kerberos() {
		err = s.ReadKeytab(e)
	}
	if err != nil {
		return err
	}
	if warning := y.TokenWarning(); warning != "" {
		c.say("warning: " + warning)
	}
	ctx, stop := interruptible(cmd.Context())
	defer stop()
	cluster, err := y.Named(ctx, name)
	if err != nil {
		return err
	}
	if s.Program, err = os.ReadFile("/proc/self/exe"); err != nil {
		return fmt.Errorf("read this binary, which the containers run; that needs Linux: %w", err)
	}
	if err := s.AddSettings(e, cluster.Storage()); err != nil {
		return err
	}
	if err := cluster.Start(ctx, &s.Spec); err != nil {
		return err
	}
	done, err := c.printStructured(map[string]string{"name": name, "id": cluster.ID}, []string{cluster.ID})
	if err != nil {
		return err
	}
	if !done {
		fmt.Fprintln(c.stdout, cluster.ID)
	}
	return c.awaitYARN(ctx, cluster, s.TaskManager.Number, limit)
}

// takeProperties moves the -D settings that begin with "yarn.service." to the Spec. They are YARN's
// settings, not Weir's.
func (s *yarnStart) takeProperties() error {
	s.Properties = map[string]string{}
	s.settings = slices.DeleteFunc(s.settings, func(pair string) bool {
		key, value, ok := strings.Cut(pair, "=")
		if ok = ok && strings.HasPrefix(key, "yarn.service."); ok {
			s.Properties[key] = value
		}
		return ok
	})
	if _, ok := s.Properties[yarn.RetryProperty]; ok {
		return usage(yarn.RetryProperty+" can't be set: a process that ends gets a new container", "leave it out")
	}
	return nil
}

// checkSizes validates the number and the size of the containers, and stores their resources in the
// Spec.
func (s *yarnStart) checkSizes(e *config.Effective) (err error) {
	memory := func(flag, value string) int64 {
		n, bad := config.ParseMemory(value)
		if bad != nil || n < 256<<20 {
			err = usage(fmt.Sprintf("%s %q is not a size of 256mb or more", flag, value), "such as "+flag+" 2gb")
		}
		return n
	}
	s.JobManager.CPUs, s.JobManager.Memory = 1, memory("--jobmanager-memory", s.jobManagerMemory)
	s.TaskManager.CPUs, s.TaskManager.Memory = e.Get(config.TaskSlots), memory("--taskmanager-memory", s.taskManagerMemory)
	switch {
	case err != nil:
		return err
	case s.JobManager.Number < 1:
		return usage("--jobmanagers must be at least 1")
	case s.TaskManager.Number < 0:
		return usage("--taskmanagers must not be negative")
	case s.MaxTaskManagers != 0 && s.MaxTaskManagers < s.TaskManager.Number:
		return usage(fmt.Sprintf("--max-taskmanagers %d is less than --taskmanagers %d", s.MaxTaskManagers,
			s.TaskManager.Number))
	case e.Get(config.TaskMemory) >= s.TaskManager.Memory:
		return usage(fmt.Sprintf("%s does not fit into a container of %s, and YARN would kill it",
			config.TaskMemory.Key, s.taskManagerMemory),
			"leave it out, or raise --taskmanager-memory")
	}
	return nil
}

// awaitYARN waits until the cluster has a leader and the given number of TaskManagers.
func (c *cli) awaitYARN(ctx context.Context, cluster *yarn.Cluster, taskManagers int, limit time.Duration) error {
	o := c.yarnOptions(cluster)
	// Keep the client from retrying for long, because the loop below retries.
	o.Wait = time.Millisecond
	cl, err := client.New(o)
	if err != nil {
		return err
	}
	for lastMessage, began := "", time.Now(); ; {
		waiting, err := cluster.Pending(ctx, cl.Overview, taskManagers)
		// Cut off the details after the colon, because users would mistake them for errors.
		what, _, _ := strings.Cut(waiting, ": ")
		switch {
		case ctx.Err() != nil:
			c.say("detached; YARN continues to start the cluster; " + advice.YARNStatus(cluster.Name).For("follow it").String())
			return &exitError{Exit: exitDetached}
		case err != nil:
			return err
		case waiting == "":
			c.say(fmt.Sprintf("cluster %s is ready; %v", cluster.Name, advice.YARNList(cluster.ID)))
			return nil
		case limit > 0 && time.Since(began) > limit:
			return failure(exitTimeout, "TIMEOUT",
				fmt.Sprintf("%v passed, and the cluster still waits for %s", limit, waiting),
				"if containers fail, see YARN's logs of "+cluster.ID,
				advice.YARNStatus(cluster.Name).For("if the queue has no room, wait, or use less memory or another --queue").String(),
				advice.YARNStop(cluster.Name).String())
		case what != lastMessage:
			lastMessage = what
			c.say("waiting for " + what)
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}
