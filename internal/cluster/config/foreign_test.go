package config

import (
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// answers returns what a user is told about an unknown key, and about its environment variable.
func answers(t *testing.T, key string) []string {
	t.Helper()
	_, _, err := Lookup(key)
	notices := Environ([]string{envName(key) + "=true"}).Notices
	if err == nil || len(notices) != 1 {
		t.Fatalf("%s: error %v, notices %q", key, err, notices)
	}
	return append(notices, err.Error())
}

func TestFlinkFeatures(t *testing.T) {
	for key, want := range map[string]string{
		"execution.checkpointing.prefer-checkpoint-for-recovery": "newest checkpoint",
		"execution.checkpointing.file-merging.enabled":           "file merging is always on",
		"execution.checkpointing.file-merging.max-file-size":     "file merging is always on",
		"state.checkpoints.file-merging.enabled":                 "file merging is always on",
		"execution.state-recovery.from-local":                    "local recovery is always on",
		"execution.checkpointing.local-backup.enabled":           "local recovery is always on",
		"state.backend.local-recovery":                           "local recovery is always on",
		"execution.state-recovery.approximate-local-recovery":    "never approximate",
		"execution.checkpointing.snapshot-compression":           "Snappy",
		"snapshot-compression":                                   "Snappy",
	} {
		for _, got := range answers(t, key) {
			if !strings.Contains(got, want) {
				t.Errorf("%q lacks %q", got, want)
			}
		}
	}
}

func TestOnlyMisspellingsAreCorrected(t *testing.T) {
	for key, want := range map[string]string{
		"execution.state-recovery.relaod":                 Reload.Key,
		"execution.checkpoint.interval":                   CheckpointInterval.Key,
		"execution.checkpointing.minpause":                CheckpointMinPause.Key,
		"paralelism.defualt":                              Parallelism.Key,
		"execution.state-recovery.local":                  "",
		"execution.state-recovery.load":                   "",
		"execution.state-recovery.from-remote":            "",
		"execution.state-recovery.accept-late":            "",
		"execution.state-recovery.ignore-channel-state":   "",
		"execution.checkpointing.during-recovery.enabled": "",
		"job.autoscaler.enabled":                          "",
		"path":                                            "",
	} {
		for _, got := range answers(t, key) {
			_, near, _ := strings.Cut(strings.TrimSuffix(got, "?"), "did you mean ")
			if near != want && near != envName(want) {
				t.Errorf("%s; want the suggestion %q", got, want)
			}
		}
	}
}

func TestDebloatSettings(t *testing.T) {
	l := Layer{Origin: "flag", Values: map[string]string{
		DebloatTarget.Key: "300ms", debloatPrefix + "enabled": "false", debloatPrefix + "period": "200 ms",
		debloatPrefix + "samples": "20", debloatPrefix + "threshold-percentages": "25",
	}}
	var environ []string
	for key, value := range l.Values {
		environ = append(environ, envName(key)+"="+value)
	}
	check := func(where string, given map[string]string, notices []string, err error) {
		t.Helper()
		if err != nil || len(given) != 1 || given[DebloatTarget.Key] != "300 ms" ||
			strings.Count(strings.Join(notices, "\n"), "on by default") != 4 {
			t.Errorf("%s: settings %v, notices %q, error %v", where, given, notices, err)
		}
	}
	typed, notices, err := CheckTyped(l)
	check("submission", typed, notices, err)
	local, err := LocalSettings(environ)
	check("local mode", local, WithoutEffect(nil, environ), err)
	cluster, err := ResolveCluster(l)
	if err != nil {
		t.Fatal(err)
	}
	check("cluster", cluster.Given(), cluster.Notices, nil)

	e, err := ResolveJob(&metapb.Plan{}, nil, cluster)
	if err != nil {
		t.Fatal(err)
	}
	if c, err := OfSettings(e.JobSettings()); err != nil || c.DebloatTarget != 300*time.Millisecond {
		t.Errorf("a worker gets the target %v: %v", c.DebloatTarget, err)
	}
	l.Values[DebloatTarget.Key] = "500 us"
	if _, err := Resolve(l); err == nil {
		t.Error("a target below 1 ms is accepted")
	}
}
