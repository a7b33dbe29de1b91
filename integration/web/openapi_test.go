//go:build cluster && servers

package web

import (
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// excludedChecks lists the checks of schemathesis that do not apply to this API:
//   - positive_data_acceptance expects every well-formed request to succeed, but some requests need
//     a savepoint folder or a program.
//   - unsupported_method and allow_header_conformance expect /jobs/describe to refuse PATCH, but
//     that request matches the route /jobs/{id}.
//   - ignored_auth would always fail, because the test's cluster has no tokens. TestRights covers
//     authentication.
const excludedChecks = "positive_data_acceptance,unsupported_method,allow_header_conformance,ignored_auth"

// TestOpenAPI fuzzes the REST API with schemathesis, and checks that every response conforms to the
// OpenAPI description.
func TestOpenAPI(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Settings: harness.ShortTimeouts})
	c.StartCount(1000)
	harness.Until(t, "an unknown TaskManager is a 404, not a 503", func() bool {
		l, err := c.Client.Leader(t.Context())
		return err == nil && !l.AwaitsTaskManagers
	})
	// Use one worker. With several, the order of requests varies, and the parser of Python 3.11 can
	// fail. Limit the number of cases and not the time, so that every machine sends the same requests.
	s := harness.BeginProgram(t, c.Dir, servers.Schemathesis(t, "run", "http://"+c.REST[0]+"/openapi.json", "--exclude-checks", excludedChecks,
		"--phases", "coverage,fuzzing", "--exclude-path", "/live", // /live streams an endless response
		"--max-examples", "25", "--continue-on-failure", "--seed", "1", "--workers", "1"), "schemathesis").Await()
	if s.Code != 0 {
		t.Errorf("schemathesis exited with %d:\n%s", s.Code, s.Stdout)
	}
}
