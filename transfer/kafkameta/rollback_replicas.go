package kafkameta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file places the replicas of Kafka's internal topics, and reports the topics that return with too few.
//
// It is part of planning a rollback (rollback.go). p.Source is the cluster as Kafka had it, p.Properties its
// server.properties, and p.brokers the brokers that return to Kafka with their logs.

// minInternalReplicas is the least replication factor of an internal topic, if there are that many brokers. Kafka's
// own factor is from before the switch, and so does not show that the operator has since given every topic three.
const minInternalReplicas = 3

// Assignment is an entry in a file for kafka-reassign-partitions.sh.
type Assignment struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	Replicas  []id.BrokerID `json:"replicas"`
}

// planInternal adds an internal topic if Kafka had it or needs it, and returns its number of
// partitions. keys is the prefix of its broker settings.
func (p *planner) planInternal(name, keys string, needed bool) int32 {
	old, existed := p.Source.Topic(name)
	brokers, absent := p.brokers(), p.absentBrokers()
	wanted := existed || needed
	if !wanted || len(brokers) == 0 {
		return 0
	}
	t := Topic{Name: name, ID: old.ID, Partitions: slices.Clone(old.Partitions)}
	if !existed {
		t.ID, t.Partitions = deriveID(p.ClusterID+name, zkclient.Stat{}), make([]Partition, max(number(p.Properties, keys+"num.partitions", 50), 1))
	}
	for n, was := range t.Partitions {
		factor := cmp.Or(len(was.Replicas), int(max(number(p.Properties, keys+"replication.factor", 3), 1)))
		if p.RaisesReplicas {
			factor = max(factor, minInternalReplicas)
		}
		// The partition keeps its replicas on the present brokers, and gets others round-robin up to factor.
		// If those brokers are too few, Shrunk names the absent ones that would complete it.
		replicas := slices.DeleteFunc(slices.Clone(was.Replicas), func(b id.BrokerID) bool { return !slices.Contains(brokers, b) })
		for i := n; len(replicas) < min(factor, len(brokers)); i++ {
			if b := brokers[i%len(brokers)]; !slices.Contains(replicas, b) {
				replicas = append(replicas, b)
			}
		}
		missing := absent[:min(factor-len(replicas), len(absent))]
		if len(missing) > 0 {
			p.Shrunk = append(p.Shrunk, Assignment{name, int32(n), slices.Concat(replicas, missing)})
		}
		// The leader epoch is Kafka's coordinator epoch, and logs reject markers with a lower one than
		// barnabas wrote.
		t.Partitions[n] = Partition{replicas, replicas, replicas[0], max(was.LeaderEpoch, id.LeaderEpoch(p.controllerEpoch))}
	}
	p.Topics = append(p.Topics, t)
	slices.SortFunc(p.Topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	p.Batches[name] = map[int32][]kafkalog.GeneratedBatch{}
	return int32(len(t.Partitions))
}

// absentBrokers returns those that take no part in the rollback, and so return to Kafka without logs.
func (p *planner) absentBrokers() (ids []id.BrokerID) {
	for _, b := range state.WithBrokerRole(p.view.RegisteredBrokers()) {
		if p.absent(b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// warnOfMinISR reports a topic that returns with fewer in-sync replicas than Kafka will require. Unlike Kafka,
// barnabas never requires more than a partition has replicas. values are the settings of the topic in Kafka.
func (p *planner) warnOfMinISR(t Topic, values map[string]string) {
	key := setting.MinInSyncReplicas.Name
	for _, row := range t.Partitions {
		inSync := len(row.ISR)
		isTooHigh := func(leader id.BrokerID) bool { return p.minISR(values, leader) > inSync }
		if !slices.ContainsFunc(row.ISR, isTooHigh) {
			continue
		}
		if Internal(t.Name) {
			p.warn(fmt.Sprintf("consumer groups or transactions will not work, because Kafka's %s exceeds the replicas of these topics", key),
				"lower it where it is set, in server.properties or with "+shell.Barnabas("config set broker all", fmt.Sprint(key, "=", inSync)).Code()+
					", or "+overrideRemedy(topicEntity(t.Name), key, fmt.Sprint(inSync)), t.Name)
		} else {
			p.warn(fmt.Sprintf("Kafka can reject acks=all, because %s exceeds the in-sync replicas with which these topics return", key),
				"give them more replicas, or run "+shell.Barnabas("config set topic", "TOPIC", fmt.Sprint(key, "=", inSync)).Code()+
					", or "+overrideRemedy(topicEntity("TOPIC"), key, fmt.Sprint(inSync)), t.Name)
		}
	}
}

// minISR returns the min.insync.replicas that a leader in Kafka applies to a topic with these settings.
func (p *planner) minISR(values map[string]string, leader id.BrokerID) int {
	key := setting.MinInSyncReplicas
	effective := map[string]string{key.Name: cmp.Or(values[key.Name], p.inKafka(brokerEntity(leader), key))}
	return int(number(effective, key.Name, 1))
}
