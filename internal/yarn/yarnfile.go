package yarn

import (
	"fmt"
	"maps"
	"strconv"
)

// Spec describes the containers of a cluster.
type Spec struct {
	Program                 []byte // the weir binary
	JobManager, TaskManager Role
	MaxTaskManagers         int               // 0: the leader does not change their number
	Queue                   string            // "": YARN's default
	Properties              map[string]string // yarn.service.*
	Principal               string            // with Kerberos
	Keytab                  []byte
}

// Role describes the containers of JobManagers or of TaskManagers.
type Role struct {
	Number, CPUs int
	Memory       int64             // bytes
	Files        map[string][]byte // by path: ConfigFile, and below TLSFolder and SecretsFolder
}

// The paths in Role.Files.
const (
	ConfigFile    = "config.yaml"
	TLSFolder     = "tls"
	SecretsFolder = "secrets"
)

// The components of the service.
const (
	jobManager  = "jobmanager"
	taskManager = "taskmanager"
)

// service is a Yarnfile: the description of a service, and in answers also its state.
type service struct {
	Name          string            `json:"name"`
	Version       string            `json:"version"`
	State         string            `json:"state,omitempty"`
	Queue         string            `json:"queue,omitempty"`
	Kerberos      map[string]string `json:"kerberos_principal,omitempty"`
	Configuration configuration     `json:"configuration"`
	Components    []component       `json:"components"`
}

type component struct {
	Name          string        `json:"name"`
	Number        int           `json:"number_of_containers"`
	Command       string        `json:"launch_command,omitempty"`
	Resource      resource      `json:"resource,omitzero"`
	Configuration configuration `json:"configuration,omitzero"`
	Containers    []container   `json:"containers,omitempty"`
}

type container struct {
	Name string `json:"component_instance_name"`
	ID   string `json:"id"`
	Host string `json:"bare_host"`
}

type resource struct {
	CPUs   int    `json:"cpus"`
	Memory string `json:"memory"` // MiB
}

type configuration struct {
	Properties map[string]string `json:"properties,omitempty"`
	Files      []file            `json:"files,omitempty"`
}

type file struct {
	Type       string `json:"type"`
	Source     string `json:"src_file"`
	Name       string `json:"dest_file"`
	Visibility string `json:"visibility"`
}

// properties are the settings of the ApplicationMaster that differ from Hadoop's defaults.
var properties = map[string]string{
	// The default check needs YARN's DNS server or an IP address, and is made every 30 s.
	"yarn.service.default-readiness-check.enabled":  "false",
	"yarn.service.readiness-check-interval.seconds": "1",
	// By default all failures of ApplicationMasters count, and the second one ends the application.
	"yarn.service.am-failure.validity-interval-ms": "10000",
	// By default a node is avoided for 6 hours after 4 failed containers, and the application ends after 11.
	"yarn.service.failure-count-reset.window":                "60",
	"yarn.service.container-failure-per-component.threshold": "1000000",
}

// RetryProperty is always 0, so that each process has a new container: its id is the id of the TaskManager. Besides, a NodeManager
// that starts a container again deletes files of the same names in its own working folder.
const RetryProperty = "yarn.service.container-failure.retry.max"

// yarnfile returns the service of a cluster. A shell runs its commands, and other users may see them. So they have only numbers
// and the checked name; all settings are in ConfigFile.
func yarnfile(name string, s *Spec, at sources) service {
	all := maps.Clone(properties)
	maps.Copy(all, s.Properties)
	all[RetryProperty] = "0"
	y := service{Name: servicePrefix + name, Version: "1", Queue: s.Queue, Configuration: configuration{Properties: all}}
	const private = "APPLICATION" // only the user can read the copy on a node, and it is deleted with the application
	files, env := []file{{"STATIC", at.program, "weir", private}}, "HOME=$PWD CREDENTIALS_DIRECTORY=$PWD/private/"+SecretsFolder
	if at.keytab != "" {
		y.Kerberos = map[string]string{"principal_name": s.Principal, "keytab": at.keytab}
		files = append(files, file{"STATIC", at.keytab, "keytab", private})
		env += " KRB5_CLIENT_KTNAME=$PWD/keytab" // workers inherit it; as a setting they would get the JobManager's path
	}
	add := func(name string, r Role, archive, flags string) {
		y.Components = append(y.Components, component{
			Name: name, Number: r.Number, Resource: resource{r.CPUs, strconv.FormatInt(r.Memory>>20, 10)},
			Configuration: configuration{Files: append([]file{{"ARCHIVE", archive, "private", private}}, files...)},
			Command:       fmt.Sprintf("exec env %s ./weir %s --config private/%s --tls private/%s --data data %s", env, name, ConfigFile, TLSFolder, flags),
		})
	}
	flags := "-D rest.address=$NM_HOST -D jobmanager.rpc.address=$NM_HOST"
	if s.MaxTaskManagers > 0 {
		flags += fmt.Sprintf(" --yarn-name %s --yarn-min %d --yarn-max %d", name, s.TaskManager.Number, s.MaxTaskManagers)
	}
	add(jobManager, s.JobManager, at.jobManager, flags)
	add(taskManager, s.TaskManager, at.taskManager, "--id $CONTAINER_ID --host $NM_HOST -D taskmanager.metrics.address=$NM_HOST")
	return y
}
