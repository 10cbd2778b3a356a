package configload

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/server/node"
)

// With --init, a new node creates a cluster by itself, without `barnabas cluster init`. This file decides whether
// that is safe, since each node of an intended cluster would otherwise create its own. It examines both the validated
// config.Config and the rawConfig, which still has Kafka's keys, such as zookeeper.connect, as they were written.

// namesCluster reports whether the configuration specifies the cluster that this node belongs to.
func (rc *rawConfig) namesCluster() bool {
	return rc.get("barnabas.join")+rc.get("barnabas.voters")+rc.get("barnabas.token") != ""
}

// PrepareInit applies --init. It rewrites c from a KRaft quorum setting, if one applies (quorum.go), and reports
// whether this node may initialize a cluster alone. The node later checks its own data directory and the network.
func (s Sources) PrepareInit(c *config.Config, log *slog.Logger) (bool, error) {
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
	rc, err := s.gather()
	if err != nil {
		return false, err
	}
	if rc.migratedFromKafka {
		return false, nil
	}
	// founder is false if a KRaft quorum setting does not make this node its only controller (quorum.go).
	founder := true
	if key := rc.quorumKey(); key != "" && !rc.overridesQuorum() {
		if founder, err = rc.applyQuorum(c, s.Environ); err != nil {
			return false, err
		}
		if len(c.Voters)+len(c.Join) > 0 {
			log.Info("--init: "+key+" specifies the cluster", "voter", len(c.Voters) > 0, "address", c.ClusterAdvertise)
			return false, nil
		}
	}
	if rc.namesCluster() {
		log.Info("--init does not apply: barnabas.join, barnabas.token or barnabas.voters specifies the cluster")
		return false, nil
	}
	reason := rc.initObstacle(*c, founder, s.Environ)
	if reason != "" {
		log.Warn("--init does not apply", "reason", reason)
	} else if rc.get("zookeeper.connect") != "" && rc.quorumKey() == "" && !exists {
		log.Warn("--init: assuming that this is the only broker, because brokers do not find each other through zookeeper.connect; "+
			"ZooKeeper clients must connect to this node instead", "for several brokers", listBrokers)
	}
	return reason == "", nil
}

const listBrokers = "set controller.quorum.voters=ID@host:7946,... on all of them before their first start"

// looksLikeOnlyBroker reports whether a ZooKeeper-based configuration is that of a single
// container. It accepts one explicit ID, so that at most one of several numbered brokers passes.
func (rc *rawConfig) looksLikeOnlyBroker(c config.Config, environ []string) bool {
	for _, key := range []string{
		"default.replication.factor",
		"offsets.topic.replication.factor",
		"transaction.state.log.replication.factor",
		setting.MinInSyncReplicas.Broker,
	} {
		if cmp.Or(rc.get(key), "1") != "1" {
			return false
		}
	}
	inContainer := getenv(environ, kafkaPrefix+"ZOOKEEPER_CONNECT")+getenv(environ, bitnamiPrefix+"ZOOKEEPER_CONNECT") != ""
	return inContainer && len(rc.items("zookeeper.connect")) == 1 && (c.NodeID == 1 || c.NodeID == id.NoBroker)
}

// initObstacle returns why initializing a cluster needs an operator's decision, or "".
func (rc *rawConfig) initObstacle(c config.Config, founder bool, environ []string) string {
	const manually = "run `barnabas cluster init` on the first and set barnabas.join on the others"
	usableWithoutUsers := func(l config.Listener) bool {
		return l.SASL == nil || len(l.SASL.Passwords) > 0 || l.SASL.Tokens != nil || l.SASL.Kerberos != nil
	}
	switch {
	case c.Replace:
		return "barnabas.replace is set: also set barnabas.join"
	case !founder:
		return rc.quorumKey() + " lists other nodes, but this data directory was not created from it: " +
			"if the cluster is new, start all nodes with empty directories, or " + manually
	case rc.quorumKey() == "" && rc.get("zookeeper.connect") != "" && !rc.looksLikeOnlyBroker(c, environ):
		return "zookeeper.connect is set, so there may be other brokers: " +
			"remove it for a single broker; for several, " + listBrokers + ", or " + manually
	case c.InitialUser == "" && !slices.ContainsFunc(c.Listeners, usableWithoutUsers):
		return "all listeners require a SCRAM user: " +
			"initialize a new cluster with `barnabas cluster init --user NAME`, or set barnabas.initial.user"
	}
	return ""
}
