//go:build cluster

package cluster

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/identity"
)

// TestReadToken lets jobs and an upgrade fail at keys and values. It then requests every GET route of
// openapi.json, which TestOpenAPI keeps equal to the table of routes. No response to a token with the
// right read may have a key or value, also after the JobManager has read its history from the store.
func TestReadToken(t *testing.T) {
	t.Parallel()
	home := harness.Folder(t)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 8, Memory: "2g", InStorage: true, Late: true, Env: []string{"HOME=" + home}})
	c.Must("cert")
	c.Env = []string{"HOME=" + home, "WEIR_TOKEN_FILE=" + filepath.Join(home, ".weir", "token")}
	token := func(right string) string { return c.Must("token", right, right+"r").LastLine() }
	reader, operator := token("read"), token("operate")
	var err error
	if c.Client, err = client.New(client.Options{Address: c.REST[0], Token: operator, Wait: harness.Patience}); err != nil {
		t.Fatal(err)
	}
	c.Start()

	program := harness.Binary(t, "./integration/cluster/jobs/private")
	for name, content := range map[string]string{"csv": "card,cents\na,PRIVATE-VALUE\n", "json": `{"at":"PRIVATE-VALUE"}` + "\n"} {
		if err := os.WriteFile(filepath.Join(home, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var failing []string
	for _, way := range []string{"panic", "csv", "json", "folder", "format"} {
		failing = append(failing, c.Submit("-D", "pipeline.name="+way, "-D", "restart-strategy.type=fixed-delay",
			"-D", "restart-strategy.fixed-delay.attempts=1", "-D", "restart-strategy.fixed-delay.delay=100ms",
			program, "--", "-way", way, "-path", filepath.Join(home, way)))
	}
	healthy := c.Submit(slices.Concat(harness.FastRecovery, []string{program})...)
	c.AwaitCheckpoints(healthy, 1)
	if r := c.Run("upgrade", healthy, "--mode", "last-state", program, "--", "-way", "panic"); r.Code == 0 {
		t.Fatalf("the upgrade was not rolled back: %v", r)
	}
	trigger := c.Describe(healthy).Upgrade.ID
	for _, id := range failing {
		c.AwaitJob(id, "the job has failed", func(j *api.Job) bool { return j.State == "FAILED" })
	}

	w := routeWalk{c: c, trigger: trigger, http: &http.Client{
		Timeout: harness.Patience, Transport: &http.Transport{TLSClientConfig: identity.Pinned(identity.PinIn(reader))},
	}}
	defer w.http.CloseIdleConnections()
	check := func() {
		t.Helper()
		paths := w.paths(reader)
		read, operate := w.getAll(reader, paths), w.getAll(operator, paths)
		for _, path := range paths {
			if at := strings.Index(read[path], "PRIVATE"); at >= 0 {
				t.Errorf("%s shows data to the right read: …%.200s", path, read[path][max(0, at-150):])
			}
			if strings.ContainsAny(read[path]+operate[path], "⸢⸣") {
				t.Errorf("%s has marks", path)
			}
		}
		with := []string{"/upgrades/" + trigger, "/jobmanager/log", "/jobmanager/log-lines", "/summary", "/live?get=/jobs/describe"}
		for _, id := range failing {
			for _, route := range []string{"/jobs/ID/describe", "/jobs/ID/events", "/jobs/ID/log-lines", "/v1/jobs/ID/exceptions", "/jobs/ID/execution-result"} {
				with = append(with, strings.Replace(route, "ID", id, 1))
			}
		}
		for _, path := range with {
			if !strings.Contains(operate[path], "PRIVATE") || !strings.Contains(read[path], "[omitted]") {
				t.Errorf("%s has no failure with data: %.500s", path, operate[path])
			}
		}
		log := "/jobs/" + failing[0] + "/log-lines"
		if !strings.Contains(operate[log], "at key PRIVATE-KEY (key group ") || !strings.Contains(read[log], "PUBLIC-LOG") ||
			!regexp.MustCompile(`at key \[omitted\] \(key group \d+\): panic: PUBLIC-PANIC`).MatchString(read[log]) {
			t.Errorf("more than the key is omitted:\n%s\n%s", operate[log], read[log])
		}
	}
	check()
	c.JobManagers[0].Kill(t)
	c.JobManagers[0].Start(t)
	c.AwaitTaskManagers(1)
	check()
	if out := c.JobManagers[0].Output(); !strings.Contains(out, "at key PRIVATE-KEY (") {
		t.Errorf("the JobManager's stderr lacks the key, or has marks:\n%s", out)
	}
}

// routeWalk requests all routes of a cluster.
type routeWalk struct {
	c       *harness.Cluster
	http    *http.Client
	trigger string
}

// paths returns the GET routes, with the ids of all jobs, vertices, TaskManagers and logs filled in.
func (w routeWalk) paths(token string) []string {
	var document struct{ Paths map[string]map[string]any }
	var taskManagers struct{ TaskManagers []struct{ ID string } }
	var logs struct{ Logs []struct{ Name string } }
	decode := func(path string, into any) {
		if err := json.Unmarshal([]byte(w.get(token, path)), into); err != nil {
			w.c.T.Fatalf("%s: %v", path, err)
		}
	}
	decode("/openapi.json", &document)
	decode("/v1/taskmanagers", &taskManagers)
	tm := taskManagers.TaskManagers[0].ID
	decode("/taskmanagers/"+tm+"/logs", &logs)
	all := map[string]bool{"/live?get=/jobs/describe": true, "/metrics?names=flink": true}
	for _, l := range logs.Logs {
		all["/taskmanagers/"+tm+"/logs/"+l.Name] = true
	}
	var jobs []struct{ ID string }
	decode("/v1/jobs", &struct{ Jobs *[]struct{ ID string } }{&jobs})
	for _, j := range jobs {
		var details struct{ Vertices []struct{ ID string } }
		decode("/v1/jobs/"+j.ID, &details)
		for _, v := range details.Vertices {
			fill := strings.NewReplacer("taskmanagers/{id}", "taskmanagers/"+tm, "{taskmanager}", tm, "{id}", j.ID, "{vertex}", v.ID,
				"{uid}", "in", "{trigger}", w.trigger, "{index}", "0", "{attempt}", "0", "{checkpoint}", "1", "{file}", "jobmanager.log")
			for path, methods := range document.Paths {
				if methods["get"] != nil && !strings.Contains(path, "/yarn-") { // those cancel the job
					all[fill.Replace(path)] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(all))
}

var base64String = regexp.MustCompile(`"[A-Za-z0-9+/]{40,}=*"`)

// getAll returns the responses, in which each string in base64 is followed by its bytes.
func (w routeWalk) getAll(token string, paths []string) map[string]string {
	bodies := map[string]string{}
	for _, path := range paths {
		bodies[path] = base64String.ReplaceAllStringFunc(w.get(token, path), func(quoted string) string {
			decoded, _ := base64.StdEncoding.DecodeString(strings.Trim(quoted, `"`)) // it may be an id
			return quoted + string(decoded)
		})
	}
	return bodies
}

// get returns the body of a response of any status, or the first event of a stream.
func (w routeWalk) get(token, path string) string {
	r, err := http.NewRequest("GET", fmt.Sprint("https://", w.c.REST[0], path), nil)
	if err != nil {
		w.c.T.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	response, err := w.http.Do(r)
	if err != nil {
		w.c.T.Fatal(err)
	}
	defer response.Body.Close()
	var body []byte
	if response.Header.Get("Content-Type") == "text/event-stream" {
		body, err = bufio.NewReader(response.Body).ReadBytes('\n')
	} else {
		body, err = io.ReadAll(response.Body)
	}
	if err != nil {
		w.c.T.Fatalf("%s: %v", path, err)
	}
	return string(body)
}
