package node

import (
	"context"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/internal/memory"
)

func (n *node) newKafka() (*broker.Server, error) {
	c := n.cfg
	self, _ := n.selfEpoch()
	return broker.New(broker.Config{
		ID: self, NumPartitions: c.Topics.Partitions, ReplicationFactor: c.Topics.Replication, MinISR: c.Topics.MinISR,
		NoAutoCreate: !c.Topics.AutoCreate, NoDelete: !c.Topics.Delete, RequestMaxBytes: c.Network.RequestMaxBytes, IdleTimeout: c.Network.MaxIdle, RefusalDelay: c.Network.RefusalDelay,
		SendBuffer: c.Network.SendBuffer, ReceiveBuffer: c.Network.ReceiveBuffer, SlowRequest: c.Network.SlowRequest, Logger: n.log.With("component", "broker"),
		Metrics: n.metrics, Left: n.clientLeft, Static: static(c), Keys: configKeys(c), OffsetsTopic: broker.OffsetsTopic{Off: !c.Groups.OffsetsTopic, Partitions: c.Groups.OffsetsTopicPartitions,
			Replication: c.Groups.OffsetsTopicReplication, SegmentBytes: c.Groups.OffsetsTopicSegmentBytes},
		MaxMetadataBytes: c.Topics.MaxMetadataBytes, TransactionMaxTimeout: c.Transactions.MaxTimeout, Authorizer: n.authorizer, Quotas: quotas(c.Quotas),
		Delegation:  broker.Delegation{Key: c.Delegation.Key, MaxLifetime: c.Delegation.MaxLifetime, Expiry: c.Delegation.Expiry},
		MemoryLimit: int64(memory.Resolve(c.MemoryLimit)),
		Secret:      func() []byte { return n.cluster.Keys().Secret() },
	}, broker.Deps{Views: n.raft, Proposer: clientProposer{n}, Partitions: broker.FromManager(n.parts), Groups: n.client, Loggers: n.logLevels, ProveLeading: func(ctx context.Context) error {
		_, err := n.raft.Prove(ctx)
		return err
	}, InTouch: n.reporter.AwaitLease, Quorum: n.describeQuorum, LogEnds: n.logEnds})
}
