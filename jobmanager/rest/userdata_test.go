package rest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/base/userdata"
)

// TestViews checks that errors, ranges of logs and labels of metrics are shown by the token's right.
// TestReadToken in integration/cluster requests all routes of a real cluster.
func TestViews(t *testing.T) {
	const message = "at ⸢\"ann\"\\⸣: <failed>"
	old := logs["taskmanager.log"]
	defer func() { logs["taskmanager.log"] = old }()
	logs["taskmanager.log"] = message + "\n"
	for right, want := range map[identity.Right]string{read: "at [omitted]: <failed>", operate: `at "ann"\: <failed>`} {
		m := sampleCluster()
		token, line := identity.NewToken(right, "a", "", time.Time{})
		s := newTestServer(t, m, func(o *Options) { o.Tokens = tokenFile(t, line) })
		get := func(path, part string) string {
			return do(s, "GET", path, func(r *http.Request) {
				r.Header.Set("Authorization", "Bearer "+token)
				r.Header.Set("Range", part)
			}).Body.String()
		}
		if got := get("/jobmanager/log", "bytes=6-9"); got != want[6:10] {
			t.Errorf("%v: a range of the log is %q, want %q", right, got, want[6:10])
		}
		m.err = api.NewError(api.ErrConflict, "X", message)
		quoted := strings.NewReplacer(`"`, `\"`, `\`, `\\`, "<", `\u003c`, ">", `\u003e`).Replace(want)
		if got := get("/v1/jobs", ""); got != `{"errors":["`+quoted+`"]}`+"\n" {
			t.Errorf("%v: the error is %s", right, got)
		}
	}
	label := &dto.LabelPair{Value: new(message)}
	view(userdata.Omit).labels([]*dto.MetricFamily{{Metric: []*dto.Metric{{Label: []*dto.LabelPair{label}}}}})
	if label.GetValue() != "at [omitted]: <failed>" {
		t.Errorf("the label is %s", label.GetValue())
	}
}
