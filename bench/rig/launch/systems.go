package launch

import (
	"fmt"
	"maps"
	"path/filepath"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Settings are configuration keys for every node of a cluster. They override the launcher's.
type Settings = map[string]string

// Barnabas is a barnabas cluster. By default it syncs before acknowledging and uses TLS between nodes.
type Barnabas struct {
	Binary    string // empty for $BARNABAS_BIN or a build of this tree
	FirstPort int    // of 12 consecutive ports; 0 picks free ones
	TLS       bool   // for Kafka clients
	Settings  Settings
	LogDirs   []string // one for each node; nil for temporary ones
	Proxied   bool     // enables Cluster.SetRoundTrip

	MoreListeners bool // enables Cluster.Listeners; not with TLS
}

func (b Barnabas) start(c *Cluster) {
	h := harness.Prepare(c.scope, harness.Options{Nodes: Nodes, Binary: b.Binary, FirstPort: b.FirstPort, Proxied: b.Proxied})
	if b.Proxied {
		c.links = h.Links
		advertiseDirectly(h.Nodes)
	}
	if b.TLS {
		stores := c.secure()
		for _, n := range h.Nodes {
			n.Configure(stores)
			n.Configure(Settings{"listeners": "SSL://" + n.Kafka, "advertised.listeners": "SSL://" + n.Kafka})
		}
	}
	if b.MoreListeners {
		settings := c.addListeners()
		for i, n := range h.Nodes {
			n.Configure(settings)
			for _, key := range listenerKeys {
				n.Configure(Settings{key: n.Property(key) + "," + c.Listeners.of(i)})
			}
		}
	}
	for i, n := range h.Nodes {
		if b.LogDirs != nil {
			n.Configure(Settings{"log.dirs": b.LogDirs[i]})
		}
		n.Configure(b.Settings)
		c.Admin = append(c.Admin, n.Admin)
		c.ZooKeeper = append(c.ZooKeeper, n.ZooKeeper)
	}
	c.startNodes(h)
}

func (c *Cluster) startNodes(h *harness.Cluster) {
	c.nodes, c.Brokers = h.Nodes, h.Brokers()
	for _, n := range h.Nodes {
		n.Start()
		c.measured = append(c.measured, n)
	}
}

// kafkaDefaults returns Kafka's defaults for the settings that package reference changes for tests.
func kafkaDefaults() Settings {
	return Settings{
		"offsets.topic.num.partitions":         "50",
		"transaction.state.log.num.partitions": "50",
		"transaction.state.log.min.isr":        "2",
		"group.initial.rebalance.delay.ms":     "3000",
		"log.retention.hours":                  "168",
		"log.index.size.max.bytes":             "10485760",
		"log.cleaner.dedupe.buffer.size":       "134217728",
	}
}

// Kafka is Apache Kafka 4.4. Each node is both broker and controller.
type Kafka struct {
	TLS           bool // for clients and between nodes
	MoreListeners bool // enables Cluster.Listeners; not with TLS
	Settings      Settings
}

func (k Kafka) start(c *Cluster) {
	settings := kafkaDefaults()
	settings["share.coordinator.state.topic.num.partitions"] = "50"
	settings["share.coordinator.state.topic.min.isr"] = "2"
	settings["initial.broker.registration.timeout.ms"] = fmt.Sprint(startLimit.Milliseconds())
	if k.TLS {
		maps.Copy(settings, c.secure())
		// PLAINTEXT is only the name that package reference gives the listener.
		settings["listener.security.protocol.map"] = "PLAINTEXT:SSL,CONTROLLER:SSL"
		settings["inter.broker.listener.name"] = "PLAINTEXT"
	}
	if k.MoreListeners {
		maps.Copy(settings, c.addListeners())
		settings["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"
	}
	maps.Copy(settings, k.Settings)
	h := harness.Prepare(c.scope, harness.Options{Nodes: Nodes, Kafka44: true, Properties: settings})
	if k.MoreListeners {
		c.listenOnKafka(h.Nodes)
	}
	c.startNodes(h)
}

// OldKafka is Apache Kafka 1.1.1 with one server of ZooKeeper 3.9.5.
type OldKafka struct {
	Settings Settings // of the brokers
	LogDirs  []string // one for each broker; nil for temporary ones
	Proxied  bool     // enables Cluster.SetRoundTrip
}

func (k OldKafka) start(c *Cluster) {
	settings := kafkaDefaults()
	maps.Copy(settings, k.Settings)
	unused := k.LogDirs
	properties := func(*reference.Host) []string {
		if len(unused) > 0 {
			settings["log.dirs"], unused = unused[0], unused[1:]
		}
		return lines(settings)
	}
	r := ZooKeeper{Proxied: k.Proxied}.startEnsemble(c, reference.Layout{Release: "1.1.1", Brokers: Nodes, ZooKeepers: 1, Properties: properties})
	c.old = &oldBrokers{r}
	c.measured = c.old.start()
	c.Brokers = r.Bootstrap()
}

// oldBrokers starts and stops the brokers of an OldKafka. Its ZooKeeper keeps running.
type oldBrokers struct{ *reference.Cluster }

func (b *oldBrokers) start() (started []process) {
	b.StartKafka(b.Brokers...)
	for _, h := range b.Brokers {
		started = append(started, h.Kafka)
	}
	return started
}

func (b *oldBrokers) stop() { b.StopKafka(syscall.SIGTERM, b.Brokers...) }

// sessionExpiry is when ZooKeeper has removed the registration of a killed broker, which exits if it starts earlier.
// Package reference sets a session timeout of 40 s.
const sessionExpiry = 43 * time.Second

func (b *oldBrokers) kill() {
	b.StopKafka(syscall.SIGKILL, b.Brokers...)
	time.Sleep(sessionExpiry)
}

// ZooKeeper is an ensemble of Apache ZooKeeper.
type ZooKeeper struct {
	Jars     string // the directory with its jars; empty for 3.9.5
	Settings Settings
	Proxied  bool // enables Cluster.SetRoundTrip
}

func (z ZooKeeper) start(c *Cluster) {
	for _, h := range z.startEnsemble(c, reference.Layout{ZooKeepers: Nodes}).Ensemble {
		c.measured = append(c.measured, h.ZooKeeper)
	}
}

func (z ZooKeeper) startEnsemble(c *Cluster, l reference.Layout) *reference.Cluster {
	if z.Jars == "" {
		z.Jars = testtool.Need(c.scope, testtool.ZooKeeper395)
	}
	if jars, _ := filepath.Glob(filepath.Join(z.Jars, "zookeeper*.jar")); jars == nil {
		c.scope.Fatalf("%s has no ZooKeeper jar: run tools/fetch.sh %s", z.Jars, testtool.ZooKeeper395)
	}
	settings := Settings{"preAllocSize": "65536"} // the default, in KiB; extending the log more often slows its syncs
	maps.Copy(settings, z.Settings)
	l.ZooKeeperJars, l.ZooKeeperConfig = z.Jars, lines(settings)
	r := reference.NewCluster(c.scope, l)
	if z.Proxied {
		c.links = harness.ProxyPeers(c.scope, r)
	}
	r.StartZooKeeper()
	c.ZooKeeper = r.ZooKeeperAddrs()
	return r
}

func lines(settings Settings) (all []string) {
	for key, value := range settings {
		all = append(all, key+"="+value)
	}
	return all
}
