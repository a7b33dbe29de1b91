package yarn

import (
	"fmt"
	"maps"
	"strconv"
)

// The components of the service.
const (
	jobManager  = "jobmanager"
	taskManager = "taskmanager"
)

// service is a Yarnfile, the description of a YARN service. In responses it also holds the
// service's state.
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
	// The default readiness check needs YARN's DNS server or an IP address, and runs only every 30
	// s.
	"yarn.service.default-readiness-check.enabled":  "false",
	"yarn.service.readiness-check-interval.seconds": "1",
	// By default, ApplicationMaster failures never expire, and the second one ends the application.
	"yarn.service.am-failure.validity-interval-ms": "10000",
	// By default a node is avoided for 6 hours after 4 failed containers, and the application ends after 11.
	"yarn.service.failure-count-reset.window":                "60",
	"yarn.service.container-failure-per-component.threshold": "1000000",
}

// RetryProperty is the YARN property for restarting a process in the same container. Weir always
// sets it to 0, for two reasons. The container id is the TaskManager's id, which must not be
// reused. And a NodeManager that relaunches a container deletes files with the same names in its
// own working folder.
const RetryProperty = "yarn.service.container-failure.retry.max"

// yarnfile returns the service description of a cluster. Its launch commands are run by a shell and
// are visible to other users, so they contain only numbers and the validated cluster name. All
// settings are in configFile.
func yarnfile(name string, s *Spec, at sources) service {
	all := maps.Clone(properties)
	maps.Copy(all, s.Properties)
	all[RetryProperty] = "0"
	y := service{Name: servicePrefix + name, Version: "1", Queue: s.Queue, Configuration: configuration{Properties: all}}
	// With this visibility, only the user can read a node's copy of a file, and the copy is deleted
	// with the application.
	const private = "APPLICATION"
	files, env := []file{{"STATIC", at.program, "weir",
		private}}, "HOME=$PWD CREDENTIALS_DIRECTORY=$PWD/private/"+secretsFolder
	if at.keytab != "" {
		y.Kerberos = map[string]string{"principal_name": s.Principal, "keytab": at.keytab}
		files = append(files, file{"STATIC", at.keytab, "keytab", private})
		// Workers inherit this variable. A setting would give them the JobManager's path to the
		// keytab instead.
		env += " KRB5_CLIENT_KTNAME=$PWD/keytab"
	}
	add := func(name string, r Role, archive, flags string) {
		y.Components = append(y.Components, component{
			Name: name, Number: r.Number, Resource: resource{r.CPUs, strconv.FormatInt(r.Memory>>20, 10)},
			Configuration: configuration{Files: append([]file{{"ARCHIVE", archive, "private", private}}, files...)},
			Command: fmt.Sprintf("exec env %s ./weir %s --config private/%s --tls private/%s --data data %s",
				env, name, configFile, tlsFolder, flags),
		})
	}
	flags := "-D rest.address=$NM_HOST -D jobmanager.rpc.address=$NM_HOST"
	if s.MaxTaskManagers > 0 {
		flags += fmt.Sprintf(" --yarn-name %s --yarn-min %d --yarn-max %d", name, s.TaskManager.Number, s.MaxTaskManagers)
	}
	add(jobManager, s.JobManager, at.jobManager, flags)
	add(taskManager, s.TaskManager, at.taskManager,
		"--id $CONTAINER_ID --host $NM_HOST -D taskmanager.metrics.address=$NM_HOST")
	return y
}
