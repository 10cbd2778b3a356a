//go:build deploy

package packaging

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const kubeconfig = `apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test, namespace: kafka}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: %q}}]
`

const localVolume = `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-%d}
spec:
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /srv/volume-%[1]d}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
`

const (
	helmInstall         = `helm install barnabas "$NEW"/barnabas-*.tgz `
	helmInstallPrevious = `helm install barnabas "$OLD"/barnabas-*.tgz `
	helmUpgrade         = `helm upgrade barnabas "$NEW"/barnabas-*.tgz --reuse-values `
)

// newControlPlane starts Kubernetes without a node. kubectl and helm default to the namespace kafka.
func newControlPlane(t *testing.T) host {
	h, token := newHost(t), rand.Text()
	h.write(t, "kubeconfig", fmt.Sprintf(kubeconfig, token))
	h.write(t, "tokens", token+",admin,1,system:masters\n")
	h.run(t, "openssl genrsa -out accounts.key 2048")
	h.start(t, "etcd", "etcd --data-dir etcd --unsafe-no-fsync --log-level error")
	h.start(t, "apiserver", `kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --bind-address 127.0.0.1 \
		--advertise-address 10.0.2.15 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 \
		--token-auth-file tokens --authorization-mode RBAC --service-account-issuer https://localhost \
		--service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
		--kubelet-preferred-address-types Hostname --disable-admission-plugins TaintNodesByCondition \
		--enable-priority-and-fairness=false --min-request-timeout 36000`)
	h.await(t, "kubectl get --raw /readyz")
	h.start(t, "controllers", `kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
		--use-service-account-credentials --root-ca-file certs/apiserver.crt \
		--controllers statefulset,disruption,endpointslice,serviceaccount,root-ca-cert-publisher,persistentvolume-binder,pvc-protection,garbagecollector`)
	h.run(t, "kubectl create namespace kafka; kubectl label namespace kafka pod-security.kubernetes.io/enforce=restricted")
	h.await(t, "kubectl get serviceaccount default")
	return h
}

// addNode boots a guest with a kubelet, ten volumes and the images of both releases.
func addNode(t *testing.T, h host) *guest {
	g := newGuest(t, h, `cp "$OLD"/*_image_amd64.tar "$NEW"/*_image_amd64.tar .
		cp ../kubeconfig "$TOOLS/kubernetes/bin/kubelet" "$REPO/integration/test/packaging/testdata/node.sh" .
		tar -xzf "$NEW"/*_linux_amd64.tar.gz --strip-components=1`)
	// SSH carries the API to the kubelet and to its Service address, and the kubelet's port back.
	g.run(t, "ip address add 10.96.0.1/32 dev lo")
	h.run(t, "ssh -F ssh_config -O forward -R 6443:127.0.0.1:6443 -R 10.96.0.1:443:127.0.0.1:6443 -L 10250:127.0.0.1:10250 guest")
	g.run(t, "bash /mnt/node.sh")
	h.start(t, "scheduler", "kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0")
	var volumes strings.Builder
	for i := range 10 {
		fmt.Fprintf(&volumes, localVolume, i)
	}
	h.write(t, "volumes.yaml", volumes.String())
	h.run(t, "kubectl create -f volumes.yaml")
	publishPodNames(t, g)
	h.await(t, "kubectl wait node/localhost --for condition=Ready")
	return g
}

// publishPodNames keeps the guest's DNS records equal to the endpoints of the headless Service.
func publishPodNames(t *testing.T, g *guest) {
	const name = "{{.hostname}}.barnabas-nodes.kafka.svc"
	watch := g.host.shell(context.Background(), `exec kubectl get endpointslices --watch -l kubernetes.io/service-name=barnabas-nodes -o go-template=`+
		`'{{range .endpoints}}{{if .conditions.ready}}{{index .addresses 0}} `+name+`.cluster.local `+name+`\n{{end}}{{end}}{{"\n"}}'`)
	publish := g.shell(context.Background(), `cd /run/pod-hosts; while read -r records; do printf %b "$records" >.next; mv .next all; done`)
	reader, writer, err := os.Pipe()
	must(t, err)
	defer reader.Close()
	defer writer.Close()
	watch.Stdout, publish.Stdin = writer, reader
	testtool.Start(t, "endpoints", watch)
	testtool.Start(t, "dns", publish)
}

// uninstallAfter removes the release and its data when the test ends.
func uninstallAfter(t *testing.T, h host) {
	t.Cleanup(func() {
		h.run(t, "helm uninstall barnabas --ignore-not-found; kubectl delete pods,pvc,secrets,events --all")
	})
	h.onFailure(t, "kubectl get pods,pvc; kubectl events | tail -n 20; kubectl logs --prefix --all-containers --tail 20 -l app.kubernetes.io/name=barnabas")
}
