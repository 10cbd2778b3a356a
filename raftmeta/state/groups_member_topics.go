package state

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Kafka keeps ZooKeeper-based and Kafka-protocol groups apart, so unrelated applications may have
// the same group ID. From UnrelatedConsumersLevel, Kafka-protocol members restrict the claims and commits of
// ZooKeeper-based consumers only in topics that they may consume.

// SubscribedTopics returns the topic names in a classic consumer's metadata. It reads only the
// prefix that all versions share. ok is false if that is malformed.
func (p GroupProtocol) SubscribedTopics() (topics []string, ok bool) {
	if p.eachTopic(func(name []byte) { topics = append(topics, string(name)) }) == nil {
		return nil, false
	}
	return topics, true
}

// eachTopic calls fn for each of SubscribedTopics. It returns the prefix that it read, or nil if that
// is malformed.
func (p GroupProtocol) eachTopic(fn func(name []byte)) (prefix []byte) {
	const versionSize, countSize, lengthSize = 2, 4, 2
	if len(p.Metadata) < versionSize+countSize {
		return nil
	}
	rest := p.Metadata[versionSize+countSize:]
	for range binary.BigEndian.Uint32(p.Metadata[versionSize:]) {
		if len(rest) < lengthSize {
			return nil
		}
		end := lengthSize + int(binary.BigEndian.Uint16(rest))
		if len(rest) < end {
			return nil
		}
		fn(rest[lengthSize:end])
		rest = rest[end:]
	}
	return p.Metadata[:len(p.Metadata)-len(rest)]
}

// mayConsume is false only if no Kafka-protocol member subscribes to a topic. It runs for every partition that
// a ZooKeeper-based consumer reads. A share or streams group, a regular expression and malformed metadata all
// count as a subscription.
func (g *Group) mayConsume(topic string) bool {
	if g.Share || g.Streams != nil {
		return true
	}
	var lacking []byte // the last encoded list of topics that lacked topic; members usually have the same
	return g.ProtocolType == "consumer" && slices.ContainsFunc(g.Members, func(m *Member) bool {
		if m.Consumer != nil {
			return m.Consumer.Regex != "" || slices.Contains(m.Consumer.Topics, topic)
		}
		return slices.ContainsFunc(m.Protocols, func(p GroupProtocol) (found bool) {
			if lacking != nil && bytes.HasPrefix(p.Metadata, lacking) {
				return false
			}
			lacking = p.eachTopic(func(name []byte) { found = found || string(name) == topic })
			return found || lacking == nil
		})
	})
}

// isUnrelatedCommit reports whether a commit comes from a ZooKeeper-based client, and names no topic
// of the group's Kafka-protocol members.
func (s *groupsOwner) isUnrelatedCommit(g *Group, c *statepb.CommitOffsets) bool {
	if oldLevelHoldsEveryTopic(s.meta.Level) {
		return false
	}
	hasMembers := g != nil && len(g.Members) > 0
	if !hasMembers || !namesNoMember(c) {
		return false
	}
	zooKeeperBased := isZnodeCommit(c) || s.hasConsumers(g.Name)
	return zooKeeperBased && !slices.ContainsFunc(c.Items, func(it *statepb.OffsetItem) bool { return g.mayConsume(it.Topic) })
}
