package hdfs

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/colinmarc/hdfs/v2/hadoopconf"
)

// settings are Hadoop's settings from core-site.xml and hdfs-site.xml.
type settings map[string]string

func loadSettings() (settings, error) {
	conf, err := hadoopconf.LoadFromEnvironment()
	if err != nil {
		return nil, fmt.Errorf("read Hadoop's settings: %w", err)
	}
	return settings(conf), nil
}

// get returns a value as Hadoop does: without surrounding space, and with references like ${name}
// replaced.
func (s settings) get(key string) string { return s.expand(s[key], 20) }

func (s settings) expand(value string, depth int) string {
	value = strings.TrimSpace(value)
	if depth == 0 || !strings.Contains(value, "${") {
		return value
	}
	return os.Expand(value, func(name string) string { return s.expand(s[name], depth-1) })
}

func (s settings) kerberos() bool {
	return strings.EqualFold(s.get("hadoop.security.authentication"), "kerberos")
}

func (s settings) list(key string) (all []string) {
	for v := range strings.SplitSeq(s.get(key), ",") {
		if v = strings.TrimSpace(v); v != "" {
			all = append(all, v)
		}
	}
	return all
}

const (
	rpcPort   = "8020"
	rpcKey    = "dfs.namenode.rpc-address"
	webKey    = "dfs.namenode.%s-address" // http or https
	nodesKey  = "dfs.ha.namenodes."
	systemKey = "dfs.nameservices"
)

// webPorts are the default ports for WebHDFS on NameNodes: those of Hadoop 3, then 2.
var webPorts = map[string][]string{"http": {"9870", "50070"}, "https": {"9871", "50470"}}

// node is a NameNode.
type node struct {
	rpc string // host:port
	set bool   // the settings contain its addresses
	key string // if so, the suffix of their keys
}

// nodes returns the NameNodes for the host of a location: host:port, or the name of a file system.
func (s settings) nodes(host string) (all []node, err error) {
	if ids := s.list(nodesKey + host); len(ids) > 0 {
		for _, id := range ids {
			n := node{set: true, key: "." + host + "." + id}
			if n.rpc = s.get(rpcKey + n.key); n.rpc == "" {
				return nil, fmt.Errorf("hdfs-site.xml names the NameNodes %s of %s, and has no %s", strings.Join(ids, ", "), host, rpcKey+n.key)
			}
			n.rpc = withPort(n.rpc)
			all = append(all, n)
		}
		return all, nil
	}
	if rpc := s.get(rpcKey + "." + host); rpc != "" {
		return []node{{withPort(rpc), true, "." + host}}, nil
	}
	host = withPort(host)
	for _, key := range s.keys() {
		rpc := s.get(rpcKey + key)
		if u, err := url.Parse(s.get("fs.defaultFS")); rpc == "" && key == "" && err == nil {
			rpc = u.Host
		}
		if rpc != "" && strings.EqualFold(withPort(rpc), host) {
			return []node{{host, true, key}}, nil
		}
	}
	return []node{{rpc: host}}, nil
}

// keys returns the possible suffixes of the keys of addresses.
func (s settings) keys() []string {
	all := []string{""}
	for _, system := range s.list(systemKey) {
		all = append(all, "."+system)
		for _, id := range s.list(nodesKey + system) {
			all = append(all, "."+system+"."+id)
		}
	}
	return all
}

func withPort(host string) string {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	return net.JoinHostPort(strings.Trim(host, "[]"), rpcPort)
}

// entrance has the addresses at which the NameNodes of a file system may offer WebHDFS.
type entrance struct {
	nodes []string // URLs of the NameNodes
	named bool     // from the settings; otherwise default ports
}

// entrances returns the addresses to try for WebHDFS, the best ones first.
func (s settings) entrances(nodes []node) (all []entrance) {
	schemes := []string{"http", "https"}
	switch strings.ToUpper(s.get("dfs.http.policy")) {
	case "HTTPS_ONLY":
		schemes = schemes[1:]
	case "HTTP_ONLY", "HTTP_AND_HTTPS":
		schemes = schemes[:1]
	}
	for _, scheme := range schemes {
		e := entrance{named: true}
		for _, n := range nodes {
			web := ""
			if n.set {
				web = s.get(fmt.Sprintf(webKey, scheme) + n.key)
			}
			e.named = e.named && web != ""
			e.nodes = append(e.nodes, scheme+"://"+atHost(web, n.rpc))
		}
		if e.named {
			return []entrance{e}
		}
		for _, port := range webPorts[scheme] {
			var guess entrance
			for _, n := range nodes {
				guess.nodes = append(guess.nodes, scheme+"://"+atHost(":"+port, n.rpc))
			}
			all = append(all, guess)
		}
	}
	return all
}

// atHost returns the address at which other hosts reach a server. 0.0.0.0 is replaced by the host
// of its RPC address.
func atHost(address, rpc string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(rpc)
	}
	return net.JoinHostPort(host, port)
}
