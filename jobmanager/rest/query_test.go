package rest

import (
	"context"
	"net/http"
	"testing"

	"github.com/weirstream/weir/client/api"
)

// queriedCluster remembers the last state query.
type queriedCluster struct {
	Cluster
	ref   string
	query api.StateQuery
}

func (c *queriedCluster) QueryState(_ context.Context, ref string, q api.StateQuery) (*api.StateValue, error) {
	c.ref = ref
	c.query = q
	return &api.StateValue{}, nil
}

func TestQueryWithEscapedNames(t *testing.T) {
	c := new(queriedCluster)
	s := newTestServer(t, sampleCluster(), func(o *Options) {
		c.Cluster = o.Cluster
		o.Cluster = c
	})
	w := do(s, "GET", "/jobs/eu%2Fsales%20100%25/state/sales%23match/right?key=a%26b", nil)
	want := api.StateQuery{UID: "sales#match", State: "right", Key: "a&b"}
	if w.Code != http.StatusOK || c.ref != "eu/sales 100%" || c.query != want {
		t.Errorf("job %q has got %+v; the response is %d %s", c.ref, c.query, w.Code, w.Body)
	}
}
