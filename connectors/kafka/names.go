package kafka

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// names assigns transactional ids to one sink subtask:
//
//	{prefix}/{cluster}/{first 12 digits of the job's id}/{uid}/{incarnation}/{subtask}/{number}
//
// Brokers remember an id for a week, so names uses ids again. It waits until a checkpoint has
// completed that was taken after the commit of the id's transaction was confirmed: then recovery
// never asks for that transaction. The restore of an older snapshot may: see outcome.
//
// NB: later versions find old transactions by this format.
type names struct {
	owner       string // common prefix of the ids of one sink of one job
	incarnation uint64
	subtask     int
	number      int      // of the next new id
	free        []string // ids to use again
	reserved    []reserved
}

// reserved is the id of a committed transaction that checkpoint at may still contain.
type reserved struct {
	name string
	at   stream.CheckpointID
}

// jobDigits is how many digits of the job's id are in the names. They separate jobs with the same
// uids.
const jobDigits = 12

func shortID(job string) string { return job[:min(len(job), jobDigits)] }

// ownerOf returns the common prefix of the ids of the sink and job that a transactional id is from.
// For the ids of other applications it returns "".
func ownerOf(name string) string {
	for range 3 {
		at := strings.LastIndexByte(name, '/')
		_, err := strconv.ParseUint(name[at+1:], 10, 64)
		if at < 0 || err != nil {
			return ""
		}
		name = name[:at]
	}
	return name + "/"
}

// jobOf returns the job's part of a transactional id of the sink uid, with any prefix and cluster.
// For other ids it returns "".
func jobOf(name, uid string) string {
	name, ok := strings.CutSuffix(ownerOf(name), "/"+uid+"/")
	if !ok {
		return ""
	}
	return name[strings.LastIndexByte(name, '/')+1:]
}

// ofJobs reports whether name is a transactional id of the sink uid in one of the jobs.
func ofJobs(name, uid string, jobs []string) bool {
	job := jobOf(name, uid)
	return job != "" && slices.ContainsFunc(jobs, func(id string) bool { return shortID(id) == job })
}

// lastEpoch is the producer epoch from which an id is not used again. After its last epoch the id
// would get another producer, whose epochs begin with 0 and say nothing about earlier transactions.
const lastEpoch = math.MaxInt16 - 16

func newNames(prefix, uid string, rt *operator.Runtime) names {
	or := func(s, harness string) string {
		if s == "" {
			return harness
		}
		return s
	}
	id := shortID(or(rt.RunID, or(rt.JobID, "0")))
	return names{
		owner:       fmt.Sprintf("%s/%s/%s/%s/", prefix, or(rt.ClusterID, "local"), id, uid),
		incarnation: rt.Incarnation, subtask: rt.Subtask,
	}
}

func (n *names) next() string {
	if len(n.free) > 0 {
		name := n.free[0]
		n.free = n.free[1:]
		return name
	}
	n.number++
	return fmt.Sprintf("%s%d/%d/%d", n.owner, n.incarnation, n.subtask, n.number-1)
}

// committed records that the commit of p was confirmed after the barrier of checkpoint at, whose
// state contains it.
func (n *names) committed(p prepared, at stream.CheckpointID) {
	if n.reusable(p) {
		n.reserved = append(n.reserved, reserved{p.Name, at})
	}
}

// own reports whether name is from this subtask and incarnation.
func (n *names) own(name string) bool {
	return strings.HasPrefix(name, fmt.Sprintf("%s%d/%d/", n.owner, n.incarnation, n.subtask))
}

// reusable reports whether the id of p will be used again after its commit.
func (n *names) reusable(p prepared) bool { return n.own(p.Name) && p.Epoch < lastEpoch }

// completed releases the ids that checkpoint id no longer contains.
func (n *names) completed(id stream.CheckpointID) {
	left := n.reserved[:0]
	for _, c := range n.reserved {
		if c.at >= id {
			left = append(left, c)
		} else {
			n.free = append(n.free, c.name)
		}
	}
	n.reserved = left
}

// leftover reports whether name is from an older incarnation of this sink and job.
func (n *names) leftover(name string) bool {
	rest, ok := strings.CutPrefix(name, n.owner)
	if !ok {
		return false
	}
	parts := strings.Split(rest, "/")
	if len(parts) != 3 {
		return false
	}
	incarnation, err := strconv.ParseUint(parts[0], 10, 64)
	return err == nil && incarnation < n.incarnation
}
