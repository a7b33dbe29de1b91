package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

func TestFlinkSettings(t *testing.T) {
	cluster, err := ResolveCluster(Layer{Origin: "file", Values: map[string]string{
		"state.backend": "filesystem", "pipeline.auto-watermark-interval": "50", "pipeline.name": "orders",
		"execution.state-recovery.claim-mode": "NO_CLAIM",
	}})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.Join(cluster.Notices, "\n"), "pipeline.name is ignored") {
		t.Errorf("notices %q", cluster.Notices)
	}
	plan := &metapb.Plan{Defaults: []*metapb.Setting{{Key: "execution.savepoint.path", Value: "/sp"}}}
	e, err := ResolveJob(plan, nil, cluster)
	if err != nil {
		t.Fatal(err)
	}
	persisted := e.JobSettings()
	if slices.ContainsFunc(persisted, func(s *metapb.Setting) bool { return IsStart(s.Key) }) {
		t.Errorf("persisted settings: %v", persisted)
	}
	c, err := OfSettings(persisted)
	if err != nil || c.Backend != "heap" || c.WatermarkInterval != 50*time.Millisecond || e.Get(Name) != "" {
		t.Errorf("settings %+v, name %q, %v", c, e.Get(Name), err)
	}
}

func TestRefusedFlinkSettings(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"pipeline.auto-watermark-interval", "0", "at least 1 ms"},
		{"state.backend", "jobmanager", "execution.checkpointing.storage"},
		{"execution.savepoint.path", " ", "is empty"},
		{"execution.savepoint.path", "/sp", "every job"},
		{"execution.savepoint.ignore-unclaimed-state", "true", "every job"},
		{"execution.savepoint-restore-mode", "claim", "every job"},
	} {
		_, err := ResolveCluster(Layer{Origin: "file", Values: map[string]string{c.key: c.value}})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %q: error %v, want %q in it", c.key, c.value, err, c.want)
		}
	}
}

func TestDaemonIgnoresVariablesOfOneJob(t *testing.T) {
	for _, v := range []string{
		"WEIR_EXECUTION_SAVEPOINT_PATH=", "WEIR_EXECUTION_SAVEPOINT_PATH=/sp", "WEIR_EXECUTION_STATE_RECOVERY_CLAIM_MODE=CLAIM",
		"WEIR_PIPELINE_NAME=orders", "WEIR_PIPELINE_AUTO_WATERMARK_INTERVAL=0",
	} {
		e, err := ResolveCluster(Environ([]string{v}))
		if err != nil {
			t.Fatalf("%s: %v", v, err)
		}
		if name, _, _ := strings.Cut(v, "="); len(e.Given()) > 0 || len(e.Notices) != 1 || !strings.Contains(e.Notices[0], name) {
			t.Errorf("%s: settings %v, notices %q", v, e.Given(), e.Notices)
		}
	}
}

func TestResolveStart(t *testing.T) {
	setting := func(path string) []*metapb.Setting {
		if path == "" {
			return nil
		}
		return []*metapb.Setting{{Key: "execution.savepoint.path", Value: path}, {Key: RestoreMode.Key, Value: "CLAIM"}}
	}
	for _, c := range []struct{ flag, typed, fixed, def, want string }{ // want is "" for a refusal
		{def: "/p0", want: "/p0"},
		{typed: "/p1", def: "/p0", want: "/p1"},
		{flag: "/p1", def: "/p0", want: "/p1"},
		{flag: "/p0", typed: "/p0", fixed: "/p0/", want: "/p0"},
		{flag: "/srv/p0", fixed: "../p0", want: "/srv/p0"},
		{flag: "/srv/p0", fixed: "/p0"},
		{typed: "/p1", fixed: "/p0"},
		{flag: "/p1", typed: "/p0"},
	} {
		typed := map[string]string{RestoreMode.Key: "NO_CLAIM"}
		if c.typed != "" {
			typed[RestorePath.Key] = c.typed
		}
		e, err := ResolveStart(c.flag, &metapb.Plan{Config: setting(c.fixed), Defaults: setting(c.def)}, typed)
		if err != nil {
			if c.want != "" || !strings.Contains(err.Error(), "contradict") {
				t.Errorf("%+v: %v", c, err)
			}
		} else if e.Get(RestorePath) != c.want || e.Get(RestoreMode) != "NO_CLAIM" {
			t.Errorf("%+v: %v", c, e.Given())
		}
	}
}
