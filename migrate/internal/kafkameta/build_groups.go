package kafkameta

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/export"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// foreverMs is a retention of a thousand years, which can be added to a timestamp.
const foreverMs = 1000 * 365 * 24 * 3600 * 1000

// mergeShares takes each group and transactional ID from its last coordinator's Share (that
// broker's part of the internal topics).
func (b *builder) mergeShares() {
	groupOwners, transactionOwners := b.coordinators(OffsetsTopic), b.coordinators(TransactionsTopic)
	for _, s := range b.Shares {
		for _, g := range s.Groups {
			if state.ValidGroupID(g.Name) != "" {
				b.warn("barnabas does not accept these group ids, so their offsets are left out", "give their consumers a group.id", strconv.Quote(state.Clip(g.Name)))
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
	b.groups = onePerName(b.groups, len(groupOwners), func(g Group) (string, int32) { return g.Name, g.Partition })
	b.transactions = onePerName(b.transactions, len(transactionOwners), func(t Transaction) (string, int32) { return t.ID, t.Partition })
}

// onePerName sorts by name. If partitions were added to an internal topic, a name can be in two of
// them, and Kafka uses the one that it hashes to.
func onePerName[T any](all []T, partitions int, place func(T) (string, int32)) []T {
	name := func(x T) string { name, _ := place(x); return name }
	rank := func(x T) int32 {
		if name, partition := place(x); partition != export.PartitionOf(name, int32(partitions)) {
			return partition
		}
		return -1
	}
	slices.SortFunc(all, func(x, y T) int { return cmp.Or(cmp.Compare(name(x), name(y)), cmp.Compare(rank(x), rank(y))) })
	return slices.CompactFunc(all, func(x, y T) bool { return name(x) == name(y) })
}

// coordinators returns the authoritative share of each partition of an internal topic.
func (b *builder) coordinators(topic string) map[int32]*Share {
	t, _ := b.Cluster.Topic(topic)
	owners := map[int32]*Share{}
	for n, p := range t.Partitions {
		var best *Share
		name := partitionName(topic, int32(n))
		for _, broker := range b.Cluster.candidates(p) {
			i := slices.IndexFunc(b.Shares, func(s *Share) bool { _, ok := s.Ends[name]; return ok && s.Broker == broker })
			if i < 0 && p.LeaderEpoch >= 0 { // a partition that never had a leader has no log
				b.missing(broker, name)
			}
			if i >= 0 && (best == nil || b.Shares[i].Ends[name] > best.Ends[name]) {
				best = b.Shares[i]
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
			row.State, row.Protocol, row.Leader, row.Members = state.GroupStable, g.Protocol, g.Leader, g.Members
		}
		if g.Generation > 0 {
			b.im.AddGroup(row)
		}
		if g.ChangedMs > 0 {
			b.im.GroupUsed(g.Name, g.ChangedMs)
		}
		for _, o := range g.Offsets {
			b.commit(g.Name, o)
		}
	}
}

// commit adds an offset from __consumer_offsets. A znode for its partition exists only if the group's sides are
// separate, or if the offset is negative, which means that there is none.
func (b *builder) commit(group string, o Offset) {
	if state.ValidTopicName(o.Topic) != "" || o.Partition < 0 { // Kafka 0.8 stores these; no such partition can exist
		return
	}
	if _, hasZnode := b.Cluster.ZnodeOffset(group, o.Topic, o.Partition); hasZnode && !b.separate[group] {
		return
	}
	b.im.AddOffset(b.offsetRow(group, o))
}

func (b *builder) offsetRow(group string, o Offset) state.GroupOffset {
	row := state.Offset{Partition: o.Partition, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata, Origin: state.FromKafka, Mtime: o.CommitMs, RetentionMs: -1}
	if left := o.ExpireMs - b.Now.UnixMilli(); left > offsetsRetentionMs(b.Properties) {
		row.RetentionMs = min(left, foreverMs)
	}
	return state.GroupOffset{Group: group, Topic: o.Topic, Offset: row}
}

func (b *builder) addTransactions() {
	groupsOf := map[int64][]Group{}
	for _, g := range b.groups {
		for producer := range g.Pending {
			groupsOf[producer] = append(groupsOf[producer], g)
		}
	}
	unfinished := map[int64]Transaction{}
	for _, t := range b.transactions {
		row := state.Transaction{ID: t.ID, Producer: t.Producer, TimeoutMs: t.TimeoutMs, Phase: phases[t.State], BeganWall: t.StartMs}
		if t.State == kmsg.TransactionStateOngoing || t.State == kmsg.TransactionStatePrepareCommit || t.State == kmsg.TransactionStatePrepareAbort {
			row.Partitions, unfinished[t.Producer.ID] = b.partitionSet(t.Partitions), t
		}
		var pending []state.GroupOffset
		for _, g := range groupsOf[t.Producer.ID] {
			for _, o := range g.Pending[t.Producer.ID] {
				switch t.State {
				case kmsg.TransactionStateOngoing:
					pending = append(pending, b.offsetRow(g.Name, o))
				case kmsg.TransactionStatePrepareCommit:
					b.commit(g.Name, o)
				}
			}
		}
		b.im.AddTransaction(row, pending)
		b.im.TransactionUsed(t.ID, t.UpdatedMs)
	}
	if !b.Rehearsal {
		b.reportHanging(unfinished)
	}
}

func (b *builder) reportHanging(unfinished map[int64]Transaction) {
	for tp, l := range b.leaders {
		for _, open := range l.Open {
			if !slices.Contains(unfinished[open.ProducerID].Partitions[tp.Topic], tp.Partition) {
				b.warn("hanging transactions, which Kafka's coordinator does not know, will be aborted", "", partitionName(tp.Topic, tp.Partition))
			}
		}
	}
}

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
