//go:build compat

package packaging

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const chartValues = `
config:
  listeners: ["PLAINTEXT://:9092"]
  zookeeper.chroots: [/one, /two]
  super.users: ["User:a", "User:b"]
  log: {retention: {bytes: 10000000000}}
  barnabas.console.hosts: [console.example]
external:
  hosts: [k8s.example]
  firstZooKeeperPort: 31181
`

// manifest holds the fields of a Secret or Service that the test needs.
type manifest struct {
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Selector map[string]any
		Ports    []struct {
			NodePort   string `yaml:"nodePort"`
			TargetPort string `yaml:"targetPort"`
		}
	}
}

// helmTemplate returns the manifests for these values, or Helm's error message.
func helmTemplate(t *testing.T, values string) (string, error) {
	helm, err := exec.LookPath("helm")
	if err != nil {
		helm = filepath.Join(testtool.Dir(t), "bin", "helm") // from tools/fetch.sh helm
	}
	var stderr strings.Builder
	cmd := exec.Command(helm, "template", "barnabas", "./tools/dist/chart", "--namespace", "kafka", "--values", "-")
	cmd.Dir, cmd.Stdin, cmd.Stderr = testtool.Root(t), strings.NewReader(values), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, stderr.String())
	}
	return string(out), err
}

func renderChart(t *testing.T, values string) map[string]manifest {
	text, err := helmTemplate(t, values)
	must(t, err)
	documents := yaml.NewDecoder(strings.NewReader(text))
	byName := map[string]manifest{}
	for {
		var m manifest
		err := documents.Decode(&m)
		if err == io.EOF {
			return byName
		}
		must(t, err)
		byName[m.Metadata.Name] = m
	}
}

// TestChart starts brokers with the rendered configuration, and routes addresses as the rendered Services would.
func TestChart(t *testing.T) {
	manifests, pods, net := renderChart(t, chartValues), map[string]*container{}, network{}
	for i := range 3 {
		name := fmt.Sprint("barnabas-", i)
		pods[name] = newContainer(t, harness.Binary(t, false))
		net.add(name+".barnabas-nodes.kafka.svc", pods[name])
	}
	for _, m := range manifests {
		if pod, ok := m.Spec.Selector["statefulset.kubernetes.io/pod-name"].(string); ok {
			for _, p := range m.Spec.Ports {
				net["k8s.example:"+p.NodePort] = pods[pod].addr[p.TargetPort]
			}
		}
	}
	for name, c := range pods {
		properties, err := base64.StdEncoding.DecodeString(manifests["barnabas-config"].Data[name+".properties"])
		must(t, err)
		for _, line := range []string{"zookeeper.chroots=/one,/two", "super.users=User:a;User:b", "log.retention.bytes=10000000000"} {
			if !strings.Contains(string(properties), "\n"+line+"\n") {
				t.Errorf("no line %s in%s", line, properties)
			}
		}
		file := filepath.Join(t.TempDir(), "server.properties")
		must(t, os.WriteFile(file, []byte(strings.ReplaceAll(net.translate(c, string(properties)), imageVolume, c.volume)), 0o600))
		c.env = append(c.env, "KAFKA_LISTENERS=", "BARNABAS_BOOTSTRAP_SERVER="+net["k8s.example:31092"])
		c.start("server", "--config", file)
	}
	for _, c := range pods {
		c.awaitHealthy()
	}
	c := pods["barnabas-0"]
	c.roundTrip()
	c.expect(pods["barnabas-2"].addr["19092"], "cluster", "status")
	_, port, _ := strings.Cut(pods["barnabas-1"].addr["19092"], ":")
	c.expect(`"port":`+port, "zk", "get", "/brokers/ids/1", "--zookeeper", net["k8s.example:31181"]+"/two")
	for _, host := range []string{"barnabas.kafka.svc:8080", "barnabas.kafka.svc.cluster.local:8080", "localhost:8080", "console.example"} {
		if status := c.browse(host); status != http.StatusOK {
			t.Errorf("the console returns %d at %s", status, host)
		}
	}
}
