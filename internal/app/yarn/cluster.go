package yarn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/statebackend/objstore"
)

const (
	servicePrefix = "weir-" // keeps Weir's services apart from the user's others
	serviceType   = "yarn-service"
	servicesPath  = "/app/v1/services"
	appsPath      = "/ws/v1/cluster/apps"
)

var (
	validName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,39}$`)
	validID   = regexp.MustCompile(`^application_[0-9]+_[0-9]+$`)
	// liveStates are the states of an application that has not ended.
	liveStates = []string{"NEW", "NEW_SAVING", "SUBMITTED", "ACCEPTED", "RUNNING"}
)

// Cluster is a Weir cluster that belongs to the client's user. It may or may not be running.
type Cluster struct {
	Name string
	ID   string // application id; "" if the cluster is not running

	client *Client
	user   string
}

// application is the ResourceManager's description of a YARN application.
type application struct{ ID, Name, User, Queue, State, ApplicationType, Diagnostics string }

// user asks the ResourceManager for the user's name, because YARN has its own rules for deriving it
// from a Kerberos principal.
func (c *Client) user(ctx context.Context) (string, error) {
	var a struct {
		ClusterUserInfo struct{ RequestedUser string }
		RequestedUser   string // Hadoop 3.5 leaves out the outer object
	}
	if err := c.do(ctx, http.MethodGet, "/ws/v1/cluster/userinfo", nil, &a); err != nil {
		return "", err
	}
	name := cmp.Or(a.ClusterUserInfo.RequestedUser, a.RequestedUser)
	if name == "" {
		return "", exit.New(exit.CodeFailed, "YARN_LOGIN", "the ResourceManager can't identify the user",
			"check hadoop.http.authentication.type in its core-site.xml")
	}
	return name, nil
}

// byName is the hint for an application id that leads to no cluster.
var byName = advice.YARNStatus("NAME").For("to find a cluster's id").String()

func (c *Client) application(ctx context.Context, id string) (application, error) {
	var a struct{ App application }
	err := c.do(ctx, http.MethodGet, appsPath+"/"+id, nil, &a)
	if exitCode(err) == exit.CodeNotFound {
		err = exit.New(exit.CodeNotFound, "YARN_NOT_FOUND", "YARN knows no "+id, byName)
	}
	return a.App, err
}

// Named returns the cluster with this name.
func (c *Client) Named(ctx context.Context, name string) (*Cluster, error) {
	if !validName.MatchString(name) {
		return nil, exit.Usage(fmt.Sprintf("%q can't be the name of a cluster on YARN", name),
			"use up to 40 lower-case letters, digits and -")
	}
	user, err := c.user(ctx)
	if err != nil {
		return nil, err
	}
	var a struct{ Apps struct{ App []application } }
	query := url.Values{"user": {user}, "applicationTypes": {serviceType}, "states": {strings.Join(liveStates, ",")}}
	if err := c.do(ctx, http.MethodGet, appsPath+"?"+query.Encode(), nil, &a); err != nil {
		return nil, err
	}
	found := &Cluster{Name: name, client: c, user: user}
	for _, app := range a.Apps.App {
		if app.Name == servicePrefix+name {
			found.ID = app.ID
		}
	}
	return found, nil
}

// WithID returns the cluster that runs as the YARN application id.
func (c *Client) WithID(ctx context.Context, id string) (*Cluster, error) {
	if !validID.MatchString(id) {
		return nil, exit.Usage(fmt.Sprintf("%q is not of the form application_1700000000000_0001", id), byName)
	}
	user, err := c.user(ctx)
	if err != nil {
		return nil, err
	}
	app, err := c.application(ctx, id)
	name, ours := strings.CutPrefix(app.Name, servicePrefix)
	switch {
	case err != nil:
		return nil, err
	case !ours || app.ApplicationType != serviceType || !validName.MatchString(name):
		return nil, exit.Usage(fmt.Sprintf("%s is %q, not a cluster of Weir", id, app.Name), byName)
	case app.User != user:
		return nil, exit.New(exit.CodeFailed, "YARN_OTHER_USER",
			fmt.Sprintf("%s belongs to %s, and you are %s", id, app.User, user),
			"ask for a token and for the leader's address, which -m takes")
	case !slices.Contains(liveStates, app.State):
		return nil, exit.New(exit.CodeNotFound, "YARN_ENDED", fmt.Sprintf("%s has ended as %s", id, app.State),
			advice.YARNStatus(name).For("each start has a new id").String())
	}
	return &Cluster{Name: name, ID: id, client: c, user: user}, nil
}

func (c *Cluster) path() string { return servicesPath + "/" + servicePrefix + c.Name }

// folder returns the cluster's private folder in HDFS.
func (c *Cluster) folder() string {
	s := c.client.settings
	return objstore.Join(s.get("fs.defaultFS"),
		strings.Trim(cmp.Or(s.get("dfs.user.home.dir.prefix"), "user"), "/"), c.user, "weir-yarn", c.Name)
}

// Storage returns the cluster's high-availability.storageDir.
func (c *Cluster) Storage() string { return objstore.Join(c.folder(), "storage") }

// Start submits the service and sets c.ID. It does not wait for containers.
func (c *Cluster) Start(ctx context.Context, s *Spec) error {
	if c.ID != "" {
		return exit.New(exit.CodeConflict, "YARN_RUNNING", fmt.Sprintf("cluster %s is already started, as %s", c.Name, c.ID),
			advice.Lines(advice.YARNStatus(c.Name), advice.YARNStop(c.Name))...)
	}
	err := c.client.do(ctx, http.MethodGet, servicesPath+"/version", nil, nil)
	if exitCode(err) == exit.CodeNotFound {
		return exit.New(exit.CodeFailed, "YARN_NO_SERVICES", "the services API of the ResourceManager is off",
			"set yarn.webapp.api-service.enable to true in its yarn-site.xml, and restart it")
	}
	if err == nil {
		err = c.removeEnded(ctx)
	}
	if err != nil {
		return err
	}
	sources, err := c.upload(ctx, s)
	if err != nil {
		return err
	}
	var a struct{ Diagnostics string }
	if err := c.client.do(ctx, http.MethodPost, servicesPath, yarnfile(c.Name, s, sources), &a); err != nil {
		return err
	}
	if c.ID = strings.TrimPrefix(a.Diagnostics, "Application ID: "); !validID.MatchString(c.ID) {
		return fmt.Errorf("YARN has accepted the service without an application id: %q", a.Diagnostics)
	}
	return nil
}

// removeEnded removes the service if its application has failed or was killed. Until then, YARN
// keeps the service's name reserved.
func (c *Cluster) removeEnded(ctx context.Context) error {
	s, err := c.service(ctx)
	switch {
	case exitCode(err) == exit.CodeNotFound:
		return nil
	case err == nil && (s.State == "STOPPED" || s.State == "FAILED"):
		return c.client.do(ctx, http.MethodDelete, c.path(), nil, nil)
	}
	return err
}

// Stop stops all containers and deletes the files uploaded for them. It keeps the storage folder.
func (c *Cluster) Stop(ctx context.Context) (err error) {
	if c.ID == "" {
		err = c.removeEnded(ctx)
	} else {
		err = c.client.do(ctx, http.MethodDelete, c.path(), nil, nil)
	}
	if err != nil {
		return err
	}
	return c.deleteFiles(ctx)
}

func (c *Cluster) service(ctx context.Context) (s service, err error) {
	err = c.client.do(ctx, http.MethodGet, c.path(), nil, &s)
	return s, err
}

// flex sets the number of TaskManagers. YARN removes those with the highest numbers.
func (c *Cluster) flex(ctx context.Context, n int) error {
	return c.client.do(ctx, http.MethodPut, c.path()+"/components/"+taskManager,
		component{Name: taskManager, Number: n}, nil)
}

// Status is the state of a cluster as YARN reports it.
type Status struct {
	Name       string      `json:"name"`
	ID         string      `json:"id"`
	Queue      string      `json:"queue"`
	Storage    string      `json:"storage"`
	Waiting    string      `json:"waiting-for,omitempty"` // "" if all containers are running
	Containers []Container `json:"containers"`
}

// Container is a JobManager or a TaskManager.
type Container struct {
	Name string `json:"name"` // such as taskmanager-0
	ID   string `json:"id"`   // for a TaskManager, this is also its id in Weir
	Host string `json:"host"`
}

// hasEnded reports whether an error returned by Status means that the application is not running.
func hasEnded(err error) bool {
	e, ok := errors.AsType[*exit.Error](err)
	return ok && e.Code == "YARN_ENDED"
}

// Status returns the cluster's containers, and what the cluster is still waiting for.
func (c *Cluster) Status(ctx context.Context) (Status, error) {
	if c.ID == "" {
		return Status{}, exit.New(exit.CodeNotFound, "YARN_ENDED",
			fmt.Sprintf("%s runs no cluster %s on YARN", c.user, c.Name), advice.YARNStart(c.Name).String())
	}
	app, err := c.client.application(ctx, c.ID)
	status := Status{Name: c.Name, ID: c.ID, Queue: app.Queue, Storage: c.Storage(), Containers: []Container{}}
	reason := fmt.Sprintf("%.500s", strings.Join(strings.Fields(app.Diagnostics), " "))
	switch {
	case err != nil:
		return status, err
	case !slices.Contains(liveStates, app.State):
		return status, exit.New(exit.CodeFailed, "YARN_ENDED",
			fmt.Sprintf("%s has ended as %s: %s", c.ID, app.State, reason), "yarn logs -applicationId "+c.ID)
	case app.State != "RUNNING":
		if _, rest, ok := strings.Cut(reason, "] "); ok { // strip the timestamp
			reason = rest
		}
		reason, _, _ = strings.Cut(reason, " Details :")
		status.Waiting = fmt.Sprintf("the ApplicationMaster in queue %s: %s", app.Queue, cmp.Or(reason, app.State))
		return status, nil
	}
	s, err := c.service(ctx)
	var missing []string
	for _, part := range s.Components {
		for _, one := range part.Containers {
			status.Containers = append(status.Containers, Container(one))
		}
		if n := part.Number - len(part.Containers); n > 0 {
			missing = append(missing, fmt.Sprintf("%d of %d for %ss", n, part.Number, part.Name))
		}
	}
	slices.SortFunc(status.Containers, func(a, b Container) int { return strings.Compare(a.Name, b.Name) })
	if len(missing) > 0 {
		status.Waiting = fmt.Sprintf("containers in queue %s: %s", app.Queue, strings.Join(missing, ", "))
	} else if len(s.Components) == 0 {
		status.Waiting = "the ApplicationMaster"
	}
	return status, err
}

// Pending describes what a starting cluster is still waiting for, or returns "" once it has a
// leader and the given number of TaskManagers. overview queries the leader. An error means that
// waiting will not help.
func (c *Cluster) Pending(ctx context.Context, overview func(context.Context) (api.Overview, error),
	taskManagers int) (string, error) {
	status, err := c.Status(ctx)
	switch {
	case hasEnded(err):
		return "", err
	case err != nil:
		return "YARN: " + firstLine(err.Error()), nil
	case len(status.Containers) == 0:
		return cmp.Or(status.Waiting, "containers"), nil
	}
	o, err := overview(ctx)
	switch {
	case errors.Is(err, api.ErrDenied):
		return "", err
	case err != nil:
		return cmp.Or(status.Waiting, "a leader: "+firstLine(err.Error())), nil
	case o.TaskManagers == taskManagers-1:
		return cmp.Or(status.Waiting, "1 TaskManager"), nil
	case o.TaskManagers < taskManagers:
		return cmp.Or(status.Waiting, fmt.Sprintf("%d TaskManagers", taskManagers-o.TaskManagers)), nil
	}
	return "", nil // ready, even if the leader has already asked for more TaskManagers
}

// firstLine returns s up to its first line break.
func firstLine(s string) string {
	first, _, _ := strings.Cut(s, "\n")
	return first
}
