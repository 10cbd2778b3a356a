package state

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group with separate sides has two independent offsets in a partition, as on Kafka. The Kafka side is a row of the
// offsets table. The ZooKeeper side is an ordinary znode in the znodes table (a stored znode), whereas with shared
// sides the one row is shown as that znode. This file reads and writes the ZooKeeper side. mirrorCommitter marks the
// offsets that a mirror has copied from another cluster.

// SeparateOffsets calls fn for each offset znode of a group with separate sides that holds a number, by
// topic and partition.
func (v *View) SeparateOffsets(group string, fn func(topic string, o *Offset)) {
	if !v.SidesSeparate(group) {
		return
	}
	v.eachOffsetZnode(group, func(topic string, partition int32, z *Znode) {
		if o, ok := z.asOffset(partition, v.meta); ok {
			fn(topic, o)
		}
	})
}

// SeparatePositions is Positions for the ZooKeeper side of a group with separate sides.
func (v *View) SeparatePositions(group string, fn func(Position)) {
	v.SeparateOffsets(group, func(topic string, o *Offset) {
		if o.Offset >= 0 {
			fn(Position{Topic: topic, Partition: o.Partition, At: o.Offset})
		}
	})
}

// eachOffsetZnode calls fn for each stored znode at the path of an offset, by topic and partition. fn may
// change the tree.
func (t *tables) eachOffsetZnode(group string, fn func(topic string, partition int32, z *Znode)) {
	dir := keyName(GroupDir(group) + "/offsets")
	topicKeys, _ := t.znodes.collect(dir)
	for _, topicKey := range topicKeys {
		topic := topicKey[len(dir):]
		prefix := keyName(offsetsDir(group, topic))
		var partitions []int32
		walkKeys(t.znodes.rows, prefix, func(key string, _ *Znode) bool {
			if n, ok := ParsePartition(key[len(prefix):]); ok {
				partitions = append(partitions, n)
			}
			return true
		})
		slices.Sort(partitions)
		for _, n := range partitions {
			z, _ := t.znodes.get(prefix + strconv.Itoa(int(n)))
			fn(topic, n, z)
		}
	}
}

func offsetsDir(group, topic string) string { return GroupDir(group) + "/offsets/" + topic }

// asOffset returns the offset in a stored znode, or false if its data is not a number.
func (z *Znode) asOffset(partition int32, at meta) (*Offset, bool) {
	n, err := strconv.ParseInt(string(z.Data), 10, 64)
	if err != nil {
		return nil, false
	}
	o := &Offset{Partition: partition, Offset: id.Offset(n), LeaderEpoch: -1, RetentionMs: -1, Origin: FromZnode,
		CommittedMs: at.ClockMs - max(0, at.WallMs-z.Stat.Mtime), Mzxid: z.Stat.Mzxid, Mtime: z.Stat.Mtime}
	if z.Writer != nil && z.Writer.Principal == mirrorCommitter {
		o.By = mirrorCommitter
	}
	return o, true
}

// asZnode returns a znode without a Stat that holds the offset. It remembers a mirror as its writer.
func (o *Offset) asZnode() *Znode {
	z := &Znode{Data: o.ZnodeData()}
	if o.By == mirrorCommitter {
		z.Writer = &Writer{Principal: mirrorCommitter}
	}
	return z
}

// storedOffset returns the offset in a stored znode.
func (t *tables) storedOffset(group, topic string, partition int32, at meta) (*Offset, bool) {
	z, stored := t.znodes.get(znodeKey(offsetZnodePath(group, topic, partition)))
	if !stored {
		return nil, false
	}
	return z.asOffset(partition, at)
}

// replacedBy returns the offset that a commit of the given origin would replace.
func (t *tables) replacedBy(from statepb.OffsetOrigin, group string, it *statepb.OffsetItem, at meta) (*Offset, bool) {
	if from == statepb.OffsetOrigin_ORIGIN_ZNODE && t.sidesSeparate(group, at) {
		return t.storedOffset(group, it.Topic, it.Partition, at)
	}
	return t.offset(group, it.Topic, it.Partition)
}

// putZooKeeperSide writes the offsets that belong on the ZooKeeper side of a group with separate sides,
// and returns the rows for its Kafka side. A restored row may be from a time when the sides were shared.
//
// Such a row goes to each side whose store it was in. zooKeeperSide and kafkaSide give the value for each, which
// may be an earlier one that the row remembers (offsets_sides.go).
func (s *offsetsOwner) putZooKeeperSide(group, topic string, news []*Offset, zx id.ZXID) (rows []*Offset) {
	for _, o := range news {
		stores := o.stores | o.Origin.store()
		if stores&inZooKeeper != 0 {
			s.putOffsetZnode(group, topic, o.Partition, o.zooKeeperSide().asZnode(), zx)
		}
		if stores&inKafka != 0 {
			*o = o.kafkaSide()
			rows = append(rows, o)
		}
	}
	return rows
}

// putOffsetZnode gives a stored offset znode the data and writer of z, and creates it if necessary.
func (s *offsetsOwner) putOffsetZnode(group, topic string, partition int32, z *Znode, zx id.ZXID) {
	path := offsetZnodePath(group, topic, partition)
	old, exists := s.read.znodes.get(znodeKey(path))
	if !exists {
		s.ensureDirs(group, topic, zx)
		s.znodesOwner.addNode(path, &Znode{Data: z.Data, Null: z.Null, Writer: z.Writer}, zx, 0)
		return
	}
	next := *old
	next.Data = z.Data
	next.Null = z.Null
	next.Writer = z.Writer
	s.znodesOwner.touch(&next, path, zx)
	s.znodesOwner.addUsage(path, usage{0, int64(len(z.Data) - len(old.Data))})
}

// lowerZooKeeperSide moves a separate ZooKeeper side back to the end of a log that has lost records.
func (s *offsetsOwner) lowerZooKeeperSide(group, topic string, partition int32, end id.Offset, by string, zx id.ZXID) {
	if o, ok := s.read.storedOffset(group, topic, partition, s.meta); ok && o.Offset > end && s.separate(group) {
		s.putOffsetZnode(group, topic, partition, (&Offset{Offset: end, By: by}).asZnode(), zx)
	}
}

// removeEmptyDir removes a directory that a group's offsets have left empty, unless it is the ZooKeeper
// side's own.
func (s *offsetsOwner) removeEmptyDir(group, path string, zx id.ZXID) {
	if !s.separate(group) {
		s.znodesOwner.removeEmptyDir(path, zx)
	}
}

// importZooKeeperSide restores the offset znodes of a group whose sides were separate in src. topics is keyed
// by the name in src. If the sides are shared now, the lower offset counts.
func (s *offsetsOwner) importZooKeeperSide(src *View, group string, topics map[string]*statepb.RestoredTopic) {
	src.eachOffsetZnode(group, func(topic string, partition int32, z *Znode) {
		t := topics[topic]
		if t == nil || z.Stat.Session() != 0 {
			return
		}
		o, isNumber := z.asOffset(partition, src.meta)
		if isNumber {
			*o = o.limitedTo(t, s.meta.Level)
		}
		if isNumber && o.LoweredFrom > 0 {
			z = o.asZnode()
		}
		own, exists := s.read.znodes.get(znodeKey(offsetZnodePath(group, t.Name, partition)))
		imported := exists && slices.Equal(own.Data, z.Data)
		if !imported && !s.read.isOffset(offsetZnodePath(group, t.Name, partition)) {
			s.putOffsetZnode(group, t.Name, partition, z, s.zxid())
		}
		if !s.separate(group) {
			s.joinOffset(group, t.Name, partition, nil, s.zxid())
		}
	})
}
