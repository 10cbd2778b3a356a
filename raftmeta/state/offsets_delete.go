package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file deletes and expires committed offsets. A row of the table is a chunk, which has a group's offsets in
// several consecutive partitions of a topic. Most offsets are also shown as znodes (HasZnode), so a deletion must
// update the child count of their directory (bumpParent). Staged offsets are those of open transactions.

// dropOffset removes an offset, if it exists, for Kafka and ZooKeeper clients alike. deleteKafkaOffset would keep
// the copy in ZooKeeper.
func (s *offsetsOwner) dropOffset(g, topic string, p int32, zx id.ZXID) {
	o, ok := s.read.offset(g, topic, p)
	if !ok {
		return
	}
	s.deleteOffsetRow(g, topic, p)
	s.changed(Change{Kind: OffsetDeleted, ZXID: zx, Group: g, Topic: topic, Partition: p, NoZnode: o.znodeDeleted})
	if o.HasZnode() {
		s.znodesOwner.bumpParent(GroupDir(g)+"/offsets/"+topic, -1, zx)
	} else {
		s.groupsOwner.noteOffsetsWithoutZnodes(g)
	}
}

// deleteOffsetRow removes an existing offset from its chunk.
func (s *offsetsOwner) deleteOffsetRow(g, topic string, p int32) {
	key := offsetsKey(g, topic, p)
	old, _ := s.offsets.get(key)
	i, _ := old.find(p)
	if len(old.rows) == 1 {
		s.offsets.del(key)
	} else {
		s.offsets.put(key, &offsets{rows: slices.Delete(slices.Clone(old.rows), i, i+1)})
	}
}

// dropOffsets removes a group's offsets of a topic and the directory that held them.
func (s *offsetsOwner) dropOffsets(g, topic string, zx id.ZXID) {
	dir := GroupDir(g) + "/offsets/" + topic
	keys, chunks := s.offsets.collect(keyNames(g, topic))
	znodes := int32(0)
	for i, c := range chunks {
		s.offsets.del(keys[i])
		for j, o := range c.rows {
			if o.HasZnode() {
				znodes++
			}
			// A Change per offset of a widely read topic would take as much memory as the offsets.
			if j > 0 && c.rows[j-1].Partition+1 == o.Partition && c.rows[j-1].znodeDeleted == o.znodeDeleted {
				s.changes[len(s.changes)-1].Following++
				continue
			}
			s.changed(Change{
				Kind:      OffsetDeleted,
				ZXID:      zx,
				Group:     g,
				Topic:     topic,
				Partition: o.Partition,
				NoZnode:   o.znodeDeleted,
			})
		}
	}
	if znodes > 0 {
		s.znodesOwner.bumpParent(dir, -znodes, zx)
	} else if len(chunks) > 0 {
		s.groupsOwner.noteOffsetsWithoutZnodes(g)
	}
	// With separate sides the directory belongs to the ZooKeeper side, which keeps it.
	if z, ok := s.read.znodes.get(znodeKey(dir)); ok && z.Stat.Children == 0 && len(chunks) > 0 && !s.separate(g) {
		s.znodesOwner.removeNode(dir, zx)
	}
}

// expireOffsets deletes offsets that the coordinator found expired, unless the group has changed or
// they were committed again. It also deletes the directories that this leaves empty, and a group
// that had nothing else.
func (s *offsetsOwner) expireOffsets(c *statepb.ExpireOffsets) *statepb.Result {
	g, ok := s.read.groups.get(c.Group)
	if !ok || g.Version != c.GroupVersion {
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	zx := s.zxid()
	pending := s.read.pendingOffsets(c.Group)
	var dropped int64
	for _, it := range c.Items {
		if pending[id.TopicPartition{Topic: it.Topic, Partition: it.Partition}] && !s.oldLevelIgnoresStaged() {
			continue
		}
		if o, ok := s.read.offset(c.Group, it.Topic, it.Partition); ok && int64(o.Mzxid) == it.Mzxid {
			s.dropOffset(c.Group, it.Topic, it.Partition, zx)
			s.removeEmptyDir(c.Group, GroupDir(c.Group)+"/offsets/"+it.Topic, zx)
			dropped++
		}
	}
	s.removeEmptyDir(c.Group, GroupDir(c.Group)+"/offsets", zx)
	s.removeEmptyDir(c.Group, GroupDir(c.Group), zx)
	return &statepb.Result{Zxid: int64(zx), Value: dropped}
}

// deleteOffsets deletes the listed offsets, or all of a group's if none is listed. Staged offsets are
// discarded too, because their transaction's commit would undo the deletion.
func (s *offsetsOwner) deleteOffsets(c *statepb.DeleteOffsets) *statepb.Result {
	if g, ok := s.read.groups.get(c.Group); c.GroupVersion != 0 && (!ok || g.Version != c.GroupVersion) {
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	zx := s.zxid()
	if len(c.Items) > 0 {
		for _, it := range c.Items {
			s.deleteKafkaOffset(c.Group, it.Topic, it.Partition, zx)
			s.transactionsOwner.forgetStaged(c.Group, it.Topic, it.Partition)
			if !s.oldLevelKeepsEmptyDirs() {
				s.removeEmptyDir(c.Group, GroupDir(c.Group)+"/offsets/"+it.Topic, zx)
			}
		}
		return &statepb.Result{Zxid: int64(zx)}
	}
	s.transactionsOwner.forgetStaged(c.Group, "", -1)
	s.dropGroupOffsets(c.Group, zx)
	return &statepb.Result{Zxid: int64(zx)}
}

// dropGroupOffsets removes a group's offsets of all topics.
func (s *offsetsOwner) dropGroupOffsets(group string, zx id.ZXID) {
	keys, _ := s.offsets.collect(keyName(group))
	for _, key := range keys {
		topic := key[len(group)+1 : len(key)-5] // see offsetsKey
		s.dropOffsets(group, topic, zx)
	}
}
