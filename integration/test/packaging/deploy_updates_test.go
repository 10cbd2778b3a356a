//go:build deploy

package packaging

import (
	"fmt"
	"testing"
	"time"
)

// TestChartUpdates checks which pods the real StatefulSet controller replaces. There is no node, so
// the test reports the pods' status itself.
func TestChartUpdates(t *testing.T) {
	h := newControlPlane(t)
	stage := func(name, install string, test func(*testing.T, host)) {
		t.Run(name, func(t *testing.T) {
			uninstallAfter(t, h)
			h.run(t, install)
			setReady(t, h, "True", 0, 1, 2)
			test(t, h)
		})
	}
	stage("PodDown", helmInstallPrevious, testUpgradeWithPodDown)
	stage("OlderChart", helmInstallPrevious, testOnDeleteAfterAnOlderChart)
	stage("BrokenUpdate", helmInstallPrevious, testBrokenUpdateCanBeCorrected)
	stage("AdmissionPolicy", helmInstall+"--set updates.admissionPolicy=true", testAdmissionPolicy)
	stage("LargerVolumes", helmInstall+`--values "$REPO/integration/test/packaging/testdata/pod-values.yaml"`, testLargerVolumes)
	stage("AdmissionPolicyReinstalled", helmInstall+"--set updates.admissionPolicy=true", testAdmissionPolicy)
}

func setReady(t *testing.T, h host, status string, ordinals ...int) {
	t.Helper()
	for _, n := range ordinals {
		h.await(t, fmt.Sprintf(`kubectl patch pod barnabas-%d --subresource status -p '{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": %q}]}}'`, n, status))
	}
}

// expectPhases waits until the controller has seen the latest change and the pods are in these
// phases. A replaced pod is Pending until setReady.
func expectPhases(t *testing.T, h host, want string) {
	t.Helper()
	const phases = "kubectl get pods -o 'jsonpath={.items[*].status.phase}'"
	h.await(t, "test $(kubectl get statefulset barnabas -o 'jsonpath={.metadata.generation} = {.status.observedGeneration}')")
	var got string
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Second) {
		var err error
		got, err = h.try(phases)
		if must(t, err); got == want {
			return
		}
	}
	t.Fatalf("the pods are %s, want %s", got, want)
}

func testUpgradeWithPodDown(t *testing.T, h host) {
	setReady(t, h, "False", 0)
	h.fails(t, helmUpgrade+"--set config.num.partitions=3", "barnabas-0 is not ready")
	expectPhases(t, h, "Running Running Running")

	t.Log("The remedy in the message updates the broken pod first.")
	h.run(t, helmUpgrade+"--set config.num.partitions=3 --set updates.strategy=OnDelete")
	expectPhases(t, h, "Running Running Running")
	h.run(t, "kubectl delete pod barnabas-0")
	h.fails(t, helmUpgrade+"--set updates.strategy=RollingUpdate", "barnabas-0 is not ready")
	setReady(t, h, "True", 0)
	h.run(t, helmUpgrade+"--set updates.strategy=RollingUpdate")
	expectPhases(t, h, "Running Running Pending")
	setReady(t, h, "True", 2)
	expectPhases(t, h, "Running Pending Running")

	t.Log("The values that repairs need can change while a pod is down.")
	h.run(t, helmUpgrade+"--set 'founded=true,maintenance={1},perBroker.1.barnabas.token=example'")
	expectPhases(t, h, "Running Pending Running")
}

// The chart recognizes a StatefulSet from before 0.4.0 by its missing annotation.
func testOnDeleteAfterAnOlderChart(t *testing.T, h host) {
	const (
		onDelete      = helmUpgrade + "--set updates.strategy=OnDelete"
		removeDefault = `kubectl -n kafka patch statefulset barnabas -p '{"spec": {"updateStrategy": {"rollingUpdate": null}}}'`
	)
	h.run(t, "kubectl annotate statefulset barnabas checksum/pod-")
	h.fails(t, onDelete, removeDefault)
	h.run(t, removeDefault+"; "+onDelete)
	expectPhases(t, h, "Running Running Running")
}

func testBrokenUpdateCanBeCorrected(t *testing.T, h host) {
	h.run(t, helmUpgrade+"--set image.tag=mistyped")
	expectPhases(t, h, "Running Running Pending")
	h.run(t, helmUpgrade+"--set image.tag=corrected")
	h.await(t, "kubectl get pod barnabas-2 -o yaml | grep barnabas:corrected")
	expectPhases(t, h, "Running Running Pending")
	h.run(t, helmUpgrade+"--set updates.strategy=OnDelete") // needs no patch after an upgrade to this chart
}

func testAdmissionPolicy(t *testing.T, h host) {
	const reason = "waits until barnabas-0 is ready"
	setReady(t, h, "False", 0)
	// The API server loads policies asynchronously.
	h.await(t, "(kubectl delete pod barnabas-2 --dry-run=server --as system:serviceaccount:kube-system:statefulset-controller 2>&1 || true) | grep '"+reason+"'")
	h.run(t, "kubectl rollout restart statefulset barnabas")
	expectPhases(t, h, "Running Running Running")
	h.await(t, "kubectl events | grep '"+reason+"'")
	setReady(t, h, "True", 0)
	expectPhases(t, h, "Running Running Pending")

	t.Log("A failure during the update pauses it too.")
	setReady(t, h, "False", 0)
	setReady(t, h, "True", 2)
	h.await(t, "kubectl events | grep 'barnabas-1.*"+reason+"'")
	expectPhases(t, h, "Running Running Running")
	h.run(t, "kubectl delete pod barnabas-0")
	setReady(t, h, "True", 0)
	expectPhases(t, h, "Running Pending Running")
}

// Expanding the claims themselves would need a storage driver.
func testLargerVolumes(t *testing.T, h host) {
	h.run(t, "kubectl delete statefulset barnabas --cascade=orphan")
	h.run(t, helmUpgrade+"--set storage.size=50Gi")
	expectPhases(t, h, "Running Running Running")
	h.run(t, helmUpgrade+"--set replicas=4")
	expectPhases(t, h, "Running Running Running Pending")
	h.prints(t, "kubectl get pvc data-barnabas-3 -o 'jsonpath={.spec.resources.requests.storage}'", "50Gi")
}
