package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func (s *State) offset(g, topic string, p int32) (*Offset, bool) {
	return offsetIn(s.offsets.rows, g, topic, p)
}

func (c *offsets) find(p int32) (int, bool) {
	return slices.BinarySearchFunc(c.rows, p, func(o *Offset, p int32) int { return int(o.Partition) - int(p) })
}

// putOffset stores an offset and emits OffsetCreated or OffsetChanged.
func (s *State) putOffset(g, topic string, o *Offset, zx id.ZXID) {
	s.putOffsets(g, topic, []*Offset{o}, zx)
}

// putOffsets stores offsets of one chunk.
func (s *State) putOffsets(g, topic string, news []*Offset, zx id.ZXID) {
	key := offsetsKey(g, topic, news[0].Partition)
	c := &offsets{}
	if old, ok := s.offsets.get(key); ok {
		c.rows = slices.Clone(old.rows)
	}
	created := int32(0)
	for _, o := range news {
		o.CommittedMs = s.meta.ClockMs
		o.Mzxid, o.Mtime = zx, s.wallMs
		i, had := c.find(o.Partition)
		kind := OffsetChanged
		if had {
			old := c.rows[i]
			s.recordStores(o, storesOf(s.znodes.rows, g, old))
			s.keepCommitDetails(o, old)
			o.Czxid, o.Ctime, o.Version = old.Czxid, old.Ctime, old.Version+1
			if o.By == old.By {
				o.By, o.Since = old.By, old.Since // share the string's memory
			}
			if o.Metadata == old.Metadata {
				o.Metadata = old.Metadata
			}
			c.rows[i] = o
		} else if stat, ok := s.takeNonNumeric(g, topic, o.Partition); ok {
			s.recordStores(o, inZooKeeper)
			o.Czxid, o.Ctime, o.Version = stat.Czxid, stat.Ctime, stat.Version+1
			c.rows = slices.Insert(c.rows, i, o)
		} else {
			if kind = OffsetCreated; created == 0 {
				s.ensureDirs(g, topic, zx)
			}
			s.recordStores(o, 0)
			o.Czxid, o.Ctime = zx, s.wallMs
			c.rows = slices.Insert(c.rows, i, o)
			created++
		}
		s.changed(Change{Kind: kind, ZXID: zx, Group: g, Topic: topic, Partition: o.Partition})
	}
	s.offsets.put(key, c)
	if created > 0 {
		s.bumpParent(GroupDir(g)+"/offsets/"+topic, created, zx)
	}
}

func (s *State) dropOffset(g, topic string, p int32, zx id.ZXID) bool {
	if !s.deleteOffsetRow(g, topic, p) {
		return false
	}
	s.bumpParent(GroupDir(g)+"/offsets/"+topic, -1, zx)
	s.changed(Change{Kind: OffsetDeleted, ZXID: zx, Group: g, Topic: topic, Partition: p})
	return true
}

// deleteOffsetRow removes an offset from its chunk, and reports whether there was one.
func (s *State) deleteOffsetRow(g, topic string, p int32) bool {
	key := offsetsKey(g, topic, p)
	old, ok := s.offsets.get(key)
	if !ok {
		return false
	}
	i, ok := old.find(p)
	if !ok {
		return false
	}
	if len(old.rows) == 1 {
		s.offsets.del(key)
	} else {
		s.offsets.put(key, &offsets{rows: slices.Delete(slices.Clone(old.rows), i, i+1)})
	}
	return true
}

// dropOffsets removes a group's offsets of a topic and the directory that held them.
func (s *State) dropOffsets(g, topic string, zx id.ZXID) {
	dir := GroupDir(g) + "/offsets/" + topic
	keys, chunks := s.offsets.collect(keyNames(g, topic))
	for i, c := range chunks {
		s.offsets.del(keys[i])
		s.bumpParent(dir, -int32(len(c.rows)), zx)
		for j, o := range c.rows {
			// A Change per offset of a widely read topic would take as much memory as the offsets.
			if j > 0 && c.rows[j-1].Partition+1 == o.Partition {
				s.changes[len(s.changes)-1].Following++
				continue
			}
			s.changed(Change{Kind: OffsetDeleted, ZXID: zx, Group: g, Topic: topic, Partition: o.Partition})
		}
	}
	if z, ok := s.znodes.get(znodeKey(dir)); ok && z.Stat.Children == 0 && len(chunks) > 0 {
		s.removeNode(dir, zx)
	}
}

// ensureDirs creates /consumers/<g>/offsets/<topic> and its ancestors as persistent znodes.
func (s *State) ensureDirs(g, topic string, zx id.ZXID) {
	leaf := GroupDir(g) + "/offsets/" + topic
	if z, ok := s.znodes.get(znodeKey(leaf)); ok && z.Stat.EphemeralOwner == 0 { // its ancestors are persistent too
		return
	}
	for _, path := range []string{GroupDir(g), GroupDir(g) + "/offsets", leaf} {
		z, ok := s.znodes.get(znodeKey(path))
		if !ok {
			s.addNode(path, &Znode{Null: true}, zx, 0)
		} else if o := z.Stat.EphemeralOwner; o != 0 { // a session's end must not delete a directory with children
			kept := *z
			kept.Stat.EphemeralOwner = 0
			s.znodes.put(znodeKey(path), &kept)
			s.ephemerals.del(ephemeralKey(o, path))
		}
	}
}

// expireOffsets deletes offsets that the coordinator found expired, unless the group has changed or
// they were committed again. It also deletes the directories that this leaves empty, and a group
// that had nothing else.
func (s *State) expireOffsets(c *statepb.ExpireOffsets) *statepb.Result {
	g, ok := s.groups.get(c.Group)
	if !ok || g.Version != c.GroupVersion {
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	zx := s.zxid()
	dropped, pending := int64(0), s.pendingOffsets(c.Group)
	for _, it := range c.Items {
		if pending[id.TopicPartition{Topic: it.Topic, Partition: it.Partition}] && s.meta.Level >= Release04Level {
			continue
		}
		if o, ok := s.offset(c.Group, it.Topic, it.Partition); ok && int64(o.Mzxid) == it.Mzxid {
			s.dropOffset(c.Group, it.Topic, it.Partition, zx)
			s.removeEmptyDir(GroupDir(c.Group)+"/offsets/"+it.Topic, zx)
			dropped++
		}
	}
	s.removeEmptyDir(GroupDir(c.Group)+"/offsets", zx)
	s.removeEmptyDir(GroupDir(c.Group), zx)
	return &statepb.Result{Zxid: int64(zx), Value: dropped}
}

func (s *State) deleteOffsets(c *statepb.DeleteOffsets) *statepb.Result {
	if g, ok := s.groups.get(c.Group); c.GroupVersion != 0 && (!ok || g.Version != c.GroupVersion) {
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	zx := s.zxid()
	if len(c.Items) > 0 {
		for _, it := range c.Items {
			s.deleteKafkaOffset(c.Group, it.Topic, it.Partition, zx)
			s.forgetStaged(c.Group, it.Topic, it.Partition)
			if s.meta.Level >= offsetsLevel {
				s.removeEmptyDir(GroupDir(c.Group)+"/offsets/"+it.Topic, zx)
			}
		}
		return &statepb.Result{Zxid: int64(zx)}
	}
	s.forgetStaged(c.Group, "", -1)
	keys, _ := s.offsets.collect(keyName(c.Group))
	prefix := len(c.Group) + 1
	for _, k := range keys {
		s.dropOffsets(c.Group, k[prefix:len(k)-5], zx)
	}
	return &statepb.Result{Zxid: int64(zx)}
}
