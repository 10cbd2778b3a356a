package zookeeper

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// newPartitions gives a start offset to the partitions that appear while a group is subscribed to them.
//
// Invariant: its turn precedes publication, so the offset is proposed before a member can read it.
type newPartitions struct {
	scope
	sched *schedule
	live  *membership
	gen   *generation
	mode  *mode

	grown       []string        // topics that changed since the last turn
	staleClaims []staleClaim    // partitions that get their offset once they are released
	committers  map[string]bool // by member ID; see rememberCommitters
}

func (np *newPartitions) topicChanged(topic string) { np.grown = append(np.grown, topic) }

// findUnpublished notes the topics that changed too late for the previous coordinator.
func (np *newPartitions) findUnpublished() {
	for _, name := range np.live.want.topics {
		shown, _ := np.gen.row.Topic(name)
		if t, ok := np.View.Topic(name); ok && (t.ID != shown.ID || t.Partitions > shown.Partitions) {
			np.topicChanged(name)
		}
	}
}

// turnNewPartitions commits offset 0 for partitions that appeared while the group was subscribed to them,
// before a generation shows them. Consumers start at the log end by default, and a partition accepts
// writes sooner than on Kafka, so they would otherwise skip more records.
func (np *newPartitions) turnNewPartitions() {
	if len(np.grown)+len(np.staleClaims) == 0 || !np.sched.mayPut() {
		return
	}
	commit := &statepb.CommitOffsets{Group: np.name, Generation: -1, From: statepb.OffsetOrigin_ORIGIN_ZNODE, NotSince: int64(np.View.ZXID())}
	rewind := func(t *state.Topic, p int32) {
		commit.Items = append(commit.Items, &statepb.OffsetItem{Topic: t.Name, TopicId: t.ID[:], Partition: p, LeaderEpoch: -1, RetentionMs: -1})
	}
	slices.Sort(np.grown)
	for _, name := range slices.Compact(np.grown) {
		t, ok := np.View.Topic(name)
		if !ok || t.Mirror != "" {
			continue
		}
		commits := np.hasCommittingReader(name)
		first := int32(0)
		if shown, _ := np.gen.row.Topic(name); shown.ID == t.ID {
			first = shown.Partitions
		}
		for p := first; p < t.Partitions; p++ {
			offset, committed := np.View.Offset(np.name, name, p)
			switch {
			case !np.startsEmpty(name, p):
			case np.View.Level() < state.GroupFactsLevel && np.mode.coordinated && np.hasStaleClaim(t, p):
				np.staleClaims = append(np.staleClaims, staleClaim{state.TopicIDPartition{Topic: t.ID, Partition: p}, commits})
			case commits && (!committed || offset.Mzxid < t.Stat.Czxid || np.hasStaleClaim(t, p)): // a member may commit to a topic after its deletion
				rewind(t, p)
			}
		}
	}
	np.grown = nil
	np.staleClaims = slices.DeleteFunc(np.staleClaims, func(claim staleClaim) bool {
		t, exists := np.View.TopicByID(claim.Topic)
		if !exists || !np.mode.coordinated {
			return true
		}
		if np.hasStaleClaim(t, claim.Partition) {
			return false
		}
		if _, committed := np.View.Offset(np.name, t.Name, claim.Partition); committed || claim.commits {
			rewind(t, claim.Partition)
		}
		return true
	})
	if len(commit.Items) > 0 && np.View.GateOn(np.name, state.GateOffset) {
		np.sched.put(&statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: commit}})
	}
}

// staleClaim is a partition of a new topic whose owner znode was created for a deleted topic of the same
// name. Until the owner releases it, it commits its position in the deleted topic, or the log end to which
// it has reset that. Offset 0 is therefore committed after the release, before a view gets the partition.
// From state.GroupFactsLevel, Apply marks such partitions instead.
type staleClaim struct {
	state.TopicIDPartition
	commits bool // see hasCommittingReader
}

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
		p := np.gen.published[m.ID]
		sees := np.cfg.Sees.OfWriter(np.View, writerOf(&m.Node))
		certain := p.reg.Pattern == "static" || supportedFor(p.reg, sees) && (np.cfg.Sees == nil || m.Node.Writer != nil && sees(topic))
		return p.ok && !m.Placeholder && certain && subscribes(p.reg, topic) && np.commitsOffsets(np.View, m)
	})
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
		byOffsetCommit := strings.Contains(o.By, "@")
		commits = o.Mzxid > m.Node.Stat.Czxid && (byOffsetCommit || o.By == state.ClientKey(m.ID)) && subscribes(np.gen.published[m.ID].reg, topic)
		return !commits
	})
	return commits
}
