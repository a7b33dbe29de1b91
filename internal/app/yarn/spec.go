package yarn

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Spec describes the containers of a cluster.
type Spec struct {
	Program                 []byte // the weir binary
	JobManager, TaskManager Role
	MaxTaskManagers         int               // 0 means that the number of TaskManagers is fixed
	Queue                   string            // "" means YARN's default queue
	Properties              map[string]string // yarn.service.*
	Principal               string            // set only with Kerberos
	Keytab                  []byte

	clusterID string // from the certificates
}

// Role describes the containers of JobManagers or of TaskManagers.
type Role struct {
	Number, CPUs int
	Memory       int64             // bytes
	Files        map[string][]byte // by path: configFile, and files in tlsFolder and secretsFolder
}

// The paths in Role.Files.
const (
	configFile    = "config.yaml"
	tlsFolder     = "tls"
	secretsFolder = "secrets"
)

// CheckSettings rejects the settings that Weir sets itself on YARN.
func CheckSettings(e *config.Effective) error {
	given := e.Given()
	for _, key := range []string{
		config.HAType.Key, config.StorageDir.Key, config.EtcdEndpoints.Key, config.ClusterID.Key, config.TLSDir.Key,
		config.RESTAddress.Key, config.RPCAddress.Key,
		config.JobManagerData.Key, config.TaskManagerData.Key, config.TaskJobManagers.Key, config.TaskHost.Key,
		config.TaskMetricsAddress.Key,
	} {
		if _, ok := given[key]; ok {
			return exit.Usage(key+" can't be set on YARN: "+
				"it follows from the cluster's name, its certificates or the container",
				"leave it out")
		}
	}
	return nil
}

// ReadCertificates adds the certificates in dir, a folder created by `weir cert`, to the files of
// the containers. Each role gets only its own certificate, and neither gets the CA's key. token
// must be valid for these certificates, or the user could not reach the cluster.
func (s *Spec) ReadCertificates(dir, token string) error {
	for name, role := range map[identity.Role]*Role{
		identity.JobManager: &s.JobManager, identity.TaskManager: &s.TaskManager,
	} {
		if _, err := os.Stat(dir); err != nil {
			return exit.New(exit.CodeUsage, "TLS",
				"a cluster on YARN needs certificates, because other users reach its ports",
				advice.YARNCertificates(dir).String())
		}
		id, err := identity.Open(filepath.Join(dir, string(name)), name)
		if err != nil {
			return exit.New(exit.CodeUsage, "TLS", err.Error())
		}
		if !id.HasPin(identity.PinIn(token)) {
			jobManagerDir := filepath.Join(dir, string(identity.JobManager))
			return exit.New(exit.CodeUsage, "TOKEN_FILE", "you have no token for the certificates in "+dir,
				advice.YARNToken(jobManagerDir).String())
		}
		s.clusterID, role.Files = id.Cluster(), map[string][]byte{}
		if err := addFolder(role.Files, tlsFolder, id.Dir); err != nil {
			return err
		}
	}
	return nil
}

// ReadSecrets adds the files in dir to the TaskManagers, where jobs read them with Env.Secret. Call
// ReadCertificates first.
func (s *Spec) ReadSecrets(dir string) error {
	return addFolder(s.TaskManager.Files, secretsFolder, dir)
}

// addFolder adds the regular files in dir to files, under the path prefix to. It skips subfolders.
func addFolder(files map[string][]byte, to, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return exit.Usage(fmt.Sprintf("folder %s can't be read: %v", dir, exit.WithoutPath(err)))
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			continue
		}
		if files[to+"/"+e.Name()], err = os.ReadFile(path); err != nil {
			return exit.Usage(fmt.Sprintf("%s can't be read: %v", path, exit.WithoutPath(err)))
		}
	}
	return nil
}

// ReadKeytab adds the Kerberos principal and keytab that e configures.
func (s *Spec) ReadKeytab(e *config.Effective) (err error) {
	path := e.Get(config.KerberosKeytab)
	if s.Principal = e.Get(config.KerberosPrincipal); path == "" || !strings.Contains(s.Principal, "/") {
		return exit.Usage("with Kerberos the cluster needs a keytab, because tickets expire, and YARN needs a principal with a host",
			fmt.Sprintf("-D %s=FILE -D %s=USER/HOST@REALM", config.KerberosKeytab.Key, config.KerberosPrincipal.Key))
	}
	if s.Keytab, err = os.ReadFile(path); err != nil {
		return exit.Usage(fmt.Sprintf("%s %s can't be read: %v", config.KerberosKeytab.Key, path, exit.WithoutPath(err)))
	}
	return nil
}

// AddSettings adds a configuration file to all containers. It holds the user's settings e, on top
// of the defaults for YARN. storage is the cluster's storage folder. Call ReadCertificates first.
func (s *Spec) AddSettings(e *config.Effective, storage string) error {
	all := map[string]string{
		config.HAType.Key: "storage", config.StorageDir.Key: storage, config.TaskJobManagers.Key: storage,
		config.ClusterID.Key:    s.clusterID,
		config.SavepointDir.Key: objstore.Join(storage, "savepoints"),
		// Several containers may share a node, so they listen on any free port.
		config.RESTPort.Key: "0", config.RPCPort.Key: "0", config.TaskMetricsPort.Key: "0",
		// Workers get 60 % of the container's memory, the same share as on a host.
		config.TaskMemory.Key: config.FormatMemory(s.TaskManager.Memory >> 20 * 6 / 10 << 20),
		// This timeout stops a TaskManager that has outlived its NodeManager and its cluster.
		config.TaskRegistration.Key: "15 min",
	}
	maps.Copy(all, e.Given())
	delete(all, config.KerberosKeytab.Key) // each container has its own copy of the keytab
	text, err := json.Marshal(all)         // JSON is valid YAML
	s.JobManager.Files[configFile], s.TaskManager.Files[configFile] = text, text
	return err
}
