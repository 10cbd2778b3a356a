package kafkameta

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/internal/zkmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file finds the groups whose two sides must stay separate. A group's sides are its znodes, and its members
// and offsets at Kafka's group coordinator (see internal/zkmeta/sides.go).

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
			topics = append(topics, zkmeta.SubscribedTopics(protocol.Metadata)...)
		}
	}
	return topics
}

// separateSides must precede the znodes and offsets, which the setting tells the Importer how to store.
func (b *builder) separateSides() error {
	sides := b.Cluster.ZooKeeperSides()
	for _, g := range b.groups {
		if !sides[g.Name].Overlaps(g.topics(), g.Generation > 0) {
			continue
		}
		err := b.im.AddConfig(state.GroupConfigs, g.Name, map[string]string{setting.LegacySides.Name: setting.SidesSeparate})
		if err != nil {
			return err
		}
		b.separate[g.Name] = true
	}
	return nil
}

// SeparateSidesFinding explains what happens to the groups in Result.Separate, which must not be empty.
func SeparateSidesFinding(groups []string) Finding {
	return Finding{
		Message: "these groups use a topic both through ZooKeeper and through Kafka's group coordinator, so each keeps its two sides separate, " +
			"as on Kafka (" + setting.LegacySides.Name + "=" + setting.SidesSeparate + "): " + zkmeta.Abbreviate(groups),
		Remedy: "before one of their applications moves from old to new consumers, run `barnabas group join-sides GROUP`",
	}
}
