package main

import (
	"maps"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weirstream/weir/client/api"
)

func TestScaler(t *testing.T) {
	s, replicas := scaler{slots: 4, minReplicas: 2, maxReplicas: 6, spare: 1, delay: 5 * time.Minute}, 1
	for _, line := range []struct{ minute, slots, want int }{
		{0, unknownSlots, 2}, {1, 0, 2}, {2, 9, 4}, {3, 100, 6},
		{4, 0, 6}, {5, 8, 6}, {9, 0, 3}, // scales down to the peak of the last five minutes
		{10, 0, 3}, {20, unknownSlots, 3}, {21, 0, 3}, {26, 0, 2},
	} {
		if replicas, _ = s.step(noon.Add(time.Duration(line.minute)*time.Minute),
			pool{replicas: replicas, slotsWanted: line.slots}); replicas != line.want {
			t.Fatalf("%+v: %d", line, replicas)
		}
	}
}

// runningPod returns a pod whose name is also its address.
func runningPod(name string, ready bool) corev1.Pod {
	return corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIP: name, ContainerStatuses: []corev1.ContainerStatus{{
			Name: "taskmanager", Ready: ready, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}},
		}}},
	}
}

func TestLostTaskManager(t *testing.T) {
	s := scaler{slots: 2, minReplicas: 1, maxReplicas: 2, delay: time.Minute}
	p := pool{replicas: 2, slotsWanted: 4, pods: []corev1.Pod{runningPod("a", true), runningPod("b", true)}}
	register := func(hosts ...string) func() {
		return func() {
			p.slotsWanted, p.registered = 4, nil
			for _, host := range hosts {
				p.registered = append(p.registered, api.TaskManager{Host: host})
			}
		}
	}
	now, wait := noon, func() {}
	for _, line := range []struct {
		what    string
		seconds time.Duration // since the previous line
		change  func()
		want    int
	}{
		{"both run", 0, register("a", "b"), 2},
		{"a new leader", 2, register(), 2},
		{"it fails too", 10, func() { p.slotsWanted = unknownSlots }, 2},
		{"the next leader", 600, register(), 2},
		{"one has registered", 10, register("a"), 2},
		{"both have", 4, register("a", "b"), 2},
		{"the node of b dies", 600, register("a"), 2},
		{"b is replaced, beyond the maximum", 15, wait, 3},
		{"the operator restarts", 1, func() { s.missing = nil }, 3},
		{"the new pod is pending", 600, func() { p.pods = append(p.pods, corev1.Pod{}) }, 3},
		{"still", 600, wait, 3},
		{"it can't register", 1, func() { p.pods[2] = runningPod("c", false) }, 3},
		{"still", 600, wait, 3},
		{"it registers", 1, register("a", "c"), 3},
		{"it crashes", 1, func() { register("a")(); p.pods[2].Status.ContainerStatuses[0].State.Running = nil }, 3},
		{"it starts again", 600, func() { p.pods[2] = runningPod("c", false) }, 3},
		{"slowly", 600, wait, 3},
		{"it registers again", 1, register("a", "c"), 3},
		{"it is cut off, and not ready", 1, register("a"), 3},
		{"c is replaced", 15, wait, 4},
		{"it is back, and b is evicted", 1, func() {
			register("a", "c")()
			p.pods[1].DeletionTimestamp = &metav1.Time{}
		}, 4},
		{"the surplus ends", 60, wait, 2},
	} {
		line.change()
		now = now.Add(line.seconds * time.Second)
		var costs map[string]string
		if p.replicas, costs = s.step(now, p); p.replicas != line.want {
			t.Fatalf("%s: %d replicas, want %d", line.what, p.replicas, line.want)
		}
		setCosts(p, costs)
	}
}

func setCosts(p pool, costs map[string]string) {
	for i, pod := range p.pods {
		if cost, ok := costs[pod.Name]; ok {
			metav1.SetMetaDataAnnotation(&p.pods[i].ObjectMeta, corev1.PodDeletionCost, cost)
		}
	}
}

// TestReplacementsAreBounded loses every TaskManager as soon as it is ready.
func TestReplacementsAreBounded(t *testing.T) {
	s, p := scaler{slots: 1, minReplicas: 2, maxReplicas: 3}, pool{replicas: 2}
	for minute := range time.Duration(20) {
		for len(p.pods) < p.replicas {
			p.pods = append(p.pods, runningPod(string(rune('a'+len(p.pods))), true))
		}
		p.replicas, _ = s.step(noon.Add(minute*time.Minute), p)
	}
	if p.replicas != 5 {
		t.Errorf("%d replicas", p.replicas)
	}
}

// TestDeletionCosts checks that no pod is removed before all of them show how busy they are.
func TestDeletionCosts(t *testing.T) {
	s := scaler{slots: 2, minReplicas: 1, maxReplicas: 5}
	p := pool{
		replicas: 3, slotsWanted: 6,
		pods: []corev1.Pod{runningPod("a", true), runningPod("b", true), runningPod("c", false)},
	}
	register := func(freeA, freeB int) {
		p.registered = []api.TaskManager{
			{Host: "a", SlotsTotal: 2, SlotsFree: freeA}, {Host: "b", SlotsTotal: 2, SlotsFree: freeB},
		}
	}
	check := func(what string, replicas int, want map[string]string) {
		t.Helper()
		if n, costs := s.step(noon, p); n != replicas || !maps.Equal(costs, want) {
			t.Fatalf("%s: %d replicas, costs %v", what, n, costs)
		}
	}
	register(0, 2)
	check("no surplus", 3, nil)
	p.slotsWanted = 2
	costs := map[string]string{"a": "2000", "b": "0", "c": "-1000"}
	check("a surplus", 3, costs)
	check("the costs are not set", 3, costs)
	setCosts(p, costs)
	p.registered = nil
	check("a new leader", 3, nil)
	register(2, 0)
	costs = map[string]string{"a": "0", "b": "2000"}
	check("the job has moved", 3, costs)
	setCosts(p, costs)
	check("the costs are set", 1, nil)
}

// TestCopiesInDeletionCosts checks that an idle pod with standby copies is kept before one without,
// and that it is removed all the same if no job wants its slots.
func TestCopiesInDeletionCosts(t *testing.T) {
	s, p := scaler{slots: 2, minReplicas: 1, maxReplicas: 5}, pool{replicas: 4, slotsWanted: 1}
	for host, free := range map[string]int{"busy": 1, "idle": 2, "one": 2, "many": 2} {
		p.pods = append(p.pods, runningPod(host, true))
		p.registered = append(p.registered, api.TaskManager{Host: host, SlotsTotal: 2, SlotsFree: free})
	}
	p.copies = append(slices.Repeat([]api.Copy{{TaskManager: "m", Host: "many"}}, 5000),
		api.Copy{TaskManager: "o", Host: "one"}, api.Copy{})
	_, costs := s.step(noon, p)
	if !maps.Equal(costs, map[string]string{"idle": "0", "one": "1", "many": "999", "busy": "1000"}) {
		t.Errorf("costs %v", costs)
	}
	setCosts(p, costs)
	if n, _ := s.step(noon, p); n != 1 {
		t.Errorf("%d replicas", n)
	}
}
