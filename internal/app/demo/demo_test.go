package demo

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/app/localcluster"
)

// TestJobThatFailed checks that the demo does not keep waiting for a job that has failed.
func TestJobThatFailed(t *testing.T) {
	ts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// An encoding error would fail the checks below.
		_ = json.NewEncoder(w).Encode(api.Job{State: api.StateFailed, LastFailure: &api.Failure{Cause: "disk full"}})
	}))
	defer ts.Close()
	cl, err := client.New(client.Options{Address: ts.URL})
	if err != nil {
		t.Fatal(err)
	}
	d := &demo{client: cl, cluster: &localcluster.Cluster{Etcd: new(localcluster.Process)}, job: "j"}
	if _, err := d.awaitRunning(t.Context(), 0); !errors.Is(err, ErrNotExact) ||
		!strings.Contains(err.Error(), "the job is FAILED: disk full") {
		t.Errorf("%v", err)
	}
	if err := d.handleKeys(t.Context(), nil); !errors.Is(err, ErrNotExact) {
		t.Errorf("%v", err)
	}
}

// TestUpgrades checks that an upgrade or a rollback is counted only if it ends as expected, and
// that the demo then follows the newest job.
func TestUpgrades(t *testing.T) {
	for _, c := range []struct {
		name, phase, job    string
		broken              bool
		upgrades, rollbacks int
	}{
		{"upgraded", api.UpgradeCompleted, "new", false, 1, 0},
		{"a good program is rolled back", api.UpgradeFailed, "again", false, 0, 0},
		{"rolled back", api.UpgradeFailed, "again", true, 0, 1},
		{"refused before the stop", api.UpgradeFailed, "old", true, 0, 0},
		{"a failing program stays", api.UpgradeCompleted, "new", true, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			ts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				var response any = api.Job{State: api.StateRunning, Incarnation: 1}
				if r.Method == http.MethodPost {
					var request api.UpgradeRequest
					if err := json.NewDecoder(r.Body).Decode(&request); err != nil ||
						slices.Contains(request.Args, "--broken") != c.broken {
						t.Errorf("request %+v, %v", request, err)
					}
					response = api.Upgrade{ID: "u", Phase: api.UpgradeCheck}
				} else if strings.HasSuffix(r.URL.Path, "/upgrades/u") {
					response = api.Upgrade{ID: "u", Phase: c.phase, OldJob: "old", NewJob: "new", Job: c.job}
				}
				_ = json.NewEncoder(w).Encode(response) // an error would fail the checks below
			}))
			defer ts.Close()
			cl, err := client.New(client.Options{Address: ts.URL})
			if err != nil {
				t.Fatal(err)
			}
			d := &demo{o: Options{Stderr: io.Discard}, client: cl, cluster: &localcluster.Cluster{Etcd: new(localcluster.Process)}, job: "old"}
			if c.broken {
				err = d.upgradeToBug(t.Context())
			} else {
				err = d.upgrade(t.Context())
			}
			if errors.Is(err, ErrNotExact) != (c.upgrades+c.rollbacks == 0) || d.upgrades != c.upgrades ||
				d.rollbacks != c.rollbacks || d.job != c.job {
				t.Errorf("%d upgrades, %d rollbacks, job %s: %v", d.upgrades, d.rollbacks, d.job, err)
			}
		})
	}
}

// TestReportResult checks that an unattended demo fails without an upgrade or a rollback, and that
// any demo fails if a record is lost.
func TestReportResult(t *testing.T) {
	for _, c := range []struct {
		ci                  bool
		upgrades, rollbacks int
		emitted             uint64
		ok                  bool
	}{
		{true, 1, 1, 0, true}, {true, 0, 1, 0, false}, {true, 1, 0, 0, false}, {false, 0, 0, 0, true},
		{false, 1, 1, 1, false},
	} {
		d := &demo{
			o: Options{CI: c.ci, Stdout: io.Discard}, audit: newAuditor(t.TempDir()), emitted: c.emitted,
			kills: kills{taskManagers: 3, leaders: 1}, upgrades: c.upgrades, rollbacks: c.rollbacks,
		}
		if err := d.reportResult(); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestPauses(t *testing.T) {
	dir := t.TempDir()
	at := time.Unix(1000, 0)
	p := pauses{path: filepath.Join(dir, "0")}
	for _, ms := range []int{0, 1, 2, 102, 103, 203, 303, 353} {
		if err := p.record(at.Add(time.Duration(ms) * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
	}
	for from, want := range map[int]time.Duration{0: 100 * time.Millisecond, 310: 50 * time.Millisecond, 400: minPause} {
		got, err := longestPause(dir, at.Add(time.Duration(from)*time.Millisecond), at.Add(time.Second))
		if err != nil || got != want {
			t.Errorf("from %d ms on: %v, %v; want %v", from, got, err, want)
		}
	}
}
