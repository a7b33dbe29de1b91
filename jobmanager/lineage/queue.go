package lineage

import (
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// Change describes one transaction on a lineage. The zero value changes nothing.
type Change struct {
	Lineage *metapb.Lineage
	Job     *metapb.JobRecord // a job to accept in the same transaction; may be nil
	// Delete is the id of a lineage to delete. If it is set, Lineage and Job are nil.
	Delete string
	// Retired is what remains of that lineage, or nil, and Evict has the ids of the retired lineages
	// that make room for it. The Queue sets both.
	Retired *metapb.Lineage
	Evict   []string
}

// Queue has changes decided and persisted one at a time, so that each decision sees the result of
// the previous one (I33). A Queue is not safe for concurrent use.
type Queue struct {
	table, retired Table
	waiting        []*queued
	writing        *queued
}

type queued struct {
	decide func() (Change, error)
	done   func(error)
	change Change
}

// NewQueue returns a queue that applies persisted changes to the lineages in table and retired.
func NewQueue(table, retired Table) *Queue { return &Queue{table: table, retired: retired} }

// Load adds a lineage of the HA store to the table, without the jobs that no longer exist. If no
// job is left, Load returns the deletion of the lineage, which the caller persists and applies.
func (q *Queue) Load(l *metapb.Lineage, exists func(job string) bool) (_ Change, deletes bool) {
	left := l
	for _, id := range l.Jobs {
		if left != nil && !exists(id) {
			left = Without(left, id)
		}
	}
	if left != nil {
		q.table[l.Id] = left
		return Change{}, false
	}
	c := Change{Delete: l.Id}
	c.Retired, c.Evict = q.retired.Retire(l)
	return c, true
}

// Add queues a change. decide is called once all earlier changes are persisted, and done is called
// with the outcome. The caller then calls Next.
func (q *Queue) Add(decide func() (Change, error), done func(error)) {
	q.waiting = append(q.waiting, &queued{decide: decide, done: done})
}

// AddFirst is like Add, but the change precedes those that wait.
func (q *Queue) AddFirst(decide func() (Change, error), done func(error)) {
	q.waiting = slices.Insert(q.waiting, 0, &queued{decide: decide, done: done})
}

// Next decides changes until one has to be written, and returns that one. The caller persists it,
// calls Apply if that has succeeded, and then calls Done and Next.
func (q *Queue) Next() (_ Change, write bool) {
	for q.writing == nil && len(q.waiting) > 0 {
		head := q.waiting[0]
		q.waiting = q.waiting[1:]
		c, err := head.decide()
		if err != nil || c.Lineage == nil && c.Job == nil && c.Delete == "" {
			head.done(err)
			continue
		}
		c.Retired, c.Evict = q.retired.Retire(q.table[c.Delete])
		head.change = c
		q.writing = head
		return c, true
	}
	return Change{}, false
}

// Apply updates the tables with a change that has been persisted.
func (q *Queue) Apply(c Change) {
	if c.Lineage != nil {
		q.table[c.Lineage.Id] = c.Lineage
	}
	delete(q.table, c.Delete)
	for _, id := range c.Evict {
		delete(q.retired, id)
	}
	if c.Retired != nil {
		q.retired[c.Delete] = c.Retired
	}
}

// Done reports the outcome of the change that Next has returned.
func (q *Queue) Done(err error) {
	written := q.writing
	q.writing = nil
	written.done(err)
}

// Keeps is like the function Keeps. It also considers the change that is being persisted, because
// that change may begin an upgrade.
func (q *Queue) Keeps(job string) bool {
	var next *metapb.Lineage
	if q.writing != nil {
		next = q.writing.change.Lineage
	}
	return Keeps(q.table.Of(job), job) || slices.Contains(next.GetJobs(), job) && Keeps(next, job)
}

// Forget returns the change that removes a job which has left the job history.
func (t Table) Forget(job string) Change {
	l := t.Of(job)
	if l == nil {
		return Change{}
	}
	if left := Without(l, job); left != nil {
		return Change{Lineage: left}
	}
	return Change{Delete: l.Id}
}
