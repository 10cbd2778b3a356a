package coordinator

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A live reset evicts the Kafka-protocol members that hold its partitions, as if their sessions had expired. Every
// client then drops its positions, rejoins and fetches the committed offsets. A rebalance would not do: it waits for
// a member that is stuck or dead, and a cooperative member keeps its position through it.
//
// A reset is live if it sets the offsets of a running group. The group's Kafka side and its ZooKeeper side normally
// share their offsets. If they do not (View.SidesSeparate), the reset says which sides it applies to.

// resetOffsets proposes a live reset, together with the group's update if it evicts a member. The response is STALE
// if the group is busy, and the node then repeats the request.
func (c *Coordinator) resetOffsets(r core.Request, reset *statepb.ResetOffsets) {
	reset.Members = nil
	refuse := func(code statepb.Code, why string) {
		c.Do(core.Action{Request: r.ID, Reply: &statepb.Result{Code: code, Text: why, Index: uint64(c.View.Index())}})
	}
	if why := ResetObstacle(c.View, reset); why != "" {
		refuse(statepb.Code_INVALID, why)
		return
	}
	if c.All[reset.Group] != nil && resetsKafkaSide(c.View, reset) {
		g := c.Get(reset.Group)
		if c.Busy(g) {
			refuse(statepb.Code_STALE, "the group is changing")
			return
		}
		c.evictHolders(g, reset.Items)
		if g.Draft != nil {
			g.Draft.Reset = &r
			c.step(g)
			return
		}
	}
	c.open[r.ID] = true
	c.Do(core.Action{Request: r.ID, Propose: r.Command})
}

func resetsKafkaSide(v *state.View, reset *statepb.ResetOffsets) bool {
	return reset.KafkaSide || !v.SidesSeparate(reset.Group)
}

// evictHolders removes the members that may have a position in the partitions of items.
func (c *Coordinator) evictHolders(g *group.Group, items []*statepb.OffsetItem) {
	named := map[id.TopicPartition]bool{}
	for _, it := range items {
		named[id.TopicPartition{Topic: it.Topic, Partition: it.Partition}] = true
	}
	isNamed := func(tp id.TopicPartition) bool { return named[tp] }
	for _, m := range slices.Clone(g.Members()) {
		if !slices.ContainsFunc(slices.Concat(AssignedTo(c.View, m), revokedFrom(c.View, m)), isNamed) {
			continue
		}
		text := group.MemberText(m) + " was removed for a reset of its offsets"
		if g.IsConsumer() { // an earlier removal may have converted the group
			c.consumer.Remove(g, m, "reset", text)
		} else {
			c.classic.Remove(g, m, "reset", text)
		}
	}
}

// AssignedTo returns the partitions that a member of a classic or consumer group is assigned.
func AssignedTo(v *state.View, m *state.Member) (assigned []id.TopicPartition) {
	if m.Consumer != nil {
		return namesOf(v, m.Consumer.Assigned)
	}
	for _, t := range decodeAssignment(m.Assignment).Topics {
		assigned = appendPartitions(assigned, t.Topic, t.Partitions)
	}
	return assigned
}

// revokedFrom returns the partitions that a member may still read although its assignment lacks them. In a classic
// group, those are among the ones that it owned when it last joined.
func revokedFrom(v *state.View, m *state.Member) (owned []id.TopicPartition) {
	if m.Consumer != nil {
		return namesOf(v, m.Consumer.Revoking)
	}
	meta, err := classicSubscription(m, "")
	if err != nil { // it reports none
		return nil
	}
	for _, t := range meta.OwnedPartitions {
		owned = appendPartitions(owned, t.Topic, t.Partitions)
	}
	return owned
}

func namesOf(v *state.View, set state.PartitionSet) (named []id.TopicPartition) {
	for _, partitions := range set {
		if t, exists := v.TopicByID(partitions.TopicID); exists {
			named = appendPartitions(named, t.Name, partitions.Partitions)
		}
	}
	return named
}

func appendPartitions(to []id.TopicPartition, topic string, partitions []int32) []id.TopicPartition {
	for _, n := range partitions {
		to = append(to, id.TopicPartition{Topic: topic, Partition: n})
	}
	return to
}

// ResetObstacle returns why a live reset is impossible, or "".
func ResetObstacle(v *state.View, reset *statepb.ResetOffsets) string {
	row, exists := v.Group(reset.Group)
	switch {
	case v.Level() < state.LiveResetLevel:
		return fmt.Sprintf("a reset of a running group needs feature level %d, and the cluster is at %d: "+
			"raise it with `barnabas cluster level`, or stop the group", state.LiveResetLevel, v.Level())
	case !exists:
		return "the group does not exist, so none of its members is running"
	case row.Share:
		return "the group is a share group, which has no committed offsets"
	}
	var why string
	if resetsKafkaSide(v, reset) {
		why = unfitMember(row)
	}
	resetsZooKeeperSide := reset.ZookeeperSide || !v.SidesSeparate(reset.Group)
	if why == "" && resetsZooKeeperSide {
		why = unfitConsumer(v, reset)
	}
	if why == "" {
		return ""
	}
	return why + ": stop the group, and reset it then"
}

// unfitMember describes a Kafka-protocol member that may not recover from its eviction, or returns "".
func unfitMember(row *state.Group) string {
	for _, m := range row.Members {
		switch {
		case m.Streams != nil, isStreamsThread(m):
			return group.MemberText(m) + " belongs to Kafka Streams, whose threads can fail for good when they lose their tasks, " +
				"and whose state would not match the offsets"
		case row.ProtocolType != consumerType:
			return fmt.Sprintf("%s is not a consumer, but uses the protocol type %q", group.MemberText(m), state.Clip(row.ProtocolType))
		}
	}
	return ""
}

// unfitConsumer describes a ZooKeeper-based consumer that the reset would ask to rebalance, and that is not known to
// release its partitions and read its offsets again. It returns "" if there is none.
func unfitConsumer(v *state.View, reset *statepb.ResetOffsets) (why string) {
	mayRead := v.ConsumersMayRead(reset.Group)
	if !slices.ContainsFunc(reset.Items, func(it *statepb.OffsetItem) bool { return mayRead(it.Topic) }) {
		return ""
	}
	v.LiveRegistrations(reset.Group, func(memberID string, z *state.Znode) bool {
		reg, _ := state.ParseRegistration(z.Data)
		isJVMConsumer := reg.Dialect == state.DialectJVM && state.HasJVMFormat(z.Data) && state.HasJVMPrefix(reset.Group, memberID)
		if !isJVMConsumer {
			why = fmt.Sprintf("member %s is ZooKeeper-based, but not a JVM high-level consumer, "+
				"so it may keep its partitions and never commit them again", state.Clip(memberID))
		}
		return isJVMConsumer
	})
	return why
}
