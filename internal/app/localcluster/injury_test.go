package localcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func shell(t *testing.T, script string) *Process {
	p := &Process{Name: "shell", Log: filepath.Join(t.TempDir(), "log"), Args: []string{"-c", script}}
	if err := p.Launch([]string{"/bin/sh"}, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

func TestHealing(t *testing.T) {
	p := shell(t, "exec sleep 1000")
	c := &Cluster{Etcd: p}
	for how, survives := range map[Injury]bool{Killed: false, Frozen: true} {
		pid := p.PID()
		heal, err := p.Injure(how)
		if err != nil || p.Running() != survives || c.Err() != nil {
			t.Fatalf("signal %d: %v, running %v, cluster: %v", how, err, p.Running(), c.Err())
		}
		if err := heal(); err != nil || !p.Running() || (p.PID() == pid) != survives {
			t.Errorf("healing after signal %d: %v, pid %d, before %d", how, err, p.PID(), pid)
		}
	}
}

func TestUnexpectedEnd(t *testing.T) {
	for script, want := range map[string]string{"echo disk full; exit 3": "status 3\ndisk full", "kill -9 $$": "killed"} {
		c := &Cluster{Etcd: shell(t, script)}
		<-c.Etcd.Ended()
		if err := c.Err(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestLoseHost(t *testing.T) {
	p := shell(t, "exec sleep 1000")
	dir := t.TempDir()
	p.Data = filepath.Join(dir, "data")
	if err := os.CopyFS(p.Data, fstest.MapFS{"cache/run": {}, "logs/worker": {}}); err != nil {
		t.Fatal(err)
	}
	hosts, err := LoopbackHosts(2)
	if err != nil || hosts[0] == hosts[1] {
		t.Fatal(hosts, err)
	}
	c := &Cluster{Layout: Layout{Hosts: hosts}, TaskManagers: []*Process{nil, p}}
	heal, err := c.LoseHost(hosts[1])
	if err != nil || p.Running() {
		t.Fatalf("%v, running %v", err, p.Running())
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*", "*")); len(left) != 1 || filepath.Base(left[0]) != "logs" {
		t.Errorf("the host has left %v, want only its logs", left)
	}
	if err := heal(); err != nil || !p.Running() {
		t.Errorf("healing: %v, running %v", err, p.Running())
	}
}
