//go:build compat

package packaging

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

const chartSecret = "0123456789abcdefghijklmnopqrstuv"

// brokerKeys returns the configuration that the chart renders for one pod.
func brokerKeys(t *testing.T, values string, ordinal int) map[string]string {
	text, err := base64.StdEncoding.DecodeString(renderChart(t, values)["barnabas-config"].Data[fmt.Sprintf("barnabas-%d.properties", ordinal)])
	must(t, err)
	keys := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			keys[key] = value
		}
	}
	return keys
}

func TestChartBrokerKeys(t *testing.T) {
	const published = "hosts: [k8s.example], firstZooKeeperPort: 31181"
	for _, c := range []struct{ values, key, want string }{
		{"external: {" + published + ", protocol: SASL_SSL}", "zookeeper.set.acl", "true"},
		{"external: {" + published + ", protocol: SASL_PLAINTEXT}", "zookeeper.set.acl", "true"},
		{"external: {" + published + ", protocol: SSL}", "zookeeper.set.acl", "true"},
		{"external: {" + published + "}\nconfig: {listeners: 'SASL_PLAINTEXT://:9092'}", "zookeeper.set.acl", "true"},
		{"external: {" + published + "}", "zookeeper.set.acl", ""},
		{"external: {" + published + ", protocol: SASL_SSL}", "barnabas.console.anonymous", "true"},
		{"config: {listeners: 'SASL_PLAINTEXT://:9092'}", "barnabas.console.anonymous", ""},
		{"config: {barnabas.console.anonymous: false}", "barnabas.console.anonymous", "false"},
		{"external: {" + published + ", protocol: SSL}\nconfig: {zookeeper: {set.acl: false}}", "zookeeper.set.acl", "false"},
		{"initialUser: {existingSecret: first-user}", "barnabas.initial.user", "admin"},
		{"founded: true", "barnabas.allow.different.settings", "true"},
		{"founded: true\nperBroker: {0: {log.retention.ms: -1}}", "barnabas.allow.different.settings", ""},
		{"maintenance: [0, 1]", "barnabas.maintenance", "true"},
		{"maintenance: [0, 2]", "barnabas.maintenance", ""},
		{"perBroker: {1: {broker.rack: b}, 2: {broker.rack: c}}\nconfig: {broker.rack: a}", "broker.rack", "b"},
		{"rack: {enabled: true}\nconfig: {config.providers: env}", "config.providers", "env,rack"},
		{"replicas: '4'\nconfig: null\nexternal: null\nresources: null\nimage: {tag: 7}\nglobal: {a: b}", "node.id", "1"},
	} {
		if got := brokerKeys(t, c.values, 1)[c.key]; got != c.want {
			t.Errorf("%s\ngives broker 1 %s=%s, want %q", c.values, c.key, got, c.want)
		}
	}
}

func TestChartRejectsBadValues(t *testing.T) {
	for values, reason := range map[string]string{
		"rack: {enable: true}":                            "enable",
		"podMonitor: {existingSecret: a}":                 "podMonitor.enabled",
		"replicas: 2":                                     "replicas",
		"founded: 'false'":                                "founded",
		"storage: {size: 20GB}":                           "size",
		"external: {protocol: TLS}":                       "protocol",
		"maintenance: [3]":                                "0 to 2",
		"perBroker: {first: {a: b}}":                      "0 to 2",
		"secret: short":                                   "too short",
		"secret: a\nexistingSecret: b":                    "not both",
		"initialUser: {name: alice}":                      "initialUser.existingSecret",
		"serviceAccount: {annotations: {a: b}}":           "serviceAccount.create",
		"rack: {enabled: true}\nconfig: {broker.rack: a}": "remove that key",
	} {
		if _, err := helmTemplate(t, values); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: got %v, want an error with %q", values, err, reason)
		}
	}
}

func TestChartRendersTheSameTwice(t *testing.T) {
	for _, values := range []string{"secret: " + chartSecret, string(repositoryFile(t, "integration/test/packaging/testdata/pod-values.yaml"))} {
		first, err := helmTemplate(t, values)
		must(t, err)
		if second, _ := helmTemplate(t, values); first != second {
			t.Errorf("two renderings differ with\n%s", values)
		}
	}
}

func TestChartKeepsClusterIDWithExistingSecret(t *testing.T) {
	keys := brokerKeys(t, "existingSecret: identity", 0)
	if _, err := config.Parse(keys, "pod"); err == nil {
		t.Error("the configuration is valid without the secret")
	}
	keys["barnabas.cluster.secret"] = chartSecret
	c, err := config.Parse(keys, "pod")
	must(t, err)
	if want := brokerKeys(t, "secret: "+chartSecret, 0)["barnabas.cluster.id"]; c.ClusterID != want {
		t.Errorf("the cluster ID is %s, want %s", c.ClusterID, want)
	}
}

func TestChartPodValues(t *testing.T) {
	text, err := helmTemplate(t, string(repositoryFile(t, "integration/test/packaging/testdata/pod-values.yaml")))
	must(t, err)
	text = strings.Join(strings.Fields(text), " ")
	for _, want := range []string{
		"nodeSelector: pool: brokers", "tolerations: - key: dedicated", "affinity: podAntiAffinity:", "priorityClassName: system-cluster-critical",
		"topologyKey: topology.kubernetes.io/zone whenUnsatisfiable: DoNotSchedule", "serviceAccountName: brokers", "annotations: role: backups",
		"owner: data", `prometheus.io/scrape: "false"`, "name: barnabas team: data", "annotations: scope: internal", "imagePullPolicy: Never",
		"runAsGroup: 0 runAsNonRoot: true", "readOnlyRootFilesystem: false", "secretKeyRef: name: identity", "secretName: first-user",
		"name: BARNABAS_LOG_FORMAT", "mountPath: /tmp name: scratch", "emptyDir: {} name: scratch",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the manifests lack %q", want)
		}
	}
	for _, unwanted := range []string{"runAsUser:", "fsGroup:", "barnabas-cluster"} {
		if strings.Contains(text, unwanted) {
			t.Errorf("the manifests contain %q", unwanted)
		}
	}
}

func TestChartGivesPrometheusCredentials(t *testing.T) {
	if _, rendered := renderChart(t, "podMonitor: null")["barnabas-metrics"]; rendered {
		t.Error("the chart needs the Prometheus Operator by default")
	}
	text, err := helmTemplate(t, "podMonitor: {enabled: true, existingSecret: scraper, tlsConfig: {serverName: k8s.example}, labels: {release: prom}}")
	must(t, err)
	text = strings.Join(strings.Fields(text), " ")
	for _, want := range []string{
		"kind: PodMonitor", "release: prom", "port: admin path: /metrics", "scheme: https tlsConfig: serverName: k8s.example",
		`basicAuth: username: name: "scraper" key: username password: name: "scraper" key: password`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the manifests lack %q", want)
		}
	}
	if strings.Contains(text, "jobLabel:") {
		t.Error("releases of the same name in two namespaces share a job, so that one hides the other's outage")
	}
	if strings.Contains(text, "have no effect") {
		t.Error("the chart reports podMonitor as unknown")
	}
}

// Version 0.3.0 accepted stray values, so they must not block an upgrade.
func TestChartWarnsOfUnknownValues(t *testing.T) {
	text, err := helmTemplate(t, "replica: 5\nimage: {tags: x}")
	must(t, err)
	if want := `have no effect: "image.tags, replica"`; !strings.Contains(text, want) {
		t.Errorf("the manifests lack %q", want)
	}
}
