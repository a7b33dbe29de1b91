package servers

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/weirstream/weir/client/api"
)

// LeaderNamedBy returns the REST address of the leader as the standby JobManager at this address names it. It is "" if that
// JobManager leads, or does not answer. A client.Client would ask another JobManager instead, and then stay with it.
func LeaderNamedBy(address string) string {
	r, err := (&http.Client{Timeout: 10 * time.Second}).Get("http://" + address + "/leader")
	if err != nil {
		return ""
	}
	defer r.Body.Close()
	var l api.Leader
	if r.StatusCode != http.StatusOK || json.NewDecoder(r.Body).Decode(&l) != nil || l.Self || l.RESTAddress == address {
		return ""
	}
	return l.RESTAddress
}
