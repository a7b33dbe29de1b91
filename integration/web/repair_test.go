//go:build cluster && servers

package web

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/identity"
)

// These are users' data in TestPageRepair. The word "hush" occurs only in the poison record's content.
const (
	markupKey    = "<img src=x onerror=alert(1)>"
	poisonKey    = "<img src=y onerror=alert(2)>"
	poisonRecord = poisonKey + ",\x1b[2J\u202e<b>hush</b>"
)

// TestPageRepair checks that a user of the web UI can see and skip a poison record, export it, and
// look into the keys of snapshots. Keys and contents must stay text, and must be hidden from a token
// that may only read.
func TestPageRepair(t *testing.T) {
	t.Parallel()
	dir := harness.Folder(t)
	write := func(name, text string) { // a source must not see a part of a file
		next, to := filepath.Join(dir, "next"), filepath.Join(dir, name)
		err := cmp.Or(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(next, []byte(text), 0o600), os.Rename(next, to))
		if err != nil {
			t.Fatal(err)
		}
	}
	published := func(want ...string) {
		harness.Until(t, "the job has published "+strings.Join(want, " "), func() bool {
			return strings.Join(harness.Published(t, filepath.Join(dir, "out")), "") == strings.Join(want, "\n")+"\n"
		})
	}
	reader, readerLine := identity.NewToken(identity.Read, "guest", "", time.Time{})
	admin, adminLine := identity.NewToken(identity.Submit, "alice", "", time.Time{})
	write("tokens", readerLine+adminLine)
	c := harness.NewCluster(t, harness.Layout{
		TaskManagers: 1, Late: true, Env: []string{"WEIR_TOKEN=" + admin},
		Settings: []string{
			"rest.token-file=" + filepath.Join(dir, "tokens"),
			"execution.checkpointing.savepoint-dir=" + filepath.Join(dir, "savepoints"),
		},
	})
	var err error
	if c.Client, err = client.New(client.Options{Address: c.REST[0], Token: admin, Wait: harness.Patience}); err != nil {
		t.Fatal(err)
	}
	c.Start()
	write("out/.keep", "")
	write("in/a.csv", markupKey+",5\nann,1\n")
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{
		"-D", "execution.checkpointing.verification.interval=1s", shop(t), "--", "-name", "ledger", "-ledger", dir,
	})...)
	d := openPage(t, c.REST[0])
	d.signIn(t, reader)
	published(markupKey+",5", "ann,1")
	first := c.Must("savepoint", id).LastLine()

	// 2^53+1 shows whether the page keeps all digits of a number.
	write("in/b.csv", "bob,7\n"+poisonRecord+"\n"+markupKey+",9007199254740988\n")
	d.open(t, "/jobs/"+id)
	d.awaitShown(t, expectation{poisonCard, 1, []string{"ledger[0] panics", "b.csv, line 2", "needs the right operate"}})
	checkHidden(t, c, reader, id)
	d.click(t, ".live button", "Sign out")
	d.signIn(t, admin)
	d.skipRecord(t, c, id)
	published(markupKey+",5", markupKey+",9007199254740993", "ann,1", "bob,7")
	c.JobManagers[0].AwaitLog(t, `source=payments position="file `+filepath.Join(dir, "in/b.csv")+", line 2")
	if log := c.JobManagers[0].Output(); strings.Contains(log, "hush") {
		t.Errorf("the JobManager's log has the record:\n%s", log)
	}
	checkHidden(t, c, reader, id)
	d.exportSkipped(t, c, id)

	d.click(t, ".tabs a", "Checkpoints")
	d.awaitShown(t, expectation{"section[aria-label=Verification]", 1, []string{"last verified", "up to checkpoint"}})
	d.checkPlain(t)
	d.lookAtKeys(t, id, first, c.Must("savepoint", id).LastLine())
	d.checkNoProblems(t)
}

const poisonCard = "section[aria-label='Poison record']"

// checkPlain checks that users' data has not become markup, and that the view is accessible.
func (d *browser) checkPlain(t *testing.T) {
	t.Helper()
	if n := len(d.texts(t, "main img, .data *")); n > 0 {
		t.Errorf("%d elements are made of users' data", n)
	}
	evaluate[chromedp.Void](t, d, `source => { window.axe || (0, eval)(source) }`, servers.Axe(t))
	d.checkAccessible(t)
}

// skipRecord skips the job's poison record by clicking.
func (d *browser) skipRecord(t *testing.T, c *harness.Cluster, id string) {
	shown := poisonKey + `,\u001b[2J\u202e<b>hush</b>`
	d.awaitShown(t, expectation{poisonCard, 1, []string{"key" + poisonKey, shown}})
	d.checkPlain(t)
	d.click(t, poisonCard+" button", "Skip…")
	d.enter(t, "dialog input", "not a number")
	d.awaitShown(t, expectation{"dialog", 1, []string{
		shown, "weir skip " + id + " --id " + c.Describe(id).Poison.ID + " --reason 'not a number'",
	}})
	d.click(t, "dialog button[type=submit]", "Skip the record")
	d.awaitShown(t, expectation{"section[aria-label='Skipped records'] tbody tr", 1, []string{"alice", "Byes", "not a number"}})
	d.awaitShown(t, expectation{"section[aria-label='Skipped record']", 1, []string{shown}})
	d.checkPlain(t)
}

// exportSkipped checks that the page's export is the same as that of the command.
func (d *browser) exportSkipped(t *testing.T, c *harness.Cluster, id string) {
	got := evaluate[string](t, d, `() => new Promise(done => {
		URL.createObjectURL = blob => { done(blob.text()); return "" }
		HTMLAnchorElement.prototype.click = function () { this.download || HTMLElement.prototype.click.call(this) }
		document.querySelector("section[aria-label='Skipped records'] header button").click()
	})`, nil)
	want := harness.JSONObject(t, c.Must("skip", id, "--export", "-").Stdout)
	if want["content"] != poisonRecord || !reflect.DeepEqual(harness.JSONObject(t, got), want) {
		t.Errorf("the page exports %s, and the command %q", got, want)
	}
}

// lookAtKeys opens the changed entries of two savepoints, the largest keys, and the values of a key.
func (d *browser) lookAtKeys(t *testing.T, id, first, second string) {
	d.open(t, "/snapshots?"+url.Values{"path": {first}, "with": {second}}.Encode())
	d.click(t, "section[aria-label='Changed entries'] button", "Compare entries")
	d.awaitShown(t, expectation{"table[aria-label='Changed entries'] tbody tr", 2,
		[]string{markupKey + `"balancechanged59007199254740993`, `"bob"balanceadded7`}})
	d.checkPlain(t)
	const values = "table[aria-label='Values of the key'] tbody tr"
	d.click(t, "table[aria-label='Changed entries'] a", markupKey)
	d.awaitShown(t, expectation{values, 2, []string{"balance = 5", "changedbalance = 9007199254740993"}})
	d.checkPlain(t)
	d.click(t, "section[aria-label=Keys] button", "Largest keys")
	d.awaitShown(t, expectation{"table[aria-label='Largest keys'] tbody tr:first-child", 1, []string{markupKey}})
	d.checkPlain(t)
	d.open(t, "/jobs/"+id+"/keys")
	d.awaitShown(t, expectation{".tabs a[aria-current]", 1, []string{"Keys"}})
	d.enter(t, "input[aria-label=Key]", "bob")
	d.click(t, "section[aria-label=Keys] button", "Values in all snapshots")
	d.awaitShown(t, expectation{values, 2, []string{"none", "balance = 7"}})
}

// checkHidden checks that a token with the right read gets no key, value or content of the poison
// record. It requests each GET route of the cluster's OpenAPI document that needs no other parameter
// than the ids of the job and the record, directly and through /live. It accepts the key within the
// text of a failure, as it does the message of a panic.
func checkHidden(t *testing.T, c *harness.Cluster, token, id string) {
	t.Helper()
	get := func(path string) string {
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+c.REST[0]+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var b []byte
		if resp.Header.Get("Content-Type") == "text/event-stream" {
			b, err = bufio.NewReader(resp.Body).ReadBytes('\n')
		} else {
			b, err = io.ReadAll(resp.Body)
		}
		if err != nil {
			t.Fatalf("GET %s: %v", path, err)
		}
		return string(b)
	}
	var doc struct{ Paths map[string]struct{ Get any } }
	if err := json.Unmarshal([]byte(get("/openapi.json")), &doc); err != nil {
		t.Fatal(err)
	}
	record := strings.TrimSpace(c.Must("skip", id, "--list", "-o", "name").Stdout)
	paths := []string{"/live?get=/summary", "/live?get=/jobs/" + id + "/flow", "/live?get=/jobs/" + id + "/poison"}
	for path, item := range doc.Paths {
		path = strings.NewReplacer("/jobs/{id}", "/jobs/"+id, "{record}", cmp.Or(record, "none")).Replace(path)
		if item.Get != nil && !strings.Contains(path, "{") {
			paths = append(paths, path)
		}
	}
	encoded, positions := base64.StdEncoding.EncodeToString([]byte(poisonRecord))[:20], 0
	keyField := regexp.MustCompile(`"key":"[^,]*onerror`)
	for _, path := range paths {
		body := get(path)
		if strings.Contains(body, "hush") || strings.Contains(body, encoded) || keyField.MatchString(body) {
			t.Errorf("GET %s shows the record to a token that may only read: %.1000s", path, body)
		}
		positions += strings.Count(body, "b.csv, line 2")
	}
	if positions == 0 {
		t.Errorf("none of %d responses has the position of the record", len(paths))
	}
}
