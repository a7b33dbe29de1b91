package rest

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/identity"
)

// routing tells which JobManager serves a route.
type routing uint8

const (
	local      routing = iota + 1 // every JobManager serves the request itself
	leaderOnly                    // a standby forwards the request to the leader
	// redirected means that a standby redirects the client to the leader. It is used for large
	// bodies that only Weir's own clients send.
	redirected
)

// These are the rights (permissions of a token) that a route can require. probe stands for no right
// at all. It is used for health probes and the files of the web page, which reveal nothing about
// jobs.
const (
	probe   = identity.NoRight
	read    = identity.Read
	operate = identity.Operate
	submit  = identity.Submit
)

// Size limits of request bodies, in bytes.
const (
	noBody    = 0
	smallBody = 64 << 10
	// binaryBody is a placeholder. The actual limit is Options.MaxBinary plus room for the job's
	// plan.
	binaryBody = -1
)

// route describes one endpoint.
type route struct {
	method, path string
	routing      routing
	right        identity.Right // right that the token must have
	body         int64          // size limit of the request body
	handle       func(s *Server, w http.ResponseWriter, r *http.Request) error
}

// allRoutes returns every route of the server: unversionedRoutes as they are, and v1Routes with the
// prefix /v1. Each of v1Routes is also included without the prefix, unless unversionedRoutes
// already has that method and path.
func allRoutes() []route {
	all, taken := slices.Clone(unversionedRoutes), map[string]bool{}
	for _, rt := range unversionedRoutes {
		taken[rt.method+" "+rt.path] = true
	}
	for _, rt := range v1Routes {
		if !taken[rt.method+" "+rt.path] {
			all = append(all, rt)
		}
		rt.path = v1Prefix + rt.path
		all = append(all, rt)
	}
	return all
}

// v1Prefix is the prefix of the paths that respond exactly as Flink does.
const v1Prefix = "/v1"

// isV1 reports whether r is for a path below /v1, so that the response must match Flink's exactly.
func isV1(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, v1Prefix+"/") }

// unversionedRoutes lists Weir's own routes. Many have the same path as a Flink route and a similar
// response with more or fewer fields. Those responses must stay as they are for existing clients;
// v1Routes has the same paths with Flink's exact responses.
var unversionedRoutes = []route{
	{"GET", "/{$}", local, probe, noBody, (*Server).page},
	{"GET", "/page/{asset}", local, probe, noBody, (*Server).pageFile},
	{"GET", "/live", leaderOnly, read, noBody, (*Server).live},
	{"GET", "/summary", leaderOnly, read, noBody, (*Server).summary},
	{"GET", "/livez", local, probe, noBody, (*Server).livez},
	{"GET", "/readyz", local, probe, noBody, (*Server).readyz},
	{"GET", "/metrics", local, read, noBody, (*Server).metrics},
	{"GET", "/openapi.json", local, read, noBody, (*Server).openAPI},
	{"GET", "/leader", local, read, noBody, (*Server).leader},
	{"GET", "/leader/takeover", leaderOnly, read, noBody, (*Server).leader},
	{"GET", "/config", local, read, noBody, (*Server).config},
	{"GET", "/jobmanager/config", local, read, noBody, (*Server).settings},
	{"GET", "/overview", leaderOnly, read, noBody, (*Server).overview},
	{"GET", "/taskmanagers", leaderOnly, read, noBody, (*Server).taskManagers},
	{"POST", "/taskmanagers/{id}/drain", leaderOnly, operate, smallBody, (*Server).drain},
	{"GET", "/blocklist", leaderOnly, read, noBody, (*Server).blocklist},
	{"DELETE", "/blocklist/{host}", leaderOnly, operate, noBody, (*Server).unblock},
	{"GET", "/jobs", leaderOnly, read, noBody, (*Server).jobs},
	{"POST", "/jobs", redirected, submit, binaryBody, (*Server).submit},
	{"GET", "/jobs/overview", leaderOnly, read, noBody, (*Server).jobsOverview},
	{"GET", "/jobs/describe", leaderOnly, read, noBody, (*Server).describeAll},
	{"GET", "/jobs/{id}", leaderOnly, read, noBody, (*Server).job},
	{"PATCH", "/jobs/{id}", leaderOnly, operate, smallBody, (*Server).cancel},
	{"GET", "/jobs/{id}/describe", leaderOnly, read, noBody, (*Server).describe},
	{"GET", "/jobs/{id}/flow", leaderOnly, read, noBody, (*Server).flow},
	{"GET", "/jobs/{id}/operators/{uid}", leaderOnly, read, noBody, (*Server).operatorOf},
	{"GET", "/jobs/{id}/status", leaderOnly, read, noBody, (*Server).status},
	{"GET", "/jobs/{id}/config", leaderOnly, read, noBody, (*Server).jobConfig},
	{"GET", "/jobs/{id}/settings", leaderOnly, read, noBody, (*Server).jobSettings},
	{"GET", "/jobs/{id}/checkpoints", leaderOnly, read, noBody, (*Server).checkpoints},
	{"POST", "/jobs/{id}/checkpoints", leaderOnly, operate, smallBody, (*Server).checkpoint},
	{"GET", "/jobs/{id}/checkpoints/describe", leaderOnly, read, noBody, (*Server).describeCheckpoints},
	{"GET", "/jobs/{id}/checkpoints/config", leaderOnly, read, noBody, (*Server).checkpointConfig},
	{"GET", "/jobs/{id}/checkpoints/details/{checkpoint}", leaderOnly, read, noBody, (*Server).checkpointDetails},
	{"GET", "/jobs/{id}/checkpoints/details/{checkpoint}/describe", leaderOnly, read, noBody, (*Server).checkpointDescribe},
	{"GET", "/jobs/{id}/checkpoints/details/{checkpoint}/subtasks/{vertex}",
		leaderOnly, read, noBody, (*Server).checkpointSubtasks},
	{"GET", "/jobs/{id}/checkpoints/{trigger}", leaderOnly, read, noBody, (*Server).operation},
	{"POST", "/jobs/{id}/savepoints", leaderOnly, operate, smallBody, (*Server).savepoint},
	{"GET", "/jobs/{id}/savepoints/{trigger}", leaderOnly, read, noBody, (*Server).operation},
	{"POST", "/jobs/{id}/stop", leaderOnly, operate, smallBody, (*Server).stop},
	{"DELETE", "/jobs/{id}/savepoints", leaderOnly, operate, noBody, (*Server).withdraw},
	{"DELETE", "/jobs/{id}/savepoints/{trigger}", leaderOnly, operate, noBody, (*Server).withdraw},
	{"DELETE", "/jobs/{id}/stop", leaderOnly, operate, noBody, (*Server).withdraw},
	{"POST", "/jobs/{id}/start", leaderOnly, submit, smallBody, (*Server).startAgain},
	{"POST", "/jobs/{id}/start/check", leaderOnly, submit, smallBody, (*Server).checkStart},
	{"POST", "/jobs/{id}/upgrades", leaderOnly, submit, smallBody, (*Server).upgrade},
	{"GET", "/upgrades/{trigger}", leaderOnly, read, noBody, (*Server).upgradeStatus},
	{"GET", "/lineages", leaderOnly, read, noBody, (*Server).lineages},
	{"DELETE", "/lineages/{lineage}/name", leaderOnly, submit, noBody, (*Server).uninstall},
	{"PATCH", "/jobs/{id}/rescaling", leaderOnly, operate, smallBody, (*Server).rescale},
	{"GET", "/jobs/{id}/rescaling/{trigger}", leaderOnly, read, noBody, (*Server).operation},
	{"POST", "/savepoint-disposal", leaderOnly, operate, smallBody, (*Server).dispose},
	{"GET", "/savepoint-disposal/{trigger}", leaderOnly, read, noBody, (*Server).disposal},
	{"GET", "/snapshots", leaderOnly, read, noBody, (*Server).snapshots},
	{"GET", "/snapshots/describe", leaderOnly, read, noBody, (*Server).describeSnapshot},
	{"GET", "/snapshots/diff", leaderOnly, read, noBody, (*Server).diffSnapshots},
	{"GET", "/snapshots/diff/entries", leaderOnly, operate, noBody, (*Server).diffEntries},
	{"GET", "/snapshots/history", leaderOnly, operate, noBody, (*Server).keyHistory},
	{"GET", "/snapshots/largest", leaderOnly, operate, noBody, (*Server).largestKeys},
	{"POST", "/snapshots/verify", leaderOnly, operate, smallBody, (*Server).verifySnapshot},
	{"GET", "/snapshots/verify/{trigger}", leaderOnly, read, noBody, (*Server).verification},
	{"GET", "/uploads", leaderOnly, read, noBody, (*Server).uploads},
	{"GET", "/jobs/{id}/exceptions", leaderOnly, read, noBody, (*Server).exceptions},
	{"GET", "/jobs/{id}/events", leaderOnly, read, noBody, (*Server).events},
	{"GET", "/jobs/{id}/recoveries", leaderOnly, read, noBody, (*Server).recoveries},
	{"GET", "/jobs/{id}/poison", leaderOnly, operate, noBody, (*Server).poison},
	{"GET", "/jobs/{id}/skips", leaderOnly, read, noBody, (*Server).skips},
	{"POST", "/jobs/{id}/skips", leaderOnly, operate, smallBody, (*Server).skip},
	{"GET", "/jobs/{id}/skips/{record}", leaderOnly, operate, noBody, (*Server).skippedRecord},
	{"GET", "/jobs/{id}/figures", leaderOnly, read, noBody, (*Server).figures},
	{"GET", "/jobs/{id}/log-lines", leaderOnly, read, noBody, (*Server).logLines},
	{"GET", "/taskmanagers/{taskmanager}/log-lines", leaderOnly, read, noBody, (*Server).logLines},
	{"GET", "/jobmanager/log-lines", leaderOnly, read, noBody, (*Server).logLines},
	{"GET", "/jobs/{id}/thread-dump", leaderOnly, read, noBody, (*Server).threadDump},
	{"GET", "/jobs/{id}/profiler", leaderOnly, read, noBody, (*Server).profilings},
	{"POST", "/jobs/{id}/profiler", leaderOnly, operate, smallBody, (*Server).startProfiling},
	{"GET", "/jobs/{id}/profiler/{file}", leaderOnly, read, noBody, (*Server).profileFile},
	{"GET", "/jobs/{id}/execution-result", leaderOnly, read, noBody, (*Server).executionResult},
	{"GET", "/jobs/{id}/state/{uid}/{state}", leaderOnly, operate, noBody, (*Server).queryState},
}

// allowedMethods returns the methods that the path of r supports, for the Allow header of a 405
// response. It returns nil if the path does not exist.
func (s *Server) allowedMethods(r *http.Request) []string {
	var all []string
	for _, method := range []string{"GET", "POST", "PUT", "PATCH", "DELETE"} {
		probe := r.Clone(r.Context())
		probe.Method = method
		if _, pattern := s.mux.Handler(probe); strings.HasPrefix(pattern, method+" ") {
			all = append(all, method)
		}
	}
	return all
}
