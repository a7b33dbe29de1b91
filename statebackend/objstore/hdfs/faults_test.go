//go:build servers

package hdfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestFaults shows how clients behave when parts of a file system with several DataNodes fail.
func TestFaults(t *testing.T) {
	const key = "key"
	server := servers.StartHDFSWith(t, servers.HDFSOptions{DataNodes: 3, Settings: []string{"dfs.replication", "2"}, Key: key})
	ways := map[string]string{"webhdfs": server.Conf(), "rpc": server.ConfWith("dfs.webhdfs.enabled", "false")}
	for name, conf := range ways {
		t.Run("a NameNode is silent/"+name, func(t *testing.T) { silent(t, server, conf, name) })
		t.Run("one of two NameNodes is silent/"+name, func(t *testing.T) { oneSilent(t, server, name) })
		t.Run("a quota/"+name, func(t *testing.T) { quota(t, server, conf, name) })
	}
	order(t, server, http.MethodPut, "/", "op=ENABLEECPOLICY&ecpolicy=XOR-2-1-1024k")
	order(t, server, http.MethodPut, "/coded", "op=MKDIRS")
	order(t, server, http.MethodPut, "/coded", "op=SETECPOLICY&ecpolicy=XOR-2-1-1024k")
	t.Run("erasure coding", func(t *testing.T) { special(t, server, ways, "/coded", "erasure-coded") })
	order(t, server, http.MethodPut, "/secret", "op=MKDIRS")
	if out, err := server.Admin("hdfs.tools.CryptoAdmin", "-createZone", "-keyName", key, "-path", "/secret"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Run("an encryption zone", func(t *testing.T) { special(t, server, ways, "/secret", "encryption zone") })
	t.Run("a DataNode dies", func(t *testing.T) { dataNodeDies(t, server) })
}

// order sends a WebHDFS request to the NameNode as the superuser.
func order(t *testing.T, server *servers.HDFS, method, path, query string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+server.Web+"/webhdfs/v1"+path+"?user.name=hdfs&"+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		b, err := io.ReadAll(resp.Body)
		t.Fatalf("%s: %s %s %v", query, resp.Status, b, err)
	}
}

func put(t *testing.T, s *Store, name string) error {
	t.Helper()
	return objstore.Put(t.Context(), s, name, strings.NewReader(name))
}

// silent: after a NameNode did not respond for a while, the client continues when it responds again.
func silent(t *testing.T, server *servers.HDFS, conf, name string) {
	client := as(t, "hdfs", conf)
	client.limit.response = 2 * time.Second
	s := open(t, client, "hdfs://"+server.Address+"/silent-"+name)
	if err := put(t, s, "before"); err != nil {
		t.Fatal(err)
	}
	server.Freeze()
	client.retryTimeout = 3 * time.Second
	if err := put(t, s, "meanwhile"); err == nil {
		t.Error("a file was written without a NameNode")
	}
	server.Thaw()
	client.retryTimeout = time.Minute
	for i := range 5 {
		if err := put(t, s, fmt.Sprint("after", i)); err != nil {
			t.Error(err)
		}
	}
	if b, err := objstore.Get(t.Context(), s, "before", 100); err != nil || string(b) != "before" {
		t.Errorf("%q, %v", b, err)
	}
}

// oneSilent: if one NameNode does not respond, the client uses the other one.
func oneSilent(t *testing.T, server *servers.HDFS, name string) {
	rpc, web := servers.NewProxy(t, server.Address), servers.NewProxy(t, server.Web)
	dir := t.TempDir()
	servers.WriteHadoopSettings(t, dir, "dfs.nameservices", "prod", "dfs.ha.namenodes.prod", "a,b",
		"dfs.namenode.rpc-address.prod.a", rpc.Address(), "dfs.namenode.http-address.prod.a", web.Address(),
		"dfs.namenode.rpc-address.prod.b", server.Address, "dfs.namenode.http-address.prod.b", server.Web,
		"dfs.webhdfs.enabled", fmt.Sprint(name == "webhdfs"))
	client := as(t, "hdfs", dir)
	client.limit.response = 2 * time.Second
	s := open(t, client, "hdfs://prod/half-silent-"+name)
	if err := put(t, s, "before"); err != nil {
		t.Fatal(err)
	}
	rpc.Silence(true, true)
	web.Silence(true, true)
	for i := range 3 {
		if err := put(t, s, fmt.Sprint("meanwhile", i)); err != nil {
			t.Error(err)
		}
	}
	rpc.Cut(true)
	web.Cut(true)
	if err := put(t, s, "after"); err != nil {
		t.Error(err)
	}
}

// quota: an exceeded quota is reported immediately, with the folder.
func quota(t *testing.T, server *servers.HDFS, conf, name string) {
	folder := "/quota-" + name
	order(t, server, http.MethodPut, folder, "op=MKDIRS")
	order(t, server, http.MethodPut, folder, "op=SETQUOTA&namespacequota=9223372036854775807&storagespacequota=1048576")
	client := as(t, "hdfs", conf)
	client.retryTimeout = time.Hour
	if err := put(t, open(t, client, "hdfs://"+server.Address+folder), "x"); err == nil || !strings.Contains(err.Error(), "quota of "+folder+" is exceeded") || strings.Contains(err.Error(), "\n") {
		t.Errorf("%v", err)
	}
}

// special: folders with erasure coding or encryption work by WebHDFS. By RPC, Probe refuses them
// before a job relies on them.
func special(t *testing.T, server *servers.HDFS, ways map[string]string, folder, want string) {
	at := "hdfs://" + server.Address + folder
	s := open(t, as(t, "hdfs", ways["webhdfs"]), at)
	if err := objstore.Probe(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{0, 10, 3<<20 + 5, small + 7} {
		b := bytes.Repeat([]byte("0123456789abcde"), size/15+1)[:size]
		name := fmt.Sprint("f", size)
		if err := objstore.Put(t.Context(), s, name, bytes.NewReader(b)); err != nil {
			t.Fatal(err)
		}
		if got, err := objstore.Get(t.Context(), s, name, 1<<30); err != nil || !bytes.Equal(got, b) {
			t.Errorf("read %d of %d bytes, or wrong ones: %v", len(got), size, err)
		}
	}
	client := as(t, "hdfs", ways["rpc"])
	client.retryTimeout = time.Hour
	s = open(t, client, at)
	if err := objstore.Probe(t.Context(), s); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("by RPC: %v, want %s", err, want)
	}
	if _, err := objstore.Get(t.Context(), s, "f10", 100); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a file is read by RPC: %v, want %s", err, want)
	}
}

// dataNodeDies: no checkpoint fails when a DataNode dies during a write, nor later, while the
// NameNode still names that DataNode.
func dataNodeDies(t *testing.T, server *servers.HDFS) {
	s := open(t, as(t, "hdfs", server.Conf()), "hdfs://"+server.Address+"/dies")
	file := filepath.Join(t.TempDir(), "file")
	data := bytes.Repeat([]byte("0123456789abcdef"), 1<<20)
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	write := func(name string) error {
		return errors.Join(objstore.Import(t.Context(), s, objstore.LocalFile{Path: file}, name), put(t, s, name+".small"))
	}
	if err := write("before"); err != nil {
		t.Fatal(err)
	}
	begun := make(chan struct{}, 100)
	var wg sync.WaitGroup
	for i := range 3 {
		wg.Go(func() {
			for j := range 6 {
				begun <- struct{}{}
				if err := write(fmt.Sprint("meanwhile", i, "-", j)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 5 {
		<-begun
	}
	server.KillDataNode(0)
	wg.Wait()
	for o, err := range s.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(o.Name, ".small") {
			continue
		}
		if got, err := objstore.Get(t.Context(), s, o.Name, 1<<30); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: read %d of %d bytes, or wrong ones: %v", o.Name, len(got), len(data), err)
		}
	}
}

// TestFailover: requests go to the active NameNode.
func TestFailover(t *testing.T) {
	server := servers.StartHDFSWith(t, servers.HDFSOptions{Standby: true})
	all := map[string]*Store{
		"webhdfs": open(t, as(t, "hdfs", server.Conf()), "hdfs://prod/webhdfs"),
		"rpc":     nil,
	}
	way[*web](t, all["webhdfs"])
	t.Setenv("HADOOP_CONF_DIR", server.ConfWith("dfs.webhdfs.enabled", "false"))
	all["rpc"] = open(t, New(Options{}), "hdfs://prod/rpc")
	way[*rpc](t, all["rpc"])
	for name, s := range all {
		if err := put(t, s, "before"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	server.FailOver()
	for name, s := range all {
		if err := put(t, s, "after"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if b, err := objstore.Get(t.Context(), s, "before", 100); err != nil || string(b) != "before" {
			t.Errorf("%s: %q, %v", name, b, err)
		}
	}
}
