package task

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/weirpb"
)

// serveQuery serves the oldest query for keyed state. The loop calls it once in a turn, so that many queries do not
// stop the processing of records.
func (t *Task) serveQuery() (progress bool) {
	if len(t.queries) == 0 {
		return false
	}
	c := t.queries[0]
	t.queries[0] = Command{}
	t.queries = t.queries[1:]
	a, err := t.query(c.Query)
	response := &weirpb.StateAnswer{Id: c.Query.Id}
	if err != nil {
		response.Failure, response.TooLarge = err.Error(), errors.Is(err, operator.ErrAnswer)
		response.Cause = CauseOf(err, t.o.LocalDirs)
	} else {
		response.Keys, response.Values = a.Keys, a.Values
	}
	c.Reply(response)
	return true
}

func (t *Task) query(q *weirpb.QueryState) (*operator.Answer, error) {
	head := t.chain[0] // the only operator of a chain that can be keyed
	if t.backend == nil || head.setup == nil || head.setup.UID() != q.Uid {
		return nil, fmt.Errorf("subtask %v has no keyed state of operator %q", t.o.Subtask, q.Uid)
	}
	t.atKey = false
	return head.setup.Query(q.State, q.Key, int(q.Limit))
}
