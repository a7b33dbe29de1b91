package yarn

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/statebackend/objstore/hdfs"
)

// settings are Hadoop's settings.
type settings map[string]string

func (s settings) get(key string) string { return hdfs.Setting(s, key) }

func badSettings(message string) error {
	return exit.New(exit.CodeUsage, "HADOOP_CONF", message,
		"set HADOOP_CONF_DIR to the folder with core-site.xml and yarn-site.xml of your cluster, such as /etc/hadoop/conf")
}

func loadSettings(dir string) (settings, error) {
	if dir == "" {
		return nil, badSettings("HADOOP_CONF_DIR is not set")
	}
	s := settings{}
	for _, name := range []string{"core-site.xml", "hdfs-site.xml", "yarn-site.xml"} {
		var file struct {
			Properties []struct {
				Name  string `xml:"name"`
				Value string `xml:"value"`
			} `xml:"property"`
		}
		path := filepath.Join(dir, name)
		b, err := os.ReadFile(path)
		if name == "hdfs-site.xml" && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = xml.Unmarshal(b, &file)
		}
		if err != nil {
			return nil, badSettings(fmt.Sprintf("%s can't be read: %v", path, exit.WithoutPath(err)))
		}
		for _, p := range file.Properties {
			s[strings.TrimSpace(p.Name)] = p.Value
		}
	}
	if system := s.get("fs.defaultFS"); !strings.HasPrefix(system, "hdfs://") {
		return nil, badSettings(fmt.Sprintf("fs.defaultFS in %s is %q; on YARN, Weir needs hdfs://…", dir, system))
	}
	return s, nil
}

// resourceManagers returns the URLs of the ResourceManagers' web servers.
func (s settings) resourceManagers() (all []string, err error) {
	const prefix = "yarn.resourcemanager."
	scheme, key, port := "http://", prefix+"webapp.address", "8088"
	if strings.EqualFold(s.get("yarn.http.policy"), "HTTPS_ONLY") {
		scheme, key, port = "https://", prefix+"webapp.https.address", "8090"
	}
	suffixes := []string{""}
	if strings.EqualFold(s.get(prefix+"ha.enabled"), "true") {
		suffixes = nil
		for id := range strings.SplitSeq(s.get(prefix+"ha.rm-ids"), ",") {
			suffixes = append(suffixes, "."+strings.TrimSpace(id))
		}
	}
	for _, suffix := range suffixes {
		host, own, err := net.SplitHostPort(s.get(key + suffix))
		if err != nil {
			host = s.get(key + suffix)
		}
		if host == "" || host == "0.0.0.0" {
			host = s.get(prefix + "hostname" + suffix)
		}
		if host == "" {
			return nil, badSettings(fmt.Sprintf("yarn-site.xml names no host in %s or %s", key+suffix,
				prefix+"hostname"+suffix))
		}
		all = append(all, scheme+net.JoinHostPort(host, cmp.Or(own, port)))
	}
	return all, nil
}
