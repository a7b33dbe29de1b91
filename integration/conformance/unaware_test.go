package conformance

import (
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// unawareUID is the uid of the unawareSink, which a program has with Unaware.
const unawareUID = "unaware"

// unawareSink commits whatever its state has, also in a drill. It tells the ledger which jobs have
// committed a transaction of another job.
type unawareSink struct{ *ledger }

// transaction is what an unawareWriter prepares at each barrier.
type transaction struct {
	Job        string
	Checkpoint uint64
}

func (s unawareSink) NewWriter(setup *operator.Setup) (operator.Writer[record], error) {
	pending := setup.SplitList[transaction]("pending transactions")
	pending.MarkResults(func(t transaction) stream.CheckpointID { return stream.CheckpointID(t.Checkpoint) })
	return &unawareWriter{s.ledger, setup.Runtime().JobID, pending}, nil
}

type unawareWriter struct {
	*ledger
	job     string
	pending *operator.OperatorList[transaction]
}

func (*unawareWriter) Write(record) error { return nil }

func (w *unawareWriter) Prepare(id stream.CheckpointID) error {
	w.pending.Append(transaction{w.job, uint64(id)})
	return nil
}

func (w *unawareWriter) Commit(id stream.CheckpointID) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending.Set(slices.DeleteFunc(slices.Clone(w.pending.Get()), func(t transaction) bool {
		due := t.Checkpoint <= uint64(id)
		if due && t.Job != w.job {
			w.successors = append(w.successors, w.job)
		}
		return due
	}))
	return nil
}

// drillWithUnawareSink runs a drill of a program that also has a sink which ignores drills. The runtime
// must name that sink, and withhold its transactions. It must name the tested sink unless that recognizes
// production's target. A job that is no drill must still get the transactions.
func (r *run) drillWithUnawareSink() {
	original := r.main.program
	next := original
	next.Unaware = true
	r.upgrade(next, api.UpgradeRequest{})
	r.advance(r.main)

	drill := r.drillBeside()
	for uid, want := range map[string]bool{unawareUID: true, original.UID: !r.adapter.exclusive} {
		names := func(warning string) bool {
			return strings.HasPrefix(warning, "sink "+strconv.Quote(uid)+" does not declare")
		}
		if slices.ContainsFunc(drill.warnings, names) != want {
			r.fail("sink %s must be named: %v, and the warnings of the drill are %q", uid, want, drill.warnings)
		}
	}
	if r.committedForAnother(drill) {
		r.fail("the drill has committed a transaction of the original job")
	}

	r.stopAndStart()
	r.advance(r.main)
	if !r.committedForAnother(r.main) {
		r.fail("the job has not committed the transactions of its predecessor")
	}
	r.upgrade(original, api.UpgradeRequest{Restore: api.Restore{AllowNonRestored: true}})
}

// committedForAnother reports whether the unawareSink of a job has committed a transaction of another job.
func (r *run) committedForAnother(p *pipeline) bool {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	return slices.Contains(r.ledger.successors, string(p.job))
}
