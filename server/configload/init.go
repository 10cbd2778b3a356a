package configload

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/server/node"
)

// containerID matches the host name that Docker and Podman generate. It does not resolve on the
// container's host.
var containerID = lazyregexp.New(`^[0-9a-f]{12}$`)

// defaultHost returns the host that is advertised when none is configured.
func (g *gathered) defaultHost(hostname string, upgraded bool) string {
	if g.adopted {
		return cmp.Or(g.site.Hostname(), hostname)
	}
	// Kafka's images advertise the generated name, which the other services of a Compose file resolve.
	forKafka := !g.dir.Before03 && g.quorumKey()+g.get("zookeeper.connect") != ""
	// A lone container is reached through a published port, and its generated name resolves only inside.
	if g.init && !upgraded && !forKafka && !g.namesCluster() && containerID.MatchString(hostname) {
		return "localhost"
	}
	return hostname
}

// namesCluster reports whether the configuration specifies the cluster that this node belongs to.
func (g *gathered) namesCluster() bool {
	return g.get("barnabas.join")+g.get("barnabas.voters")+g.get("barnabas.token") != ""
}

// MayInit decides whether this node may initialize a cluster alone, and applies a KRaft quorum
// setting to c. The node checks its own data directory and the network.
func (s Sources) MayInit(c *config.Config, log *slog.Logger) (bool, error) {
	if !s.Init {
		return false, nil
	}
	exists, _ := node.InspectDataDir(c.DataDirs[0])
	// An empty log.dirs with a node's data in a likely place suggests a wrong path, and --init would then
	// create a second cluster.
	for _, other := range []string{s.DefaultLogDir, filepath.Dir(c.DataDirs[0])} {
		if used, _ := node.InspectDataDir(other); used && other != "" && !exists {
			other, _ = filepath.Abs(other)
			return false, fmt.Errorf("--init: log.dirs is %s, which has no data, but %s has a node's data: "+
				"move the data, or set log.dirs=%[2]s",
				c.DataDirs[0], other)
		}
	}
	g, err := s.gather()
	if err != nil {
		return false, err
	}
	if g.adopted {
		return false, nil
	}
	// founder is false if a KRaft quorum setting does not make this node its only controller (quorum.go).
	founder := true
	if key := g.quorumKey(); key != "" && !g.overridesQuorum() {
		if founder, err = g.applyQuorum(c, s.Environ); err != nil {
			return false, err
		}
		if len(c.Voters)+len(c.Join) > 0 {
			log.Info("--init: "+key+" specifies the cluster", "voter", len(c.Voters) > 0, "address", c.ClusterAdvertise)
			return false, nil
		}
	}
	if g.namesCluster() {
		log.Info("--init does not apply: barnabas.join, barnabas.token or barnabas.voters specifies the cluster")
		return false, nil
	}
	reason := g.initObstacle(*c, founder, s.Environ)
	if reason != "" {
		log.Warn("--init does not apply", "reason", reason)
	} else if g.get("zookeeper.connect") != "" && g.quorumKey() == "" && !exists {
		log.Warn("--init: assuming that this is the only broker, because brokers do not find each other through zookeeper.connect; "+
			"ZooKeeper clients must connect to this node instead", "for several brokers", listBrokers)
	}
	return reason == "", nil
}

const listBrokers = "set controller.quorum.voters=ID@host:7946,... on all of them before their first start"

// looksLikeOnlyBroker reports whether a ZooKeeper-based configuration is that of a single
// container. It accepts one explicit ID, so that at most one of several numbered brokers passes.
func (g *gathered) looksLikeOnlyBroker(c config.Config, environ []string) bool {
	for _, key := range []string{
		"default.replication.factor",
		"offsets.topic.replication.factor",
		"transaction.state.log.replication.factor",
		setting.MinInSyncReplicas.Broker,
	} {
		if cmp.Or(g.get(key), "1") != "1" {
			return false
		}
	}
	inContainer := getenv(environ, kafkaPrefix+"ZOOKEEPER_CONNECT")+getenv(environ, bitnamiPrefix+"ZOOKEEPER_CONNECT") != ""
	return inContainer && len(g.items("zookeeper.connect")) == 1 && (c.NodeID == 1 || c.NodeID == id.NoBroker)
}

// initObstacle returns why initializing a cluster needs an operator's decision, or "".
func (g *gathered) initObstacle(c config.Config, founder bool, environ []string) string {
	const manually = "run `barnabas cluster init` on the first and set barnabas.join on the others"
	usableWithoutUsers := func(l config.Listener) bool {
		return l.SASL == nil || len(l.SASL.Passwords) > 0 || l.SASL.Tokens != nil || l.SASL.Kerberos != nil
	}
	switch {
	case c.Replace:
		return "barnabas.replace is set: also set barnabas.join"
	case !founder:
		return g.quorumKey() + " lists other nodes, but this data directory was not created from it: " +
			"if the cluster is new, start all nodes with empty directories, or " + manually
	case g.quorumKey() == "" && g.get("zookeeper.connect") != "" && !g.looksLikeOnlyBroker(c, environ):
		return "zookeeper.connect is set, so there may be other brokers: " +
			"remove it for a single broker; for several, " + listBrokers + ", or " + manually
	case c.InitialUser == "" && !slices.ContainsFunc(c.Listeners, usableWithoutUsers):
		return "all listeners require a SCRAM user: " +
			"initialize a new cluster with `barnabas cluster init --user NAME`, or set barnabas.initial.user"
	}
	return ""
}
