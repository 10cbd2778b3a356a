package zookeeper

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A consumer that finds no committed offset starts at the log end by default, and so skips what a new
// partition has received before its rebalance. A partition accepts writes sooner here than on Kafka, which
// would make that worse. The coordinator therefore commits offset 0, the start offset, before a generation
// reveals the partition. That also replaces a position in a deleted topic of the same name.
//
// A wrong start offset makes the group repeat records, so it is committed only for a partition that is
// certainly new, and that a member certainly reads and commits. A library that resumes after its stored offset
// would skip the first record, so every member that may get the partition must be known not to do that.

// newPartitions gives a start offset to the partitions that appear while a group is subscribed to them.
//
// Invariant: it runs before publication, so the offset is proposed before a member can read it.
type newPartitions struct {
	scope
	sched *schedule
	live  *membership // the current registrations (regs), and their members and topics (want)
	gen   *generation // the published snapshot of members and topics (row), which is what consumers see

	grown      []string        // topics that changed since the last evaluation
	committers map[string]bool // by member ID; see rememberCommitters
}

func (np *newPartitions) topicChanged(topic string) { np.grown = append(np.grown, topic) }

// findUnpublished notes the topics that changed too late for the previous coordinator.
func (np *newPartitions) findUnpublished() {
	for _, name := range np.live.want.topics {
		t, exists := np.View.Topic(name)
		if !exists {
			continue
		}
		published, _ := np.gen.row.Topic(name)
		if t.ID != published.ID || t.Partitions > published.Partitions {
			np.topicChanged(name)
		}
	}
}

// commitStartOffsets commits the start offsets that are due.
func (np *newPartitions) commitStartOffsets() {
	if len(np.grown) == 0 {
		return
	}
	mayPropose := np.sched.mayPropose()
	if !mayPropose {
		return
	}
	var items []*statepb.OffsetItem
	slices.Sort(np.grown)
	for _, name := range slices.Compact(np.grown) {
		items = append(items, np.startOffsetsOf(name)...)
	}
	np.grown = nil
	if len(items) == 0 || !np.View.GateOn(np.name, state.GateOffset) {
		return
	}
	np.sched.propose(&statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{
		Group:      np.name,
		Generation: -1,
		From:       statepb.OffsetOrigin_ORIGIN_ZNODE,
		NotSince:   int64(np.View.ZXID()), // a commit that overtakes this one stays
		Items:      items,
	}}})
}

// startOffsetsOf returns the start offsets of a topic's unpublished partitions.
func (np *newPartitions) startOffsetsOf(topic string) (items []*statepb.OffsetItem) {
	t, exists := np.View.Topic(topic)
	if !exists || t.Mirror != "" { // a mirror copies the offsets from its source
		return nil
	}
	if !np.hasCommittingReader(topic) || np.mayResumeAfterOffset(topic) {
		return nil
	}
	first := int32(0)
	if published, _ := np.gen.row.Topic(topic); published.ID == t.ID {
		first = published.Partitions
	}
	for p := first; p < t.Partitions; p++ {
		if np.startsEmpty(topic, p) && !np.hasOwnOffset(t, p) {
			items = append(items, startOffset(t, p))
		}
	}
	return items
}

// hasOwnOffset reports whether a partition has an offset that is no position in a deleted topic. A member
// may commit such a position after the deletion.
func (np *newPartitions) hasOwnOffset(t *state.Topic, partition int32) bool {
	offset, committed := np.View.Offset(np.name, t.Name, partition)
	switch {
	case !committed:
		return false
	case offset.Mzxid < t.Stat.Czxid:
		return false // it is older than the topic
	}
	return !np.hasStaleClaim(t, partition)
}

func startOffset(t *state.Topic, partition int32) *statepb.OffsetItem {
	return &statepb.OffsetItem{Topic: t.Name, TopicId: t.ID[:], Partition: partition, LeaderEpoch: -1, RetentionMs: -1}
}

// hasStaleClaim reports whether a partition's owner znode was created for a deleted topic of the same name.
// Until the owner releases it, it commits its position in the deleted topic.
func (np *newPartitions) hasStaleClaim(t *state.Topic, partition int32) bool {
	owner := np.View.Holding(np.name, t.Name, partition).Owner
	return owner != nil && owner.Stat.Czxid < t.Stat.Czxid
}

// rememberCommitters keeps the evidence of commitsOffsets, which the deletion of a topic erases. before is
// an earlier view that still has the topic's offsets.
func (np *newPartitions) rememberCommitters(before *state.View) {
	if np.gen.row == nil || before == nil {
		return
	}
	committers := map[string]bool{}
	for _, m := range np.gen.row.Members {
		committers[m.ID] = np.commitsOffsets(before, m)
	}
	np.committers = committers
}

// startsEmpty reports whether a partition that has just appeared has no earlier records. Restored and
// undeleted partitions continue their leader epochs.
func (np *newPartitions) startsEmpty(topic string, partition int32) bool {
	p, ok := np.View.Partition(topic, partition)
	return ok && p.LeaderEpoch == 0
}

// hasCommittingReader reports whether a member of the published generation certainly reads a topic, and
// commits what it reads.
func (np *newPartitions) hasCommittingReader(topic string) bool {
	if _, wanted := slices.BinarySearch(np.live.want.topics, topic); !wanted || np.gen.row == nil {
		return false
	}
	return slices.ContainsFunc(np.gen.row.Members, func(m *state.Shown) bool {
		return np.certainlyReads(m, topic) && np.commitsOffsets(np.View, m)
	})
}

// mayResumeAfterOffset reports whether a topic may be read by a registered member that takes a stored offset
// for that of a processed record.
func (np *newPartitions) mayResumeAfterOffset(topic string) bool {
	return slices.ContainsFunc(np.live.want.members, func(memberID string) bool {
		p := np.live.regs[memberID]
		if p.storesNextOffset(np.name, memberID) {
			return false
		}
		return hasFilter(p.reg) || subscribes(p.reg, topic) // its filter need not have Java's syntax
	})
}

// certainlyReads reports whether a published member is a consumer that reads a topic.
func (np *newPartitions) certainlyReads(m *state.Shown, topic string) bool {
	p := np.gen.published[m.ID]
	if !p.ok || m.Placeholder {
		return false
	}
	if !hasFilter(p.reg) {
		return subscribes(p.reg, topic)
	}
	sees := np.cfg.Sees.OfWriter(np.View, writerOf(&m.Node))
	switch {
	case !supportedFor(p.reg, sees):
		return false // what the filter matches is not known
	case np.cfg.Sees != nil && m.Node.Writer == nil:
		return false // it is not known whose ACLs apply
	case !sees(topic):
		return false
	}
	return subscribes(p.reg, topic)
}

func subscribes(reg state.Registration, topic string) bool {
	return readBy([]state.Registration{reg}, []state.ShownTopic{{Name: topic}})[topic]
}

// commitsOffsets reports whether a member has committed since it registered. One that never commits would
// return to offset 0 at every rebalance and restart. OffsetCommit names no member, so any such commit in
// the member's topics counts.
func (np *newPartitions) commitsOffsets(v *state.View, m *state.Shown) (commits bool) {
	if np.committers[m.ID] {
		return true
	}
	v.Offsets(np.name, func(topic string, o *state.Offset) bool {
		byOffsetCommit := strings.Contains(o.By, "@") // <client ID>@<host>
		mayBeByMember := byOffsetCommit || o.By == state.ClientKey(m.ID)
		sinceRegistration := o.Mzxid > m.Node.Stat.Czxid
		commits = sinceRegistration && mayBeByMember && subscribes(np.gen.published[m.ID].reg, topic)
		return !commits
	})
	return commits
}
