package node

import (
	"context"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/membership"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// n.migration is set on a node that was adopted from Kafka. `migrate switch` replaces the running Kafka with
// this node, and until `migrate finish` a rollback can return to Kafka.

// awaitLogInterval is the time between log entries while the first start waits for the same brokers.
const awaitLogInterval = 30 * time.Second

// firstStart forms the cluster if this node has just been adopted from Kafka. On every adopted node, it also makes
// the client ports wait for awaitSwitch.
func (n *node) firstStart(ctx context.Context, systemd *lifecycle.Systemd) error {
	if n.migration == nil {
		return nil
	}
	port, err := membership.ParseEndpoint(n.peers.Advertised(), "")
	if err != nil {
		return err
	}
	self := state.Broker{
		ID:        n.cfg.NodeID,
		Directory: n.dir.Directory,
		Rack:      n.cfg.Rack,
		Cluster:   state.Endpoint{Host: port.Host, Port: port.Port},
	}
	for _, l := range n.cfg.Advertised {
		self.Endpoints = append(self.Endpoints, state.Endpoint{Listener: l.Name, Host: l.Host, Port: int32(l.Port), Protocol: l.Protocol})
	}
	log := n.log.With("component", "migration")
	defer n.life.JoinProblem.Set("")
	report := migrate.Throttle(awaitLogInterval, func(reason string) {
		log.Warn("the migrated cluster cannot start yet", "reason", reason)
		systemd.Notify("STATUS=" + reason)
		if err := n.certs.RenewBootstrapCertificate(); err != nil {
			log.Warn("failed to renew the cluster certificate", "error", err)
		}
	})
	n.ports.AwaitListeners = n.awaitSwitch
	if n.life.Blank {
		go n.electAtOnce(ctx)
	}
	return n.migration.FirstStart(ctx, self, func(reason string) {
		n.life.JoinProblem.Set(reason)
		report(reason)
	}, log)
}

// electAtOnce spares the clients an election timeout: the first term of an adopted cluster has no
// leader to wait for.
func (n *node) electAtOnce(ctx context.Context) {
	if n.life.Await(ctx, n.life.Started) == nil {
		// This starts an election unless a leader is known. The argument is a placeholder that names no node.
		n.raft.EarlyElection.LeaderIsDead("ZooKeeper")
	}
}

// awaitSwitch keeps the client ports closed until `migrate switch` has committed, if it started this node.
func (n *node) awaitSwitch(ctx context.Context) ([]net.Listener, error) {
	return n.migration.AwaitSwitch(ctx, func() bool { return fullyReplicated(n.raft.View()) })
}

// fullyReplicated reports whether every partition has a leader and all its replicas in sync.
func fullyReplicated(v *state.View) bool {
	ok := true
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			ok = p.Leader != id.NoBroker && len(p.ISR) == len(p.Replicas)
			return ok
		})
		return ok
	})
	return ok
}

// sessionsAwaitingPorts returns the imported sessions until this node opens its client ports. They count
// as active, because their clients cannot reconnect yet.
func (n *node) sessionsAwaitingPorts() (sessions []id.SessionID) {
	select {
	case <-n.life.Served:
		return nil
	default:
	}
	for s := range n.raft.View().Sessions {
		if s.AwaitsClient() {
			sessions = append(sessions, s.ID)
		}
	}
	return sessions
}

// derivesSessionPasswords reports whether new ZooKeeper sessions must be able to survive a rollback.
func (n *node) derivesSessionPasswords() bool {
	return n.cfg.ZooKeeperPredictablePasswords && n.migration != nil && n.migration.RollbackKeepsSessions()
}

// watchOldFiles measures Kafka's files for `cluster doctor`.
func (n *node) watchOldFiles(ctx context.Context) error {
	if n.migration != nil && n.life.Await(ctx, n.life.Served) == nil {
		n.migration.WatchOldFiles(ctx, n.pages.OldFiles.Set)
	}
	return nil
}

// replacePublishedLimits gives Kafka's retention.bytes back to the topics that an earlier version has migrated.
// That version stored (published) a limit that it had scaled up for the larger message format.
func (n *node) replacePublishedLimits(ctx context.Context) error {
	if n.migration != nil && n.life.Await(ctx, n.life.Served) == nil {
		md := migrate.Metadata{View: n.raft.View, Propose: n.proposer.Propose, TopicDefaults: topicDefaults(n.cfg), FileLimits: n.drift.SizeLimits}
		n.migration.ReplacePublishedLimits(ctx, md, n.log.With("component", "migration"))
	}
	return nil
}
