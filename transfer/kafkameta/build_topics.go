package kafkameta

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file builds the topics, and chooses each partition's authoritative log and first ISR. It works on the
// kafkalog.Summary of each replica. The candidates (cluster.go) are the last leader that ZooKeeper names, or
// all surviving replicas if it names none.

func brokerName(b id.BrokerID) string { return strconv.Itoa(int(b)) }

func (b *builder) indexLogs() {
	b.logs = map[id.TopicPartition]map[id.BrokerID]kafkalog.Summary{}
	for broker, logs := range b.Logs {
		for _, l := range logs {
			tp := id.TopicPartition{Topic: l.Topic, Partition: l.Partition}
			if b.logs[tp] == nil {
				b.logs[tp] = map[id.BrokerID]kafkalog.Summary{}
			}
			b.logs[tp][broker] = l
		}
	}
}

func (b *builder) addTopics() error {
	if n := b.Cluster.Counts().Partitions; int64(n) >= number(b.Properties, "max.partitions", 50000) {
		b.warn("no topic can be created, because the number of partitions has reached max.partitions", "raise it in server.properties", strconv.Itoa(n))
	}
	for _, t := range b.Cluster.Topics {
		if Internal(t.Name) {
			continue
		}
		rows := make([]state.Partition, len(t.Partitions))
		for n, p := range t.Partitions {
			rows[n] = b.partition(id.TopicPartition{Topic: t.Name, Partition: int32(n)}, p)
		}
		if err := b.importer.AddTopic(t.Name, t.ID, rows); err != nil {
			return err
		}
		if stat, ok := b.Cluster.TopicStats[t.Name]; ok {
			b.importer.SetTopicStat(t.Name, importedStat(stat))
		}
		if err := b.importer.AddConfig("topics", t.Name, b.Cluster.Config("topics", t.Name)); err != nil {
			return err
		}
	}
	return nil
}

// partition keeps in the ISR the replicas whose logs equal the authoritative one, so that any of
// them can lead. The last leader comes first.
func (b *builder) partition(tp id.TopicPartition, p Partition) state.Partition {
	logs := b.logs[tp]
	row := state.Partition{Replicas: p.Replicas, LeaderEpoch: max(p.LeaderEpoch, 0) + 1} // converted batches have epoch 0
	// The partition has never had a leader or a log, so all its replicas are equally empty.
	if p.LeaderEpoch < 0 && len(logs) == 0 {
		row.ISR = p.Replicas
		return row
	}
	leader := b.authoritative(tp, p)
	b.leaders[tp] = logs[leader]
	row.Growth = logs[leader].Growth
	row.ISR = []id.BrokerID{leader}
	for _, replica := range p.Replicas {
		l, ok := logs[replica]
		row.LeaderEpoch = max(row.LeaderEpoch, l.LastEpoch+1)
		wasInSyncFollower := replica != leader && slices.Contains(p.ISR, replica)
		hasLeadersLog := ok && l.Identical(logs[leader])
		if wasInSyncFollower && hasLeadersLog {
			row.ISR = append(row.ISR, replica)
		}
	}
	return row
}

// authoritative chooses the last leader. Another replica is chosen only for its committed records,
// never for the length of its log.
func (b *builder) authoritative(tp id.TopicPartition, p Partition) id.BrokerID {
	logs, name := b.logs[tp], partitionName(tp.Topic, tp.Partition)
	candidates := b.Cluster.candidates(p)
	for _, broker := range candidates {
		if _, ok := logs[broker]; !ok {
			b.missing(broker, name)
			return broker
		}
	}
	committed := func(broker id.BrokerID) id.Offset { return min(logs[broker].HighWatermark, logs[broker].End) }
	mostCommitted := func(among []id.BrokerID) id.BrokerID {
		return slices.MaxFunc(among, func(x, y id.BrokerID) int {
			return cmp.Or(cmp.Compare(committed(x), committed(y)), cmp.Compare(logs[x].End, logs[y].End))
		})
	}
	leader := lastToLead(candidates, logs)
	if slices.ContainsFunc(candidates, func(other id.BrokerID) bool { return other != leader && !logs[other].Identical(logs[leader]) }) {
		b.warn("ZooKeeper names neither a leader nor an ISR, so the replica with the most committed records leads", "", name)
	}
	if len(p.ISR) > 0 && committed(mostCommitted(p.ISR)) > logs[leader].End {
		b.warn("the last leader lost committed records in an unclean stop, so another in-sync replica leads", "", name)
		leader = mostCommitted(p.ISR)
	}
	if logs[leader].End < logs[leader].HighWatermark {
		b.warn("logs end below their high watermark, so Kafka lost committed records in an unclean stop", "", name)
	}
	return leader
}

// checkpointIntervalMs is Kafka's default for replica.high.watermark.checkpoint.interval.ms.
const checkpointIntervalMs = 5000

// lastToLead infers the last leader from the logs: by leader epoch, then by committed records. The
// high watermark of a broker that crashed after the others had stopped is stale, so its log end counts.
func lastToLead(candidates []id.BrokerID, logs map[id.BrokerID]kafkalog.Summary) id.BrokerID {
	var latest int64
	for _, b := range candidates {
		latest = max(latest, logs[b].CheckpointMs)
	}
	committed := func(l kafkalog.Summary) id.Offset {
		if l.Crashed && l.CheckpointMs+checkpointIntervalMs > latest {
			return l.End
		}
		return min(l.HighWatermark, l.End)
	}
	// A log that is empty, or ends in an old format, has no epoch to compare.
	byEpoch := !slices.ContainsFunc(candidates, func(b id.BrokerID) bool { return logs[b].End <= max(logs[b].Start, logs[b].EpochlessTo) })
	return slices.MaxFunc(candidates, func(a, b id.BrokerID) int {
		x, y := logs[a], logs[b]
		if byEpoch && x.LastEpoch != y.LastEpoch {
			return cmp.Compare(x.LastEpoch, y.LastEpoch)
		}
		return cmp.Or(cmp.Compare(committed(x), committed(y)), cmp.Compare(x.End, y.End))
	})
}

// missing adds a blocker for a last leader's log, except in a rehearsal, which has only one broker's logs.
func (b *builder) missing(broker id.BrokerID, partition string) {
	if b.Rehearsal {
		return
	}
	b.block(fmt.Sprintf("broker %d was the last leader of partitions whose logs are missing", broker),
		"adopt that broker with all its log.dirs and check that this is the right ensemble; if the broker is lost, start Kafka and let it elect other leaders", partition)
}
