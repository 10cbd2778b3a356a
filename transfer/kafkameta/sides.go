package kafkameta

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// In Kafka, a group ID has two independent sides: its znodes, and its members and offsets at the group
// coordinator. barnabas makes them one group by default. This file finds the groups for which that would change
// what an application reads, because both sides use a common topic or may do so later, and those whose offset znodes
// would lose an ACL. They keep their sides separate.

// ZooKeeperSide has the topics for which a group uses ZooKeeper.
type ZooKeeperSide struct {
	committed map[string]bool // they have offset znodes
	consumed  map[string]bool // live consumers read them
	// hadConsumers means that the group has an ids znode, which ZooKeeper-based consumers leave behind.
	hadConsumers bool
}

// BelongsToJob reports whether a job keeps its own progress in the offset znodes. Its KafkaConsumer may commit
// too, even if those offsets have expired between two runs. The znodes of topics that no longer exist do not count.
func (s ZooKeeperSide) BelongsToJob(exists func(topic string) bool) bool {
	return !s.hadConsumers && slices.ContainsFunc(sortedKeys(s.committed), exists)
}

// Overlaps reports whether a topic of the group's Kafka side is in use on this side too. hadMembers means that the
// group has or has had Kafka-protocol members. Without any, its offsets are those of the ZooKeeper-based consumers
// themselves (offsets.storage=kafka).
func (s ZooKeeperSide) Overlaps(kafkaTopics []string, hadMembers bool) bool {
	return slices.ContainsFunc(kafkaTopics, func(topic string) bool {
		if s.committed[topic] {
			return true
		}
		return hadMembers && s.consumed[topic]
	})
}

// ZooKeeperSides returns the side of each group that has offset znodes or live consumers.
func (c *Cluster) ZooKeeperSides() map[string]ZooKeeperSide {
	sides := map[string]ZooKeeperSide{}
	sideOf := func(group string) ZooKeeperSide {
		if _, known := sides[group]; !known {
			_, hasIDs := c.Znodes[state.GroupDir(group)+"/ids"]
			sides[group] = ZooKeeperSide{committed: map[string]bool{}, consumed: map[string]bool{}, hadConsumers: hasIDs}
		}
		return sides[group]
	}
	for path := range c.Znodes {
		if p := state.ParsePath(path); p.Kind == state.PathOffset {
			sideOf(p.Group).committed[p.Topic] = true
		}
	}
	for group, topics := range c.Consumed {
		for _, topic := range topics {
			sideOf(group).consumed[topic] = true
		}
	}
	return sides
}

// readConsumers sets Consumed. It takes the paths inside the chroot, because ephemeral znodes may not be adopted.
func (p *parser) readConsumers(inside map[string]zkclient.Node) {
	usesFilter := map[string]bool{}
	for path, n := range inside {
		at := state.ParsePath(path)
		if at.Kind != state.PathMember || !n.Ephemeral {
			continue
		}
		registration, _ := state.ParseRegistration(n.Data)
		if registration.Pattern != "static" { // which includes an unknown format
			usesFilter[at.Group] = true
			continue
		}
		for _, t := range registration.Topics {
			p.Consumed[at.Group] = append(p.Consumed[at.Group], t.Topic)
		}
	}
	// A filter has matched the topics that have a directory of owners, which stays during a rebalance.
	for path := range inside {
		at := state.ParsePath(path)
		if usesFilter[at.Group] && path == state.GroupDir(at.Group)+"/owners/"+at.Topic {
			p.Consumed[at.Group] = append(p.Consumed[at.Group], at.Topic)
		}
	}
	for group, topics := range p.Consumed {
		slices.Sort(topics)
		p.Consumed[group] = slices.Compact(topics)
	}
}

// SubscribedTopics returns the topics in the subscription of a member of a consumer group.
func SubscribedTopics(subscription []byte) []string {
	var decoded kmsg.ConsumerMemberMetadata
	_ = decoded.ReadFrom(subscription) // some clients omit later fields, but the topics come first
	return decoded.Topics
}

// topics returns those for which a group has offsets or members, with repetitions.
func (g Group) topics() (topics []string) {
	offsets := slices.Clone(g.Offsets)
	for _, pending := range g.Pending {
		offsets = append(offsets, pending...)
	}
	for _, o := range offsets {
		if o.Offset >= 0 {
			topics = append(topics, o.Topic)
		}
	}
	if g.ProtocolType != "consumer" {
		return topics
	}
	for _, m := range g.Members {
		for _, protocol := range m.Protocols {
			topics = append(topics, SubscribedTopics(protocol.Metadata)...)
		}
	}
	return topics
}

// separateSides must precede the znodes and offsets, which the setting tells the Importer how to store.
func (b *builder) separateSides() error {
	sides := b.Cluster.ZooKeeperSides()
	for _, g := range b.groups {
		if sides[g.Name].Overlaps(g.topics(), g.Generation > 0) {
			b.separate[g.Name] = true
		}
	}
	exists := func(topic string) bool {
		_, found := b.Cluster.Topic(topic)
		return found
	}
	for group, side := range sides {
		if side.BelongsToJob(exists) {
			b.separate[group] = true
		}
	}
	for path, n := range b.Cluster.Znodes {
		p := state.ParsePath(path)
		if p.Kind == state.PathOffset && !grantsEveryone(n.ACL, jute.PermAll) { // a shared offset stores no ACL
			b.separate[p.Group] = true
		}
	}
	for _, group := range sortedKeys(b.separate) {
		err := b.importer.AddConfig(state.GroupConfigs, group, map[string]string{setting.LegacySides.Name: setting.SidesSeparate})
		if err != nil {
			return err
		}
	}
	return nil
}

// SeparateSidesFinding explains what happens to the groups in Result.Separate, which must not be empty.
func SeparateSidesFinding(groups []string) Finding {
	return Finding{
		Message: "these groups use a topic both through ZooKeeper and through Kafka's group coordinator, " +
			"or have offset znodes that a job writes itself or that have an ACL, so each keeps its two sides separate, " +
			"as on Kafka (" + setting.LegacySides.Name + "=" + setting.SidesSeparate + "): " + listSorted(groups),
		Remedy: "before one of their applications moves from old to new consumers, run `barnabas group join-sides GROUP`",
	}
}
