package config

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// scalars copies the remaining parsed values into c and checks them against each other.
func (p *parser) scalars(c *Config) {
	n := func(key string) int64 { return p.ints[key] }
	c.Topics = Topics{
		Partitions:       int32(n("num.partitions")),
		MaxPartitions:    int32(n("max.partitions")),
		MaxMetadataBytes: int(n(setting.MaxMetadataBytes.Name)),
		Replication:      int16(n("default.replication.factor")),
		MinISR:           int16(n(setting.MinInSyncReplicas.Broker)),
		AutoCreate:       n("auto.create.topics.enable") == 1,
		Delete:           n("delete.topic.enable") == 1,
		UncleanElection:  n(setting.UncleanLeaderElectionEnable.Broker) == 1,
		ReplicaLagMax:    time.Duration(n("replica.lag.time.max.ms")),
		ReadBelowMinISR:  n("strict.min.isr.enable") == 0,
	}
	if rf := c.Topics.Replication; rf > 0 && c.Topics.MinISR > rf {
		p.note(setting.MinInSyncReplicas.Broker,
			fmt.Sprintf("%d is above default.replication.factor %d: "+
				"topics with the default replication factor cannot have that many in-sync replicas",
				c.Topics.MinISR, rf))
	}
	c.Log = Log{
		SegmentBytes:       int(n(setting.SegmentBytes.Broker)),
		IndexIntervalBytes: int(n(setting.IndexIntervalBytes.Broker)),
		MessageMaxBytes:    int(n(setting.MaxMessageBytes.Broker)),
		RetentionBytes:     n(setting.RetentionBytes.Broker),
		FlushOnAck:         n("flush.on.ack") == 1,
		ReadNearby:         p.readNearby(),
		LogAppendTime:      p.given[setting.MessageTimestampType.Broker] == "LogAppendTime",
		RollAfter:          p.firstDuration(setting.SegmentMs),
		RetentionTime:      p.firstDuration(setting.RetentionMs),
		CleanupPolicy:      p.policy(),
		ScrubBytes:         n("barnabas.scrub.bytes.per.second"),
		Cleaner: Cleaner{
			Enable:         n("log.cleaner.enable") == 1,
			Threads:        int(n(setting.LogCleanerThreads.Name)),
			Every:          time.Duration(n(setting.LogCleanerBackoffMs.Name)),
			MemoryBytes:    n(setting.LogCleanerDedupeBufferSize.Name),
			BytesPerSecond: p.numbers[setting.LogCleanerIOMaxBytesPerSecond.Name],
			DirtyRatio:     p.numbers[setting.MinCleanableDirtyRatio.Broker],
			DeletesKept:    time.Duration(n(setting.DeleteRetentionMs.Broker)),
			MinLag:         time.Duration(n(setting.MinCompactionLagMs.Broker)),
			MaxLag:         time.Duration(n(setting.MaxCompactionLagMs.Broker)),
		},
		DeleteDelay:        time.Duration(n(setting.FileDeleteDelayMs.Broker)),
		RetentionCheck:     time.Duration(n("log.retention.check.interval.ms")),
		RollJitter:         p.firstDuration(setting.SegmentJitterMs),
		TimestampBeforeMax: time.Duration(n(setting.MessageTimestampBeforeMaxMs.Broker)),
		TimestampAfterMax:  time.Duration(n(setting.MessageTimestampAfterMaxMs.Broker)),
	}
	c.ZooKeeperWords = p.lists["4lw.commands.whitelist"]
	c.ZooKeeperQuotas = n("zookeeper.enforcequota") == 1
	c.ZooKeeperPredictablePasswords = n("zookeeper.predictable.passwords") == 1
	c.ZooKeeperExistsSkipsACL = n("zookeeper.exists.checks.acl") == 0
	c.ZooKeeperReadOnly = n("readonlymode.enabled") == 1
	c.ZooKeeperSkipACL, c.ZooKeeperSuperDigest = p.skipACL(), p.superDigest()
	c.ZooKeeperMaxBytes = int(n(setting.ZooKeeperMaxBytes.Name))
	c.Network = Network{
		SendBuffer:           int(n("socket.send.buffer.bytes")),
		ReceiveBuffer:        int(n("socket.receive.buffer.bytes")),
		RequestMaxBytes:      int(n("socket.request.max.bytes")),
		FetchMaxBytes:        int(n("fetch.max.bytes")),
		ReplicaFetchMaxBytes: int(n("replica.fetch.max.bytes")),
		MaxConnections:       int(n(setting.MaxConnections.Name)),
		MaxConnectionsPerIP:  int(n(setting.MaxConnectionsPerIP.Name)),
		PerIPOverrides:       p.perIP(),
		ListenerConnections:  p.listenerConnections(c.Listeners),
		MaxIdle:              time.Duration(n("connections.max.idle.ms")),
		RefusalDelay:         time.Duration(n("connection.failed.authentication.delay.ms")),
		ZooKeeperPerIP:       int(n(setting.ZooKeeperMaxClientCnxns.Name)),
		SlowRequest:          time.Duration(n("barnabas.slow.request.ms")),
	}
	window := func(keys string) time.Duration { // the newest of several samples is still being filled
		return time.Duration(max(1, n(keys+".num")-1)) * time.Duration(n(keys+".size.seconds")) * time.Second
	}
	c.Quotas = Quotas{
		Window: window("quota.window"), MutationWindow: window("controller.quota.window"),
		Producer: n("quota.producer.default"), Consumer: n("quota.consumer.default"),
	}
	if c.Network.MaxConnectionsPerIP == 0 && c.Network.PerIPOverrides == nil {
		p.fault(setting.MaxConnectionsPerIP.Name, "0 rejects every client: list the allowed hosts in max.connections.per.ip.overrides")
	}
	d := func(key string) time.Duration { return time.Duration(n(key)) }
	c.Failover = Failover{
		HeartbeatTimeout: d("cluster.heartbeat.timeout.ms"),
		ElectionTimeout:  d("cluster.election.timeout.ms"),
		SessionTimeout:   d("broker.session.timeout.ms"),
		DiskStallTimeout: d("disk.stall.timeout.ms"),
		WaitForLease:     n("cluster.failover.wait.for.lease") == 1,
		NoDemotion:       n(setting.SlowBrokerDemotionEnable.Name) == 0,
		MaxProbation:     d("slow.broker.probation.max.ms"),
	}
	c.MemoryLimit = n("barnabas.memory.limit.bytes")
	c.MetricsMaxPartitions = int(n("barnabas.metrics.max.partitions"))
	if c.MemoryLimit != 0 && c.MemoryLimit < memory.MinLimit {
		p.fault("barnabas.memory.limit.bytes", "%d is too low: set at least %d, or 0 to use the cgroup limit",
			c.MemoryLimit, memory.MinLimit)
	}
	c.VoterReplaceAfter = d("barnabas.voter.replace.after")
	c.SnapshotBytes = n("metadata.log.max.record.bytes.between.snapshots")
	if n("auto.leader.rebalance.enable") == 1 {
		c.LeaderSpread = LeaderSpread{
			Every:   time.Duration(n("leader.imbalance.check.interval.seconds")) * time.Second,
			Percent: int(n("leader.imbalance.per.broker.percentage")),
		}
	}
	c.Groups = Groups{
		InitialRebalanceDelay:    d("group.initial.rebalance.delay.ms"),
		MinSessionTimeout:        d("group.min.session.timeout.ms"),
		MaxSessionTimeout:        d("group.max.session.timeout.ms"),
		MaxSize:                  int(p.ints["group.max.size"]),
		ConsumerHeartbeat:        d(setting.ConsumerHeartbeatIntervalMs.Broker),
		ConsumerSession:          d(setting.ConsumerSessionTimeoutMs.Broker),
		ConsumerMaxSize:          int(n("group.consumer.max.size")),
		Migration:                p.migration(),
		StreamsHeartbeat:         d(setting.StreamsHeartbeatIntervalMs.Broker),
		StreamsSession:           d(setting.StreamsSessionTimeoutMs.Broker),
		StreamsMaxSize:           int(n("group.streams.max.size")),
		StreamsStandbys:          int(n(setting.StreamsNumStandbyReplicas.Broker)),
		StreamsDelay:             d(setting.StreamsInitialRebalanceDelayMs.Broker),
		ShareHeartbeat:           d(setting.ShareHeartbeatIntervalMs.Broker),
		ShareSession:             d(setting.ShareSessionTimeoutMs.Broker),
		ShareMaxSize:             int(n("group.share.max.size")),
		ShareLock:                d(setting.ShareRecordLockDurationMs.Broker),
		ShareDeliveries:          int(n(setting.ShareDeliveryCountLimit.Broker)),
		ShareLocks:               int(n(setting.SharePartitionMaxRecordLocks.Broker)),
		OffsetsRetention:         d("offsets.retention.minutes"),
		OffsetsCheck:             d("offsets.retention.check.interval.ms"),
		OffsetsTopic:             n("barnabas.offsets.topic") == 1,
		OffsetsTopicFormat:       int16(n("barnabas.offsets.topic.format")),
		OffsetsTopicPartitions:   int32(n("offsets.topic.num.partitions")),
		OffsetsTopicReplication:  int16(n("offsets.topic.replication.factor")),
		OffsetsTopicSegmentBytes: int(n("offsets.topic.segment.bytes")),
	}
	c.Transactions = Transactions{
		MaxTimeout:       d("transaction.max.timeout.ms"),
		IDExpiry:         d(setting.TransactionalIDExpirationMs.Name),
		ProducerExpiry:   d(setting.ProducerIDExpirationMs.Name),
		MaxProducerBytes: int(p.ints[setting.MaxProducerStateBytes.Name]),
	}
	p.checkRebalanceProtocols()
	if c.Groups.MinSessionTimeout > c.Groups.MaxSessionTimeout {
		p.fault("group.min.session.timeout.ms",
			"%s is above group.max.session.timeout.ms %s", c.Groups.MinSessionTimeout, c.Groups.MaxSessionTimeout)
	}
	if c.Groups.ConsumerHeartbeat >= c.Groups.ConsumerSession {
		p.fault(setting.ConsumerHeartbeatIntervalMs.Broker,
			"%s is not below group.consumer.session.timeout.ms %s", c.Groups.ConsumerHeartbeat, c.Groups.ConsumerSession)
	}
	if c.Groups.StreamsHeartbeat >= c.Groups.StreamsSession {
		p.fault(setting.StreamsHeartbeatIntervalMs.Broker,
			"%s is not below group.streams.session.timeout.ms %s", c.Groups.StreamsHeartbeat, c.Groups.StreamsSession)
	}
	if c.Groups.ShareHeartbeat >= c.Groups.ShareSession {
		p.fault(setting.ShareHeartbeatIntervalMs.Broker,
			"%s is not below group.share.session.timeout.ms %s", c.Groups.ShareHeartbeat, c.Groups.ShareSession)
	}
	if c.Groups.OffsetsTopicFormat == 2 {
		p.fault("barnabas.offsets.topic.format", "must be 1 or 3")
	}
	if c.Log.MessageMaxBytes > c.Network.RequestMaxBytes {
		p.note(setting.MaxMessageBytes.Broker, fmt.Sprintf("batches are limited to %d bytes by socket.request.max.bytes",
			c.Network.RequestMaxBytes))
	}
}

// reconcile sets the values that depend on other keys.
func (p *parser) reconcile() {
	difference := setting.MessageTimestampDifferenceMaxMs.Broker
	dedupe := setting.LogCleanerDedupeBufferSize.Name
	gzip := setting.CompressionGzipLevel.Broker
	for _, key := range []string{setting.MessageTimestampBeforeMaxMs.Broker, setting.MessageTimestampAfterMaxMs.Broker} {
		if p.has(difference) && !p.has(key) {
			p.given[key], p.ints[key] = p.given[difference], p.ints[difference]
		}
	}
	if !p.has(dedupe) && p.CleanerMemory != nil {
		p.ints[dedupe] = p.CleanerMemory(p.ints["barnabas.memory.limit.bytes"])
	}
	if p.ints[gzip] == 0 {
		p.fault(gzip, "0 is not a gzip level: use 1 to 9, or -1 for the default")
		p.ints[gzip] = -1
	}
}
