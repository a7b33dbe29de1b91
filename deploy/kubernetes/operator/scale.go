package main

import (
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weirstream/weir/client/api"
)

// lostAfter is how long a TaskManager may be missing at the leader before it is replaced. That is
// ample for registering with a new leader, and less than Kubernetes needs to notice a dead node.
const lostAfter = 15 * time.Second

// scaler decides on the number of TaskManagers.
type scaler struct {
	slots                           int // per TaskManager
	minReplicas, maxReplicas, spare int
	delay                           time.Duration // before scaling down; during an upgrade, no job needs the slots for a moment

	since time.Time // start of the current surplus of replicas; zero if there is no surplus
	peak  int       // most replicas needed during the surplus
	// missing has the containers that have been registered, each with the time since when it is
	// not. The time is zero while it is registered.
	missing map[container]time.Time
}

// container identifies one run of a pod's TaskManager.
type container struct {
	pod      types.UID
	restarts int32
}

// pool is the observed state of the TaskManagers.
type pool struct {
	replicas    int
	pods        []corev1.Pod // those of the Deployment
	slotsWanted int          // unknownSlots if the cluster does not respond
	registered  []api.TaskManager
	copies      []api.Copy // the standby copies of the WeirJobs
}

// unknownSlots replaces the number of wanted slots while the cluster does not respond.
const unknownSlots = -1

// step returns how many replicas there should be, and the deletion costs to set, by pod name.
//
// A lost TaskManager still counts as a replica for Kubernetes, so it is added to those that are
// needed, also beyond maxReplicas. The costs are set only during a surplus, because each is a write
// to the API server. The surplus ends only when the pods show them, so that the ReplicaSet
// controller has them when it chooses.
func (s *scaler) step(now time.Time, p pool) (replicas int, costs map[string]string) {
	if p.slotsWanted == unknownSlots {
		for c := range s.missing {
			s.missing[c] = time.Time{} // the next leader gets the full time
		}
		s.since = time.Time{}
		return max(s.minReplicas, p.replicas), nil
	}
	lost, awaited := s.countMissing(now, p)
	needed := min(s.maxReplicas, max(s.minReplicas, (p.slotsWanted+s.slots-1)/s.slots+s.spare))
	needed += min(lost, s.maxReplicas)
	if needed >= p.replicas {
		s.since = time.Time{}
		return needed, nil
	}
	if s.since.IsZero() {
		s.since, s.peak = now, 0
	}
	s.peak = max(s.peak, needed)
	if awaited > 0 { // they may be busy
		return p.replicas, nil
	}
	if costs = p.changedCosts(); len(costs) > 0 || now.Sub(s.since) < s.delay {
		return p.replicas, costs
	}
	s.since = time.Time{}
	return s.peak, nil
}

// countMissing counts the running containers that have been registered and no longer are: lost ones
// for at least lostAfter, and awaited ones for less. A pod that is pending, starts, crashes or can't
// register is neither, because its replacement would fare no better.
func (s *scaler) countMissing(now time.Time, p pool) (lost, awaited int) {
	missing := map[container]time.Time{}
	for _, pod := range p.pods {
		i := slices.IndexFunc(pod.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
			return c.Name == "taskmanager" && c.State.Running != nil
		})
		if i < 0 || pod.DeletionTimestamp != nil { // Kubernetes replaces a terminating pod
			continue
		}
		st := pod.Status.ContainerStatuses[i]
		c := container{pod.UID, st.RestartCount}
		// A container is ready once it has registered, and stays so if its node dies: Kubernetes then
		// changes only the pod's condition. So an operator that was on that node need not remember.
		switch since, known := s.missing[c]; {
		case p.usedSlots(pod) >= 0:
			missing[c] = time.Time{}
		case !known && !st.Ready:
		case since.IsZero():
			missing[c] = now
			awaited++
		case now.Sub(since) < lostAfter:
			missing[c] = since
			awaited++
		default:
			missing[c] = since
			lost++
		}
	}
	s.missing = missing
	return lost, awaited
}

// usedSlots returns the slots that jobs use in a pod, or -1 if its TaskManager is not registered.
func (p pool) usedSlots(pod corev1.Pod) int {
	used := -1
	for _, tm := range p.registered {
		if tm.Host == pod.Status.PodIP {
			used = max(used, tm.SlotsTotal-tm.SlotsFree)
		}
	}
	return used
}

// slotCost is the deletion cost of a used slot. That of a standby copy is 1, and all copies of a pod
// together cost less than a slot: a copy is downloaded again in the background, but a move pauses a job.
const slotCost = 1000

// deletionCost returns the cost of deleting a pod. It is negative if its TaskManager is not registered.
func (p pool) deletionCost(pod corev1.Pod) int {
	copies := 0
	for _, c := range p.copies {
		if c.TaskManager != "" && c.Host == pod.Status.PodIP {
			copies++
		}
	}
	return p.usedSlots(pod)*slotCost + min(copies, slotCost-1)
}

// changedCosts returns the pods whose annotation is not their deletionCost. Among ready pods,
// Kubernetes deletes those with the lowest cost first.
func (p pool) changedCosts() map[string]string {
	costs := map[string]string{}
	for _, pod := range p.pods {
		cost := strconv.Itoa(p.deletionCost(pod))
		if pod.Status.Phase == corev1.PodRunning && pod.DeletionTimestamp == nil &&
			pod.Annotations[corev1.PodDeletionCost] != cost {
			costs[pod.Name] = cost
		}
	}
	return costs
}
