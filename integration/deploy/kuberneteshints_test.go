//go:build deploy

package deploy

import (
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// follow waits for a status condition of a WeirJob, and returns the command of the hint in it.
func (k *kube) follow(name, reason string, hint advice.Hint) string {
	k.t.Helper()
	return advicetest.Command(k.t, k.await(name, reason), hint)
}

// checkHints follows the hints of a job that can't take savepoints. The output check at the end of
// TestKubernetes shows that the job has kept its state.
func (k *kube) checkHints() {
	const block, unblock = "chmod 0 ~/shared/weir/savepoints", "chmod 775 ~/shared/weir/savepoints"
	before := k.job("orders")
	k.must(block)
	k.patch("orders", `{args: [--rate=201, --output=/shared/orders]}`, "UpgradeFailed")
	k.must(unblock + "; " + k.follow("orders", "UpgradeFailed", advice.RetryWeirJob("payments", "orders-upgrade")))
	k.await("orders", "Running")
	upgraded := k.job("orders")
	if upgraded.ID == before.ID {
		k.t.Error("the upgrade was not tried again")
	}

	k.must("weir checkpoint " + upgraded.ID + "; " + block)
	k.patch("orders", "{suspended: true}", "StopFailed")
	k.must(k.follow("orders", "StopFailed", advice.CancelWeirJob(upgraded.ID)) + "; " + unblock)
	k.await("orders", "Suspended")
	k.patch("orders", "{suspended: false}", "Running")
}

// restoreUnknown creates a WeirJob as a backup has it, whose job the cluster does not know, and
// follows its hint.
func (k *kube) restoreUnknown(savepoint string) {
	const key = "weir.dev/saved-status"
	saved := `{name: lost, annotations: {` + key + `: '{"name":"lost","uid":"old","jobId":"` + strings.Repeat("a", 32) + `"}'}}`
	k.must(strings.Replace(weirJob("lost", `{image: "localhost/orders:1", args: [--rate=1000000]}`), "{name: lost}", saved, 1))
	forget := k.follow("lost", "JobLost", advice.ForgetWeirJob("payments", "lost", key))
	k.must("kubectl patch weirjob lost --type merge -p 'spec: {restoreFrom: " + savepoint + "}'; " + forget)
	k.await("lost", "Finished")
	k.must("weir describe $(kubectl get weirjob lost -o jsonpath={.status.jobId}) -o json | grep " + savepoint + "; kubectl delete weirjob lost")
}
