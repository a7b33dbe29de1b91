package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/exit"
	"github.com/weirstream/weir/internal/identity"
	"github.com/weirstream/weir/internal/yarn"
	"github.com/weirstream/weir/statebackend/objstore"
)

// yarnStart has the flags of weir yarn start, and the Spec that is made from them.
type yarnStart struct {
	daemonFlags
	yarn.Spec
	jobManagerMemory, taskManagerMemory string
	tls, secrets, timeout               string
	clusterID                           string // in the certificates
}

func (c *cli) yarnStartCommand() *cobra.Command {
	s := yarnStart{daemonFlags: daemonFlags{own: map[string]ownFlag{}}}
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
	fl.IntVar(&s.MaxTaskManagers, "max-taskmanagers", 0, "add TaskManagers up to this number while jobs want their slots")
	s.setting(cmd, "slots", config.TaskSlots.Option, "slots of a TaskManager, and cores of its container (default 1)")
	fl.StringVar(&s.jobManagerMemory, "jobmanager-memory", "1gb", "memory of a JobManager's container")
	fl.StringVar(&s.taskManagerMemory, "taskmanager-memory", "2gb", "memory of a TaskManager's container")
	fl.StringVar(&s.Queue, "queue", "", "queue of YARN")
	fl.StringVar(&s.tls, "tls", "", "folder that weir cert has made (default ~/.weir/tls)")
	fl.StringVar(&s.secrets, "secrets", "", "folder with a file for each secret that jobs read with Env.Secret")
	fl.StringVar(&s.timeout, "timeout", "5min", "longest wait for the containers; YARN goes on trying after it")
	fl.StringVar(&s.file, "config", "", "YAML file of settings (env "+envConfig+")")
	fl.StringArrayVarP(&s.settings, "define", "D", nil, "setting of Weir or yarn.service.*, as key=value; may be repeated")
	return cmd
}

func (c *cli) yarnStart(cmd *cobra.Command, s *yarnStart, name string) error {
	if c.yarnID != "" {
		return usage("each start has a new application id, so -yid can't name the cluster", "weir yarn start NAME")
	}
	limit, err := parseTimeout(s.timeout)
	if err = cmp.Or(err, s.takeProperties()); err != nil {
		return err
	}
	e, err := c.resolve(cmd, &s.daemonFlags)
	if err != nil {
		return err
	}
	if err := cmp.Or(s.checkSizes(e), checkYARNSettings(e), c.readPrivateFiles(s)); err != nil {
		return err
	}
	y, err := c.openYARN(e)
	if err == nil && y.Kerberos() {
		err = s.readKeytab(e)
	}
	if err != nil {
		return err
	}
	ctx, stop := attached(cmd.Context())
	defer stop()
	cluster, err := y.Named(ctx, name)
	if err != nil {
		return err
	}
	if s.Program, err = os.ReadFile("/proc/self/exe"); err != nil {
		return fmt.Errorf("read this binary, which the containers run; that needs Linux: %w", err)
	}
	if err := s.addSettings(e, cluster.Storage()); err != nil {
		return err
	}
	if err := cluster.Start(ctx, &s.Spec); err != nil {
		return err
	}
	done, err := c.structured(map[string]string{"name": name, "id": cluster.ID}, []string{cluster.ID})
	if err != nil {
		return err
	}
	if !done {
		fmt.Fprintln(c.stdout, cluster.ID)
	}
	return c.awaitYARN(ctx, cluster, s.TaskManager.Number, limit)
}

// takeProperties moves the settings of YARN from those of -D to the Spec.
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
		return usage(fmt.Sprintf("--max-taskmanagers %d is less than --taskmanagers %d", s.MaxTaskManagers, s.TaskManager.Number))
	case e.Get(config.TaskMemory) >= s.TaskManager.Memory:
		return usage(fmt.Sprintf("%s does not fit into a container of %s, and YARN would kill it", config.TaskMemory.Key, s.taskManagerMemory),
			"leave it out, or raise --taskmanager-memory")
	}
	return nil
}

// checkYARNSettings refuses settings that weir yarn start makes itself.
func checkYARNSettings(e *config.Effective) error {
	given := e.Given()
	for _, key := range []string{
		config.HAType.Key, config.StorageDir.Key, config.EtcdEndpoints.Key, config.ClusterID.Key, config.TLSDir.Key, config.RESTAddress.Key, config.RPCAddress.Key,
		config.JobManagerData.Key, config.TaskManagerData.Key, config.TaskJobManagers.Key, config.TaskHost.Key, config.TaskMetricsAddress.Key,
	} {
		if _, ok := given[key]; ok {
			return usage(key+" can't be set on YARN: it follows from the cluster's name, its certificates or the container", "leave it out")
		}
	}
	return nil
}

// readPrivateFiles reads certificates and secrets. Each role gets only its own, and none gets ca.key.
func (c *cli) readPrivateFiles(s *yarnStart) error {
	for name, role := range map[identity.Role]*yarn.Role{identity.JobManager: &s.JobManager, identity.TaskManager: &s.TaskManager} {
		dir := cmp.Or(s.tls, c.weirFolder("tls"))
		if _, err := os.Stat(dir); err != nil {
			return failure(exitUsage, "TLS", "a cluster on YARN needs certificates, because other users reach its ports", "make them:  weir cert", "or name their folder:  --tls DIR")
		}
		id, err := identity.Open(filepath.Join(dir, string(name)), name)
		if err != nil {
			return failure(exitUsage, "TLS", err.Error())
		}
		if identity.PinIn(c.token()) != id.Pin() {
			return failure(exitUsage, "TOKEN_FILE", "you have no token for the certificates in "+dir,
				"export WEIR_TOKEN=$(weir token submit NAME --tls "+exit.Quote(filepath.Join(dir, string(identity.JobManager)))+")")
		}
		s.clusterID, role.Files = id.Cluster(), map[string][]byte{}
		if err := addFolder(role.Files, yarn.TLSFolder, id.Dir); err != nil {
			return err
		}
	}
	if s.secrets == "" {
		return nil
	}
	return addFolder(s.TaskManager.Files, yarn.SecretsFolder, s.secrets)
}

// addFolder adds the files in dir, without those of its folders, below the path to.
func addFolder(files map[string][]byte, to, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return usage(fmt.Sprintf("folder %s can't be read: %v", dir, exit.WithoutPath(err)))
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			continue
		}
		if files[to+"/"+e.Name()], err = os.ReadFile(path); err != nil {
			return usage(fmt.Sprintf("%s can't be read: %v", path, exit.WithoutPath(err)))
		}
	}
	return nil
}

func (s *yarnStart) readKeytab(e *config.Effective) (err error) {
	path := e.Get(config.KerberosKeytab)
	if s.Principal = e.Get(config.KerberosPrincipal); path == "" || !strings.Contains(s.Principal, "/") {
		return usage("with Kerberos the cluster needs a keytab, because tickets expire, and YARN needs a principal with a host",
			fmt.Sprintf("-D %s=FILE -D %s=USER/HOST@REALM", config.KerberosKeytab.Key, config.KerberosPrincipal.Key))
	}
	if s.Keytab, err = os.ReadFile(path); err != nil {
		return usage(fmt.Sprintf("%s %s can't be read: %v", config.KerberosKeytab.Key, path, exit.WithoutPath(err)))
	}
	return nil
}

// addSettings gives all containers the user's settings, and those that differ on YARN.
func (s *yarnStart) addSettings(e *config.Effective, storage string) error {
	all := map[string]string{
		config.HAType.Key: inStorage, config.StorageDir.Key: storage, config.TaskJobManagers.Key: storage, config.ClusterID.Key: s.clusterID,
		config.SavepointDir.Key: objstore.Join(storage, "savepoints"),
		config.RESTPort.Key:     "0", config.RPCPort.Key: "0", config.TaskMetricsPort.Key: "0", // containers share their node
		config.TaskMemory.Key:       config.FormatMemory(s.TaskManager.Memory >> 20 * 6 / 10 << 20), // the same share as of a host
		config.TaskRegistration.Key: "15 min",                                                       // ends a TaskManager that has outlived its NodeManager and its cluster
	}
	maps.Copy(all, e.Given())
	delete(all, config.KerberosKeytab.Key) // each container has its own copy
	text, err := json.Marshal(all)         // JSON is YAML
	s.JobManager.Files[yarn.ConfigFile], s.TaskManager.Files[yarn.ConfigFile] = text, text
	return err
}

// awaitYARN waits until the leader has this number of TaskManagers.
func (c *cli) awaitYARN(ctx context.Context, cluster *yarn.Cluster, taskManagers int, limit time.Duration) error {
	o := c.yarnOptions(cluster)
	o.Wait = time.Millisecond // this loop repeats
	cl, err := client.New(o)
	if err != nil {
		return err
	}
	for said, began := "", time.Now(); ; {
		waiting, err := missingOnYARN(ctx, cluster, cl, taskManagers)
		what, _, _ := strings.Cut(waiting, ": ") // the reasons of a normal start would read like errors
		switch {
		case ctx.Err() != nil:
			c.say("detached; YARN goes on starting the cluster. Follow it:  weir yarn status " + cluster.Name)
			return &exitError{Exit: exitDetached}
		case err != nil:
			return err
		case waiting == "":
			c.say(fmt.Sprintf("cluster %s is ready. Use it:  weir list -yid %s", cluster.Name, cluster.ID))
			return nil
		case limit > 0 && time.Since(began) > limit:
			return failure(exitTimeout, "TIMEOUT", fmt.Sprintf("%v passed, and the cluster still waits for %s", limit, waiting),
				"if the queue has no room, wait (weir yarn status "+cluster.Name+"), or:  weir yarn stop "+cluster.Name+"  and start with less memory or another --queue",
				"if containers fail:  yarn logs -applicationId "+cluster.ID)
		case what != said:
			said = what
			c.say("waiting for " + what)
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// missingOnYARN returns what a cluster that is starting waits for, or "". It returns an error if waiting can't help.
func missingOnYARN(ctx context.Context, cluster *yarn.Cluster, cl *client.Client, taskManagers int) (string, error) {
	status, err := cluster.Status(ctx)
	switch {
	case yarn.Ended(err):
		return "", err
	case err != nil:
		return "YARN: " + oneLine(err.Error()), nil
	case len(status.Containers) == 0:
		return cmp.Or(status.Waiting, "containers"), nil
	}
	o, err := cl.Overview(ctx)
	switch {
	case errors.Is(err, api.ErrDenied):
		return "", err
	case err != nil:
		return cmp.Or(status.Waiting, "a leader: "+oneLine(err.Error())), nil
	case o.TaskManagers < taskManagers:
		return cmp.Or(status.Waiting, counted(taskManagers-o.TaskManagers, "TaskManager")), nil
	}
	return "", nil // the leader may already wait for further TaskManagers
}
