package state

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file converts a group's offsets when its sides are separated or joined (see configs_sides.go). Shared
// sides have one row for each partition. Separate ones have a stored znode for ZooKeeper, and a row without
// a znode for Kafka. Neither conversion moves a side forward, unless the operator chooses that.
//
// A shared row has one value, but remembers where the sides differed. kafkaCommit is the last Kafka commit, if
// a znode write has replaced it. outside is the last znode write of a client that is not a member. In this file
// an offsetStores set also names sides: inZooKeeper and inKafka.

// zooKeeperSide returns a shared offset as the ZooKeeper side continues with it: no further than the last
// write of a client outside the group, which Kafka would have kept.
func (o *Offset) zooKeeperSide() *Offset {
	if w := o.outside; w != nil && 0 <= w.offset && w.offset < o.Offset {
		return &Offset{Partition: o.Partition, Offset: w.offset}
	}
	return o
}

// kafkaSide returns a shared offset as the Kafka side continues with it: no further than its own last commit.
func (o *Offset) kafkaSide() Offset {
	side := *o
	if k := o.kafkaCommit; k != nil && k.Offset >= 0 && (k.Offset < o.Offset || o.Offset < 0) {
		side = *k
		side.Mzxid = o.Mzxid // pending offsets of transactions are ordered by it
	}
	side.Origin = FromKafka
	side.stores = inKafka
	side.znodeDeleted = true
	side.Version = 0
	side.spelling = ""
	side.kafkaCommit = nil
	side.outside = nil
	return side
}

// separateOffsets gives each side its own copy of the offsets in the topics that it uses. A side that does not
// use a topic gets none, as on Kafka, because a copy that never moves would show as lag.
func (s *offsetsOwner) separateOffsets(group string) {
	keys, chunks := s.offsets.collect(keyName(group))
	topicOf := func(key string) string { return key[len(group)+1 : len(key)-5] } // see offsetsKey
	users := map[string]offsetStores{}                                           // by topic: the sides that read it or have committed in it
	for i, key := range keys {
		topic := topicOf(key)
		if _, known := users[topic]; !known {
			users[topic] = s.readersOf(group, topic)
		}
		for _, o := range chunks[i].rows {
			users[topic] |= storesOf(s.read.znodes.rows, group, o)
		}
	}
	keepsAllForKafka := s.keepsAllForKafka(group, users)
	zx := s.zxid()
	for i, key := range keys {
		topic := topicOf(key)
		if keepsAllForKafka {
			users[topic] |= inKafka
		}
		kept := &offsets{}
		for _, o := range chunks[i].rows {
			s.separateZnode(group, topic, o, users[topic], zx)
			if users[topic]&inKafka != 0 {
				kept.rows = append(kept.rows, s.separateRow(o, keepsAllForKafka))
			}
			kind := OffsetChanged
			if users[topic]&inKafka == 0 {
				kind = OffsetDeleted
			}
			s.changed(Change{Kind: kind, ZXID: zx, Group: group, Topic: topic, Partition: o.Partition, NoZnode: true})
		}
		if len(kept.rows) > 0 {
			s.offsets.put(key, kept)
		} else {
			s.offsets.del(key)
		}
		if users[topic]&inZooKeeper == 0 { // or they would keep the group from ever expiring
			for _, dir := range []string{offsetsDir(group, topic), GroupDir(group) + "/offsets", GroupDir(group)} {
				s.znodesOwner.removeEmptyDir(dir, zx)
			}
		}
	}
}

// keepsAllForKafka reports whether the Kafka side gets all that OffsetFetch has returned. That holds where nobody has
// chosen the separation, and the group may be one application that has moved from ZooKeeper to Kafka. Its consumer
// may be stopped, and need not have committed in a quiet topic.
func (s *offsetsOwner) keepsAllForKafka(group string, users map[string]offsetStores) bool {
	isChosen := s.read.ownSides(group) != "" || s.read.clusterSides() != ""
	if isChosen || s.read.hasLiveRegistration(group) {
		return false
	}
	for _, sides := range users {
		if sides&inKafka != 0 {
			return true
		}
	}
	g, _ := s.read.groups.get(group)
	return g.ByKafka()
}

// separateRow returns the Kafka side of a shared row. Its retention starts again if only its copy in ZooKeeper
// has kept it from expiring.
func (s *offsetsOwner) separateRow(o *Offset, keepsAllForKafka bool) *Offset {
	shared := *o
	if keepsAllForKafka && o.Offset >= 0 && o.ForKafkaAPI() == o {
		shared.kafkaCommit = nil
	}
	side := shared.kafkaSide()
	if o.stores != inKafka {
		side.CommittedMs = s.meta.ClockMs
	}
	return &side
}

// readersOf returns the sides of a group that have members in a topic, or whose consumers have had claims in it.
func (s *offsetsOwner) readersOf(group, topic string) (sides offsetStores) {
	if g, _ := s.read.groups.get(group); len(g.Members) > 0 && g.mayConsume(topic) {
		sides |= inKafka
	}
	generation, _ := s.read.zooKeeperGroups.get(group)
	_, subscribed := generation.Topic(topic)
	if _, claimed := s.read.znodes.get(znodeKey(GroupDir(group) + "/owners/" + topic)); claimed || subscribed {
		sides |= inZooKeeper
	}
	return sides
}

// separateZnode replaces the znode that a row has shown with a stored one, or deletes it.
func (s *offsetsOwner) separateZnode(group, topic string, o *Offset, users offsetStores, zx id.ZXID) {
	side := o.zooKeeperSide()
	switch {
	case !o.HasZnode():
	case users&inZooKeeper == 0:
		s.znodesOwner.bumpParent(offsetsDir(group, topic), -1, zx)
		s.changed(Change{Kind: OffsetDeleted, ZXID: zx, Group: group, Topic: topic, Partition: o.Partition})
	case side.Offset != o.Offset:
		s.replaceWithZnode(group, topic, o, side.asZnode(), zx)
	default: // clients notice nothing, so their conditional writes still succeed
		z := o.asZnode()
		z.Stat = Stat{Czxid: o.Czxid, Mzxid: o.Mzxid, Pzxid: o.Czxid, Ctime: o.Ctime, Mtime: o.Mtime, Version: o.Version}
		s.znodesOwner.takeOverOffset(offsetZnodePath(group, topic, o.Partition), z)
	}
}

// chosenOffsets are the offsets at which the operator wants joined sides to continue.
type chosenOffsets map[id.TopicPartition]id.Offset

func chosenOffsetsOf(items []*statepb.OffsetItem) chosenOffsets {
	chosen := chosenOffsets{}
	for _, it := range items {
		chosen[id.TopicPartition{Topic: it.Topic, Partition: it.Partition}] = id.Offset(it.Offset)
	}
	return chosen
}

// obstacleToJoiningOffsets returns why the offsets of separate sides cannot become one, with the remedy, or "".
//
// Where they differ, the command must name the offset. The lower one is not always safe: if retention has
// deleted its record, consumers reset to the log end by default, and only a client knows the log start.
func (s *offsetsOwner) obstacleToJoiningOffsets(group string, items []*statepb.OffsetItem) (why string) {
	chosen := chosenOffsetsOf(items)
	s.read.eachOffsetZnode(group, func(topic string, partition int32, z *Znode) {
		inZnode, isNumber := z.asOffset(partition, s.meta)
		row, committed := s.read.offset(group, topic, partition)
		_, named := chosen[id.TopicPartition{Topic: topic, Partition: partition}]
		differ := isNumber && committed && min(inZnode.Offset, row.Offset) >= 0 && inZnode.Offset != row.Offset
		switch {
		case why != "":
		case !z.fitsOffsetRow():
			why = fmt.Sprintf("the znode %s has children or is not persistent, which a shared offset does not allow: delete it first",
				Clip(offsetZnodePath(group, topic, partition)))
		case differ && !named:
			operand := group
			if Clip(group) != group { // the response has limited space, and a part of the name might be another group's
				operand = "GROUP"
			}
			why = fmt.Sprintf("their offsets differ: run %s, which shows both", shell.Barnabas("group join-sides", operand).Code())
		}
	})
	return why
}

// fitsOffsetRow reports whether an offset row can take a stored znode's place.
func (z *Znode) fitsOffsetRow() bool { return z.Stat.Children == 0 && z.Stat.EphemeralOwner == 0 }

// joinOffsets makes one offset of the two in each partition.
func (s *offsetsOwner) joinOffsets(group string, items []*statepb.OffsetItem) {
	chosen := chosenOffsetsOf(items)
	zx := s.zxid()
	s.read.eachOffsetZnode(group, func(topic string, partition int32, _ *Znode) {
		s.joinOffset(group, topic, partition, chosen, zx)
	})
	keys, chunks := s.offsets.collect(keyName(group))
	for i, key := range keys {
		topic := key[len(group)+1 : len(key)-5] // see offsetsKey
		for _, o := range chunks[i].rows {
			_, holdsOtherData := s.read.znodes.get(znodeKey(offsetZnodePath(group, topic, o.Partition)))
			if !o.HasZnode() && !holdsOtherData {
				s.putJoined(group, topic, *o, zx)
			}
		}
	}
}

// joinOffset merges a stored znode that holds a number into the partition's row. The result is the chosen
// offset as far as it lies between the two, and otherwise the lower one. A negative offset means none.
func (s *offsetsOwner) joinOffset(group, topic string, partition int32, chosen chosenOffsets, zx id.ZXID) {
	inZnode, isNumber := s.read.storedOffset(group, topic, partition, s.meta)
	if !isNumber {
		return
	}
	joined := *inZnode
	joined.stores = inZooKeeper
	row, committed := s.read.offset(group, topic, partition)
	if committed && row.Offset >= 0 {
		at := row.Offset
		if inZnode.Offset >= 0 {
			lower, higher := min(at, inZnode.Offset), max(at, inZnode.Offset)
			at = min(max(chosen[id.TopicPartition{Topic: topic, Partition: partition}], lower), higher)
		}
		joined.Offset = at
		if at == row.Offset { // its metadata and leader epoch stay valid
			joined = *row
		}
		joined.stores = inZooKeeper | inKafka
	}
	if _, hadConsumers := s.read.znodes.get(znodeKey(GroupDir(group) + "/ids")); !hadConsumers && !s.oldLevelReplacesOutsideWrites() {
		joined.outside = &outsideWrite{offset: joined.Offset} // only a non-member can have written the znode
	}
	s.putJoined(group, topic, joined, zx)
}

// putJoined stores a row with a znode. That is no commit, so it must not supersede the pending offsets of open
// transactions.
func (s *offsetsOwner) putJoined(group, topic string, o Offset, zx id.ZXID) {
	previous := &Offset{Partition: o.Partition}
	if row, committed := s.read.offset(group, topic, o.Partition); committed {
		previous = row
	}
	if t, exists := s.read.topics.get(topic); exists {
		replaced := deletedPositions{group: group, offsets: offsets{rows: []*Offset{previous}}}
		s.transactionsOwner.keepStagedAhead(t.ID, replaced, zx)
	}
	o.znodeDeleted = false
	s.putOffset(group, topic, &o, zx)
}
