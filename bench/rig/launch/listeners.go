package launch

import (
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The only user of the SASL listeners.
const (
	User     = "bench"
	Password = "password-of-bench"
)

// Listeners are the additional Kafka listeners of a cluster, one of each kind on every node. They let
// one warm JVM serve all kinds of clients.
type Listeners struct {
	TLS   []string
	Trust *tls.Config // for the clients of TLS
	SASL  []string    // PLAIN, without TLS
}

// addListeners fills in c.Listeners, and returns the settings that all nodes need for them.
func (c *Cluster) addListeners() Settings {
	first := testtool.FreePorts(c.scope, 2*Nodes)
	for i := range Nodes {
		c.Listeners.TLS = append(c.Listeners.TLS, fmt.Sprint("127.0.0.1:", first+i))
		c.Listeners.SASL = append(c.Listeners.SASL, fmt.Sprint("127.0.0.1:", first+Nodes+i))
	}
	settings := Settings{
		"sasl.enabled.mechanisms": "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": fmt.Sprintf(
			"org.apache.kafka.common.security.plain.PlainLoginModule required user_%s=%q;", User, Password),
	}
	stores, trust := c.certify()
	maps.Copy(settings, stores)
	c.Listeners.Trust = trust
	return settings
}

// of returns the listeners of node i in the syntax of the settings.
func (l Listeners) of(i int) string { return "SSL://" + l.TLS[i] + ",SASL_PLAINTEXT://" + l.SASL[i] }

// listenerKeys are the settings that list a node's listeners.
var listenerKeys = []string{"listeners", "advertised.listeners"}

// listenOnKafka adds the listeners to the files of Kafka nodes, which Node.Configure cannot change.
func (c *Cluster) listenOnKafka(nodes []*harness.Node) {
	for i, n := range nodes {
		file, err := os.ReadFile(n.Config)
		if err != nil {
			c.scope.Fatal(err)
		}
		text := string(file)
		for _, key := range listenerKeys {
			text = strings.Replace(text, "\n"+key+"=", "\n"+key+"="+c.Listeners.of(i)+",", 1)
		}
		err = os.WriteFile(n.Config, []byte(text), 0o644)
		if err != nil {
			c.scope.Fatal(err)
		}
	}
}

// OverTLS returns the same cluster as the clients of Listeners.TLS see it. Only the original may be stopped or closed.
func (c *Cluster) OverTLS() *Cluster {
	view := *c
	view.Brokers, view.TLS = c.Listeners.TLS, c.Listeners.Trust
	return &view
}
