package yarn

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/statebackend/objstore/hdfs"
)

func TestResourceManagers(t *testing.T) {
	for given, want := range map[string]string{
		"hostname=a": "[http://a:8088]",
		"hostname=a webapp.address=${yarn.resourcemanager.hostname}:1":    "[http://a:1]",
		"hostname=a webapp.address=0.0.0.0:1":                             "[http://a:1]",
		"hostname=a webapp.address=a:1 yarn.http.policy=HTTPS_ONLY":       "[https://a:8090]",
		"ha.enabled=true ha.rm-ids=x,y hostname.x=a webapp.address.y=b:1": "[http://a:8088 http://b:1]",
		"ha.enabled=true ha.rm-ids=x,y hostname.x=a":                      "yarn.resourcemanager.hostname.y",
		"": "names no host",
	} {
		s := settings{}
		for pair := range strings.FieldsSeq(given) {
			key, value, _ := strings.Cut(pair, "=")
			s[key], s["yarn.resourcemanager."+key] = value, value
		}
		if got := fmt.Sprint(s.resourceManagers()); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", given, got, want)
		}
	}
}

func TestTokenWarning(t *testing.T) {
	const (
		login      = "hadoop.security.authentication"
		privileges = "yarn.resourcemanager.proxy-user-privileges.enabled"
		lifetime   = "dfs.namenode.delegation.token.max-lifetime"
	)
	for _, c := range []struct {
		settings settings
		want     string
	}{
		{settings{}, ""},
		{settings{login: "kerberos", privileges: " TRUE\n"}, ""},
		{settings{login: "kerberos"}, "after 7 days"},
		{settings{login: "kerberos", privileges: "false", lifetime: "2592000000"}, "after 30 days"},
	} {
		got := (&Client{settings: c.settings}).TokenWarning()
		if !strings.Contains(got, c.want) || strings.Contains(got, privileges) != (c.want != "") {
			t.Errorf("%v: %q, want %q", c.settings, got, c.want)
		}
	}
}

// TestOtherResponses covers the responses that the real ResourceManager of TestYARN never
// gives: from a standby, about an application that is not Weir's, and with the services API turned
// off.
func TestOtherResponses(t *testing.T) {
	t.Setenv("HADOOP_USER_NAME", "alice")
	mux := http.NewServeMux()
	for path, response := range map[string]string{
		"/ws/v1/cluster/userinfo":     `{"clusterUserInfo":{"requestedUser":"alice"}}`,
		appsPath:                      `{"apps":null}`,
		appsPath + "/application_1_1": `{"app":{"name":"weir-x","user":"alice","state":"RUNNING","applicationType":"SPARK"}}`,
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, response) })
	}
	active := httptest.NewServer(mux)
	defer active.Close()
	standby := httptest.NewServer(http.RedirectHandler(active.URL, http.StatusTemporaryRedirect))
	defer standby.Close()
	c := &Client{
		managers: []string{standby.URL, active.URL}, hdfs: hdfs.New(hdfs.Options{}),
		http: &http.Transport{DisableKeepAlives: true},
	}
	refused := func(err error, code int, text string) {
		t.Helper()
		if exitCode(err) != code || !strings.Contains(err.Error(), text) {
			t.Errorf("%v, want %q with exit code %d", err, text, code)
		}
	}

	cluster, err := c.Named(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	refused(cluster.Start(t.Context(), &Spec{}), exit.CodeFailed, "services API")
	_, err = c.WithID(t.Context(), "application_1_1")
	refused(err, exit.CodeUsage, "not a cluster of Weir")
	_, err = c.WithID(t.Context(), "1")
	refused(err, exit.CodeUsage, "not of the form")
	_, err = c.Named(t.Context(), "My cluster")
	refused(err, exit.CodeUsage, "can't be the name")
	c.managers = []string{standby.URL}
	_, err = c.Named(t.Context(), "x")
	refused(err, exit.CodeUnavailable, "it is a standby")
}
