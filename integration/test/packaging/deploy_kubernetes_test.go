//go:build deploy

package packaging

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"testing"
	"time"
)

const (
	pod0    = "barnabas-0.barnabas-nodes.kafka.svc"
	inPod0  = "kubectl exec -i barnabas-0 -- barnabas "
	inPod1  = "kubectl exec -i barnabas-1 -- barnabas "
	rollout = "kubectl rollout status statefulset barnabas"
)

// TestKubernetes follows the Kubernetes guide with real pods.
func TestKubernetes(t *testing.T) {
	h := newControlPlane(t)
	g := addNode(t, h)
	t.Run("Lifecycle", func(t *testing.T) {
		uninstallAfter(t, h)
		h.run(t, helmInstallPrevious+"; "+rollout)
		h.run(t, inPod0+"topic create orders -p 6")
		records := updateUnderLoad(t, h, g)
		replaceLostVolume(t, h)
		useMaintenanceMode(t, h)
		g.prints(t, fmt.Sprintf("timeout 60 kcat -b %s -C -t orders -e -q | sort -n | diff - <(seq %d)", pod0, records), "")
	})
	t.Run("Secured", func(t *testing.T) {
		uninstallAfter(t, h)
		testSecuredInstall(t, h, g)
	})
}

// updateUnderLoad upgrades the previous release and then changes its values. It returns how many
// consecutive numbers were produced meanwhile.
func updateUnderLoad(t *testing.T, h host, g *guest) int {
	// read pauses without starting a process, and succeeds when the test writes to the pipe.
	g.run(t, "mkfifo stop")
	producer := g.start(t, "producer", `/mnt/barnabas produce -b `+pod0+`:9092 -t orders -k number -o json >report \
		< <(until read -t 0.25; do echo $((++n)); done <>stop)`)
	g.await(t, "timeout 10 kcat -b "+pod0+" -C -t orders -c 1")
	h.run(t, helmUpgrade+"--set founded=true; "+rollout)
	h.run(t, helmUpgrade+"--set rack.enabled=true,existingSecret=barnabas-cluster,updates.admissionPolicy=true; "+rollout)
	g.run(t, "echo >stop")
	must(t, producer.WaitFor(stepTimeout))
	var report struct {
		Read, Acked         int
		LongestStallSeconds float64
	}
	must(t, json.Unmarshal([]byte(g.run(t, "cat report")), &report))
	t.Logf("producer: %+v", report)
	if report.Acked == 0 || report.Acked != report.Read || report.LongestStallSeconds > 10 {
		t.Error("want every record acknowledged, each within 10 s of the guest's clock")
	}
	h.mentions(t, inPod0+"zk get /brokers/ids/2", `"rack":"zone-a"`)
	return report.Acked
}

func replaceLostVolume(t *testing.T, h host) {
	const volume = "kubectl get pvc data-barnabas-1 -o 'jsonpath={.spec.volumeName}'"
	lost := h.run(t, volume)
	h.run(t, "kubectl delete pvc data-barnabas-1 --wait=false; kubectl delete pod barnabas-1")
	h.await(t, "kubectl wait pod/barnabas-1 --for condition=Ready")
	if h.run(t, volume) == lost {
		t.Errorf("the pod still has %s", lost)
	}
	h.run(t, inPod0+"topic elect --all")
}

func useMaintenanceMode(t *testing.T, h host) {
	h.run(t, inPod0+"cluster backup - >metadata.backup")
	h.run(t, helmUpgrade+"--set 'maintenance={1}'; kubectl delete pod barnabas-1")
	h.await(t, "kubectl logs barnabas-1 | grep -i maintenance")
	h.mentions(t, inPod1+"cluster recover /var/lib/barnabas --from - <metadata.backup 2>&1", "--yes")
	h.fails(t, helmUpgrade+"--set config.num.partitions=3", "barnabas-1 is not ready")
	h.fails(t, `echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "barnabas-2"}}' |
		kubectl create --raw /api/v1/namespaces/kafka/pods/barnabas-2/eviction -f -`, "disruption budget")
	h.run(t, helmUpgrade+"--set-json 'maintenance=[]'; kubectl delete pod barnabas-1")
	h.await(t, "kubectl wait pod/barnabas-1 --for condition=Ready")
}

func testSecuredInstall(t *testing.T, h host, g *guest) {
	const password = "example-password"
	h.write(t, "secure.yaml", guideExample(t, "docs/guide/kubernetes.md", "Security"))
	issueCertificate(t, h)
	h.run(t, "kubectl create secret generic barnabas-admin --from-literal password="+password)
	h.run(t, "kubectl create secret generic barnabas-identity --from-literal secret=$(openssl rand -hex 16)")
	h.run(t, helmInstall+`--values secure.yaml --set 'existingSecret=barnabas-identity,external.firstZooKeeperPort=31181,external.hosts={localhost}' \
		--set podSecurityContext.runAsUser=1000680000,podSecurityContext.runAsGroup=0,podSecurityContext.fsGroup=1000680000; `+rollout)
	g.prints(t, "ps -C barnabas -o uid= | uniq", "1000680000")
	h.run(t, inPod0+"topic create payments")
	h.prints(t, inPod0+"cluster doctor | sed '/^NOTE .*without a PLAINTEXT endpoint/d'", "") // the only expected finding
	g.fails(t, "/mnt/barnabas zk get /config/users/admin --zookeeper "+pod0+":2181", "not auth")

	// Without kube-proxy, the client connects to the target port of the external Service.
	const listTopics = "kcat -L -b " + pod0 + ":19092 -X security.protocol=SASL_SSL -X ssl.ca.location=tls.crt " +
		"-X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X sasl.password="
	g.mentions(t, listTopics+password, "payments")
	g.fails(t, listTopics+"mistyped", "uthentication")

	issueCertificate(t, h)
	h.run(t, "kubectl annotate pod barnabas-0 renewed=true") // the kubelet then updates the volume without its usual delay
	g.await(t, listTopics+password)
}

// issueCertificate stores a new self-signed certificate in the Secret barnabas-tls, and in the
// guest's tls.crt. It is backdated, because the guest's clock falls behind.
func issueCertificate(t *testing.T, h host) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: pod0}, DNSNames: []string{pod0, "localhost"},
		NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(1, 0, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	h.write(t, "tls.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})))
	h.write(t, "tls.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
	h.run(t, `kubectl create secret tls barnabas-tls --cert tls.crt --key tls.key --dry-run=client -o yaml | kubectl apply -f -
		ssh -F ssh_config guest 'cat >tls.crt' <tls.crt`)
}
