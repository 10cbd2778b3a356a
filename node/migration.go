package node

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/migrate"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// awaitLogInterval is the time between log entries while the first start waits for the same brokers.
const awaitLogInterval = 30 * time.Second

// firstStart forms the cluster if this node has just been adopted from Kafka.
func (n *node) firstStart(ctx context.Context, manager *systemd) error {
	if n.migration == nil {
		return nil
	}
	port, err := endpointOf(n.advertised(), "")
	if err != nil {
		return err
	}
	self := state.Broker{ID: n.cfg.NodeID, Directory: n.dir.Directory, Rack: n.cfg.Rack, Cluster: state.Endpoint{Host: port.Host, Port: port.Port}}
	for _, l := range n.cfg.Advertised {
		self.Endpoints = append(self.Endpoints, state.Endpoint{Listener: l.Name, Host: l.Host, Port: int32(l.Port), Protocol: l.Protocol})
	}
	log := n.log.With("component", "migration")
	defer n.joinProblem.note("")
	report := migrate.Throttle(awaitLogInterval, func(reason string) {
		log.Warn("the adopted cluster cannot start yet", "reason", reason)
		manager.notify("STATUS=" + reason)
		if err := n.renewFirstCertificate(); err != nil {
			log.Warn("failed to renew the cluster certificate", "error", err)
		}
	})
	return n.migration.FirstStart(ctx, self, func(reason string) {
		n.joinProblem.note(reason)
		report(reason)
	}, log)
}

func (n *node) renewFirstCertificate() error {
	current := n.cluster.Keys()
	if current == nil {
		return nil
	}
	renewed, err := n.renewBootstrapKeys(current)
	if err == nil && renewed != current {
		n.cluster.SetKeys(renewed)
	}
	return err
}

// watchOldFiles measures Kafka's files for `cluster doctor`.
func (n *node) watchOldFiles(ctx context.Context) error {
	if n.migration != nil && n.await(ctx, n.registered) == nil {
		n.migration.WatchOldFiles(ctx, n.oldFiles.note)
	}
	return nil
}
