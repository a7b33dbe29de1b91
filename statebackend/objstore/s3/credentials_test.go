package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRegionReachesSTS: the credentials of a role are requested in the client's region, also if the
// environment has none or another.
func TestRegionReachesSTS(t *testing.T) {
	signatures := make(chan string, 1)
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signatures <- r.Header.Get("Authorization")
		fmt.Fprint(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>role</AccessKeyId><SecretAccessKey>s</SecretAccessKey>`+
			`<SessionToken>t</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`)
	}))
	defer sts.Close()
	for _, c := range []struct{ option, environment, want string }{
		{"eu-central-1", "", "eu-central-1"},
		{"eu-central-1", "us-west-2", "eu-central-1"},
		{"", "us-west-2", "us-west-2"},
		{"", "", "us-east-1"},
	} {
		login(t, "key", "secret")
		profiles := filepath.Join(t.TempDir(), "config")
		if err := os.WriteFile(profiles, []byte("[profile job]\nrole_arn=arn:aws:iam::123456789012:role/job\nsource_profile=default\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("AWS_CONFIG_FILE", profiles)
		t.Setenv("AWS_PROFILE", "job")
		t.Setenv("AWS_REGION", c.environment)
		t.Setenv("AWS_ENDPOINT_URL", sts.URL)
		t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
		client := New(Options{Endpoint: sts.URL, Region: c.option})
		if err := client.connect(); err != nil {
			t.Fatal(err)
		}
		if keys, err := client.credentials.Retrieve(t.Context()); err != nil || keys.AccessKeyID != "role" {
			t.Fatalf("%+v: key %q, %v", c, keys.AccessKeyID, err)
		}
		if got := <-signatures; !strings.Contains(got, "/"+c.want+"/sts/") {
			t.Errorf("%+v: the request has %s", c, got)
		}
	}
}
