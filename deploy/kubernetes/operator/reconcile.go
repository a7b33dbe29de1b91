package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/events"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
)

const (
	pollInterval     = 2 * time.Second // the Weir cluster has no watch API
	reconcileTimeout = time.Minute
	componentKey     = "app.kubernetes.io/component"
)

// reconciler brings the Weir cluster of one namespace in line with the WeirJobs there.
type reconciler struct {
	namespace string
	template  batchv1.Job
	kube      kube.Client // reads from the cache
	uncached  kube.Reader
	events    events.EventRecorder
	weir      *client.Client

	scaler     scaler
	stops      map[string]*stop // by job id
	conditions conditions
}

// Reconcile implements reconcile.Reconciler. It never returns an error, because the controller's
// backoff after errors would grow to minutes.
func (r *reconciler) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	if err := r.reconcileAll(ctx); err != nil {
		slog.Warn("trying again", "cause", err)
	}
	return reconcile.Result{RequeueAfter: pollInterval}, nil
}

// reconcileAll observes all WeirJobs and installed jobs, takes one step for each name, and scales
// the TaskManagers.
func (r *reconciler) reconcileAll(ctx context.Context) error {
	var weirJobs WeirJobList
	var upgrades batchv1.JobList
	var pods corev1.PodList
	if err := errors.Join(r.kube.List(ctx, &weirJobs), r.kube.List(ctx, &upgrades),
		r.kube.List(ctx, &pods)); err != nil {
		return err
	}
	r.conditions.weirJobs.Store(&weirJobs.Items) // the loop below changes only copies
	// Read the lineages last, so that they reflect every upgrade and stop that was observed to have
	// ended.
	var lineages []api.Lineage
	overview, unavailable := r.weir.Overview(ctx)
	if unavailable == nil {
		r.pollStops(ctx)
		lineages, unavailable = r.weir.Lineages(ctx)
	}
	if unavailable == nil {
		maps.DeleteFunc(r.stops, func(id string, st *stop) bool {
			return st.failed != nil && !slices.ContainsFunc(lineages, func(l api.Lineage) bool {
				return l.Job == id && l.State == ""
			})
		})
	}
	byName, installed := map[string]*WeirJob{}, map[string]api.Lineage{}
	for _, l := range lineages {
		if name, ok := strings.CutPrefix(l.Name, installPrefix); ok {
			if installed[name] = l; l.State == "" {
				byName[name] = nil
			}
		}
	}
	for _, w := range weirJobs.Items {
		if w.DeletionTimestamp == nil {
			byName[w.Name] = w.DeepCopyObject().(*WeirJob)
		}
	}
	var failures error
	p := pool{slotsWanted: overview.SlotsWanted}
	for name, w := range byName {
		s := observation{weirJob: w, unavailable: unavailable}
		var upgrade *batchv1.Job
		if i := slices.IndexFunc(upgrades.Items, func(j batchv1.Job) bool {
			return w != nil && j.Name == upgradeName(w)
		}); i >= 0 {
			upgrade = &upgrades.Items[i]
		}
		s.upgrade = readUpgrade(w, upgrade, pods.Items)
		if l, ok := installed[name]; ok {
			r.observeJob(ctx, &s, l)
		}
		if s.job != nil && s.job.Copies != nil {
			p.copies = append(p.copies, s.job.Copies.Slots...)
		}
		// A conflict means that the cache was stale.
		if err := r.act(ctx, name, s, upgrade); err != nil && !apierrors.IsConflict(err) {
			failures = errors.Join(failures, fmt.Errorf("%s%s: %w", installPrefix, name, err))
		}
	}
	if unavailable != nil {
		p.slotsWanted = unknownSlots
	}
	return errors.Join(unavailable, failures, r.scale(ctx, p, pods.Items))
}

// observeJob fills in s with the state of the lineage's job. The cluster keeps the newest job of an
// installed name even after that job has left the job list.
func (r *reconciler) observeJob(ctx context.Context, s *observation, l api.Lineage) {
	j, err := r.weir.Job(ctx, l.Job)
	if err != nil {
		s.unavailable = fmt.Errorf("read job %s: %w", l.Job, err)
		return
	}
	s.job, s.snapshot, s.ending = j, l.Snapshot, l.State == "" && api.Terminal(j.State)
	if u := l.Upgrade; u != nil && !u.Ended() {
		s.upgrading = u
	} else if u != nil && u.Phase == api.UpgradeFailed && j.EndedAt != nil {
		s.finishedAfterFailedUpgrade = j.EndedAt.After(u.RequestedAt)
	}
	if st := r.stops[j.ID]; st != nil {
		s.stopping, s.stopFailed = st.failed == nil, st.failed
	}
}

// act executes the next step for a name and updates the status and the saved status of its WeirJob.
func (r *reconciler) act(ctx context.Context, name string, s observation, upgrade *batchv1.Job) (err error) {
	d, w := s.step(), s.weirJob
	switch d.action {
	case createUpgrade:
		current := *w
		current.Spec.Upgrade = w.upgradeMode()
		current.Status = s.jobStatus() // the WeirJob's own may be lost or outdated
		if err := r.kube.Create(ctx, newUpgrade(&r.template, &current)); kube.IgnoreAlreadyExists(err) != nil {
			d.reason, d.message = reasonUpgradeBlocked, err.Error() // for example, an exceeded quota
		}
	case deleteUpgrade: // in the foreground, so that the name is taken until the pods have ended
		err = kube.IgnoreNotFound(r.kube.Delete(ctx, upgrade, kube.Preconditions{UID: &upgrade.UID},
			kube.PropagationPolicy(metav1.DeletePropagationForeground)))
	case stopJob:
		err = r.stop(ctx, name, s.job.ID)
	}
	if err != nil || w == nil {
		return err
	}
	// The status is written first. Until the saved status follows, the same decision is made again.
	before, saved := w.Status, s.nextSavedStatus(d)
	if w.Status = s.status(time.Now(), d); !equality.Semantic.DeepEqual(before, w.Status) {
		if err := r.kube.Status().Update(ctx, w); err != nil {
			return kube.IgnoreNotFound(err)
		}
		if c := meta.FindStatusCondition(before.Conditions, ready); c == nil || reason(c.Reason) != d.reason {
			r.report(w, d.reason, d.message)
		}
	}
	if saved == w.savedStatus() {
		return nil
	}
	text, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return r.annotate(ctx, w, savedStatusKey, string(text))
}

// annotate sets an annotation of o, unless o has changed or was deleted since it was read.
func (r *reconciler) annotate(ctx context.Context, o kube.Object, key, value string) error {
	patch, err := json.Marshal(map[string]metav1.ObjectMeta{"metadata": {
		ResourceVersion: o.GetResourceVersion(), Annotations: map[string]string{key: value},
	}})
	if err != nil {
		return err
	}
	return kube.IgnoreNotFound(r.kube.Patch(ctx, o, kube.RawPatch(types.MergePatchType, patch)))
}

// report emits a Kubernetes event and logs the same message.
func (r *reconciler) report(w *WeirJob, why reason, message string) {
	kind := corev1.EventTypeNormal
	if why.condition() == degraded {
		kind = corev1.EventTypeWarning
	}
	slog.Info(message, "weirjob", w.Name, "reason", why)
	const longestNote = 1024 // bytes that the API server accepts
	r.events.Eventf(w, nil, kind, string(why), "Reconcile", "%s",
		strings.ToValidUTF8(message[:min(len(message), longestNote)], ""))
}

// scale sets the number of TaskManager replicas. p has what the jobs need, and scale adds the rest.
// A terminating pod drains itself.
func (r *reconciler) scale(ctx context.Context, p pool, pods []corev1.Pod) (err error) {
	deployment := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: r.namespace, Name: "weir-taskmanager"}}
	var scale autoscalingv1.Scale
	if err := r.kube.SubResource("scale").Get(ctx, deployment, &scale); err != nil {
		return fmt.Errorf("count TaskManagers: %w", err)
	}
	p.replicas = int(scale.Spec.Replicas)
	p.pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.Labels[componentKey] != "taskmanager" })
	if p.slotsWanted != unknownSlots {
		if p.registered, err = r.weir.TaskManagers(ctx); err != nil {
			p.slotsWanted = unknownSlots
		}
	}
	replicas, costs := r.scaler.step(time.Now(), p)
	for _, pod := range p.pods {
		if cost, ok := costs[pod.Name]; ok {
			if e := r.annotate(ctx, &pod, corev1.PodDeletionCost, cost); e != nil && !apierrors.IsConflict(e) {
				err = errors.Join(err, fmt.Errorf("set the deletion cost of pod %s: %w", pod.Name, e))
			}
		}
	}
	if replicas == p.replicas {
		return err
	}
	slog.Info("scaling TaskManagers", "from", p.replicas, "to", replicas, "registered", len(p.registered))
	scale.Spec.Replicas = int32(replicas)
	scale.ResourceVersion = "" // update unconditionally: the version changes whenever a pod starts
	return errors.Join(err, r.kube.SubResource("scale").Update(ctx, deployment, kube.WithSubResourceBody(&scale)))
}
