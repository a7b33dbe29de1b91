package sources

import (
	"slices"

	"github.com/weirstream/weir/taskmanager/barriercore"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// join keeps the table. It also stands for the sink, which commits what the join has processed.
type join struct {
	*subtask
	calls     []byte // records that wait for an asynchronous call, which a snapshot stores like those in flight
	processed []byte
	stale     []byte
}

func newJoin(s *subtask, from *snapshot) (head, sourcecore.Core) {
	for _, record := range s.share(from.inFlight) {
		s.inputs[0].items = append(s.inputs[0].items, item{record: record})
	}
	j := &join{subtask: s, processed: s.share(from.processed), stale: s.share(from.stale)}
	return j, sourcecore.NewTable(s.w.leader.graph.Plan, joinOperator, from.reloading)
}

func (j *join) step() {
	if len(j.calls) > 0 && j.w.rng.IntN(4) == 0 {
		j.process(j.calls[0])
		j.calls = j.calls[1:]
	}
	j.handle(sourcecore.Event{Kind: sourcecore.Turn})
	if j.input == barriercore.Expiring && len(j.calls) == 0 {
		j.end()
	}
}

func (j *join) receive(record byte) { j.calls = append(j.calls, record) }

func (j *join) process(record byte) {
	j.processed = append(j.processed, record)
	if j.w.input.isRow(record) {
		j.stale = slices.DeleteFunc(j.stale, func(key byte) bool { return key == record })
		return
	}
	j.w.input.streamBegun = true
	j.checkLoaded(record)
}

// execute sweeps one row.
func (j *join) execute(sourcecore.Effect) sourcecore.Event {
	if len(j.stale) > 0 {
		j.w.checkSwept(j.stale[0])
		j.stale = j.stale[1:]
	}
	return sourcecore.Event{Kind: sourcecore.Swept, Done: len(j.stale) == 0}
}

func (j *join) addTo(to *snapshot) {
	to.inFlight = append(to.inFlight, j.calls...)
	to.processed = append(to.processed, j.processed...)
	to.stale = append(to.stale, j.stale...)
	to.reloading = to.reloading || !j.driver.Core.Status().Loaded
}
