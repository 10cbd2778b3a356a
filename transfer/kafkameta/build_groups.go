package kafkameta

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/export"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file builds the consumer groups, offsets and transactions from Kafka's internal topics, __consumer_offsets
// and __transaction_state. Each broker has decoded the partitions that it last led, or may have, into a
// CoordinatorState.

// foreverMs is a retention of a thousand years, which can be added to a timestamp.
const foreverMs = 1000 * 365 * 24 * 3600 * 1000

// mergeInternalTopics takes each group and transactional ID from its last coordinator's CoordinatorState.
func (b *builder) mergeInternalTopics() {
	groupOwners := b.coordinators(OffsetsTopic)
	transactionOwners := b.coordinators(TransactionsTopic)
	for _, s := range b.Coordinators {
		for _, g := range s.Groups {
			if state.ValidGroupID(g.Name) != "" {
				b.warn("barnabas does not accept these group ids, so their offsets are left out",
					"give their consumers a shorter group.id", strconv.Quote(state.Clip(g.Name)))
			} else if groupOwners[g.Partition] == s {
				b.groups = append(b.groups, g)
			}
		}
		for _, t := range s.Transactions {
			if transactionOwners[t.Partition] == s {
				b.transactions = append(b.transactions, t)
			}
		}
	}
	b.groups = onePerName(b.groups, len(groupOwners), func(g Group) (string, int32) {
		return state.GroupID(g.Name), g.Partition
	})
	b.transactions = onePerName(b.transactions, len(transactionOwners), func(t Transaction) (string, int32) {
		return t.ID, t.Partition
	})
}

// onePerName sorts by name, and drops duplicates. If partitions were added to an internal topic, a name can be
// in two of them, and Kafka uses the one that it hashes to. place returns an element's name and partition.
func onePerName[T any](all []T, partitions int, place func(T) (string, int32)) []T {
	name := func(x T) string {
		name, _ := place(x)
		return name
	}
	// Among equal names the lowest rank is kept: the partition that Kafka uses, or else the first.
	rank := func(x T) int32 {
		name, partition := place(x)
		if partition != export.PartitionOf(name, int32(partitions)) {
			return partition
		}
		return -1
	}
	slices.SortFunc(all, func(x, y T) int { return cmp.Or(cmp.Compare(name(x), name(y)), cmp.Compare(rank(x), rank(y))) })
	return slices.CompactFunc(all, func(x, y T) bool { return name(x) == name(y) })
}

// coordinators returns, for each partition of an internal topic, the CoordinatorState of its last leader. If several
// replicas may have been that leader, the longest log counts. A partition that no CoordinatorState has maps to nil.
func (b *builder) coordinators(topic string) map[int32]*CoordinatorState {
	t, _ := b.Cluster.Topic(topic)
	owners := map[int32]*CoordinatorState{}
	for n, p := range t.Partitions {
		var best *CoordinatorState
		name := partitionName(topic, int32(n))
		for _, broker := range b.Cluster.candidates(p) {
			i := slices.IndexFunc(b.Coordinators, func(s *CoordinatorState) bool {
				_, hasPartition := s.Ends[name]
				return hasPartition && s.Broker == broker
			})
			if i < 0 {
				if p.LeaderEpoch >= 0 { // a partition that never had a leader has no log
					b.missing(broker, name)
				}
				continue
			}
			if best == nil || b.Coordinators[i].Ends[name] > best.Ends[name] {
				best = b.Coordinators[i]
			}
		}
		owners[int32(n)] = best
	}
	return owners
}

func (b *builder) addGroups() {
	for _, g := range b.groups {
		row := state.Group{Name: g.Name, Generation: g.Generation, ProtocolType: g.ProtocolType}
		if len(g.Members) > 0 {
			row.State = state.GroupStable
			row.Protocol = g.Protocol
			row.Leader = g.Leader
			row.Members = g.Members
		}
		if g.Generation > 0 { // otherwise it has only offsets
			b.importer.AddGroup(row)
		}
		if g.ChangedMs > 0 {
			b.importer.GroupUsed(g.Name, g.ChangedMs)
		}
		for _, o := range g.Offsets {
			b.addOffset(g.Name, o)
		}
	}
}

// addOffset adds an offset from __consumer_offsets. A group that has committed the same topic to ZooKeeper too
// keeps both offsets, and is in b.separate (see sides.go). In any other group, a znode for the partition implies
// that this offset is negative, which means that there is none, so the znode counts.
func (b *builder) addOffset(group string, o Offset) {
	if state.ValidTopicName(o.Topic) != "" || o.Partition < 0 { // Kafka 0.8 stores these; no such partition can exist
		return
	}
	if _, hasZnode := b.Cluster.ZnodeOffset(group, o.Topic, o.Partition); hasZnode && !b.separate[group] {
		return
	}
	b.importer.AddOffset(b.offsetRow(group, o))
}

// offsetRow gives an offset a retention of its own only if Kafka would keep it for longer than the broker's.
func (b *builder) offsetRow(group string, o Offset) state.GroupOffset {
	row := state.Offset{
		Partition:   o.Partition,
		Offset:      o.Offset,
		LeaderEpoch: o.LeaderEpoch,
		Metadata:    o.Metadata,
		Origin:      state.FromKafka,
		Mtime:       o.CommitMs,
		RetentionMs: -1,
	}
	if left := o.ExpireMs - b.Now.UnixMilli(); left > offsetsRetentionMs(b.Properties) {
		row.RetentionMs = min(left, foreverMs)
	}
	return state.GroupOffset{Group: group, Topic: o.Topic, Offset: row}
}

// addTransactions adds the transactional IDs. The offsets of an ongoing transaction stay pending, those of one
// that has begun to commit are committed, and all others are dropped.
func (b *builder) addTransactions() {
	groupsOf := map[int64][]Group{} // by producer ID, the groups in which it has pending offsets
	for _, g := range b.groups {
		for producer := range g.Pending {
			groupsOf[producer] = append(groupsOf[producer], g)
		}
	}
	unfinished := map[int64]Transaction{} // by producer ID
	for _, t := range b.transactions {
		row := state.Transaction{ID: t.ID, Producer: t.Producer, TimeoutMs: t.TimeoutMs, Phase: phases[t.State], BeganWall: t.StartMs}
		switch t.State {
		case kmsg.TransactionStateOngoing, kmsg.TransactionStatePrepareCommit, kmsg.TransactionStatePrepareAbort:
			row.Partitions = b.partitionSet(t.Partitions)
			unfinished[t.Producer.ID] = t
		}
		var pending []state.GroupOffset
		for _, g := range groupsOf[t.Producer.ID] {
			for _, o := range g.Pending[t.Producer.ID] {
				switch t.State {
				case kmsg.TransactionStateOngoing:
					pending = append(pending, b.offsetRow(g.Name, o))
				case kmsg.TransactionStatePrepareCommit:
					b.addOffset(g.Name, o)
				}
			}
		}
		b.importer.AddTransaction(row, pending)
		b.importer.TransactionUsed(t.ID, t.UpdatedMs)
	}
	if !b.Rehearsal {
		b.reportHanging(unfinished)
	}
}

// reportHanging warns of transactions that are open in a log, but not at their coordinator.
func (b *builder) reportHanging(unfinished map[int64]Transaction) {
	for tp, l := range b.leaders {
		for _, open := range l.Open {
			if !slices.Contains(unfinished[open.ProducerID].Partitions[tp.Topic], tp.Partition) {
				b.warn("hanging transactions, which Kafka's coordinator does not know, will be aborted", "", partitionName(tp.Topic, tp.Partition))
			}
		}
	}
}

// partitionSet returns those of a transaction's partitions whose logs are adopted.
func (b *builder) partitionSet(byTopic map[string][]int32) state.PartitionSet {
	var set state.PartitionSetBuilder
	for name, partitions := range byTopic {
		t, _ := b.Cluster.Topic(name)
		for _, n := range partitions {
			if _, adopted := b.leaders[id.TopicPartition{Topic: name, Partition: n}]; adopted {
				set.Add(t.ID, n)
			}
		}
	}
	return set.Set()
}
